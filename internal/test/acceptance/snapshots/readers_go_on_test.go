package snapshots_test

import (
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
)

// withBothMachines runs a test with n members that keep their state in memory, and with durable ones.
func withBothMachines(t *testing.T, n int, configure func(*raft.Config), test func(*testing.T, *fixture.Cluster)) {
	for name, options := range map[string]fixture.Options{"in memory": {Configure: configure}, "durable": fixture.DurableMachines(configure)} {
		t.Run(name, func(t *testing.T) { inFeedCluster(t, n, options, test) })
	}
}

// Scenario Y1.
func TestRestartTakesNoSessionCommandFromAReader(t *testing.T) {
	configure := func(c *raft.Config) { c.SnapshotEntries, c.TrailingEntries = 40, 10 }
	withBothMachines(t, 1, configure, func(t *testing.T, c *fixture.Cluster) {
		proposeTwice(c, 21)
		for _, end := range []func(...raft.NodeID){c.Stop, c.Kill, c.Stop, c.Kill} {
			proposeTwice(c, 8)
			from := c.Status("a").FirstIndex
			require.Greater(t, from, raft.Index(1))
			before, err := readFeed(c, "a", from)
			require.NoError(t, err)
			end("a")
			c.Start("a")
			c.Leader()
			after, err := readFeed(c, "a", from)
			require.NoError(t, err)
			require.Equal(t, before, after)
			c.TakeSnapshot("a")
		}
	})
}

// A member that did not know the sizes of the entries from before its start would keep them until its disk is full.
//
// Scenario Y3.
func TestRetentionFromBeforeARestartDelaysNoCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{Configure: fixture.FrequentSnapshots})
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 1))
		for range 12 {
			c.cutPower("a")
			c.Start("a")
			c.Leader()
			for i := range keysFor(10) {
				began := time.Now()
				require.NoError(t, c.put("a", i%4))
				require.Less(t, time.Since(began), electionTimeout/4)
				time.Sleep(time.Millisecond)
			}
		}
		require.True(t, c.Status("a").RetentionLost)
	})
}

// addBehindSnapshot adds a member that gets a snapshot of all that the leader has.
func addBehindSnapshot(c *fixture.Cluster, id raft.NodeID) {
	leader := c.Leader()
	c.TakeSnapshot(leader)
	c.Join(id)
	require.NoError(c.T, c.Node(leader).AddVoter(fixture.TimeoutContext(c.T), fixture.Member(id)))
	c.AwaitEqual()
}

// Scenario Y3.
func TestReaderThatMissesNothingGoesOnAtANewMember(t *testing.T) {
	withBothMachines(t, 3, func(c *raft.Config) { c.TrailingEntries = 1 }, func(t *testing.T, c *fixture.Cluster) {
		c.ProposeMany("a", 0, 5)
		last := c.Propose("a", "last")
		for _, id := range []raft.NodeID{"b", "c", "a"} { // each term adds an entry
			c.MakeLeader(id)
		}
		require.NoError(t, c.Node("a").RetainLog(t.Context(), last.Index+1))
		addBehindSnapshot(c, "d")
		require.False(t, c.Status("d").RetentionLost)
		c.Restart("d")
		c.MakeLeader("d")
		addBehindSnapshot(c, "e")
		require.NoError(t, c.Node("e").RetainLog(t.Context(), last.Index+1))
		c.ProposeMany("d", 5, 5)
		c.AwaitEqual()
		c.TakeSnapshot("e")
		c.Restart("e")
		c.AwaitEqual()

		s := c.Status("e")
		require.Greater(t, s.FirstIndex, last.Index+1)
		require.False(t, s.RetentionLost)
		requireFeed(c, "e", last.Index+1, 5)
		for term, want := range map[raft.Term]bool{last.Term: true, last.Term + 1: false} {
			isKept, err := c.Node("e").Resolve(t.Context(), last.Index, term)
			require.NoError(t, err)
			require.Equal(t, want, isKept)
		}

		_, err := readFeed(c, "e", last.Index)
		require.ErrorIs(t, err, raft.ErrCompacted)
		_, err = c.Node("e").Resolve(t.Context(), last.Index-1, last.Term)
		require.ErrorIs(t, err, raft.ErrCompacted)
		require.ErrorIs(t, c.Node("e").RetainLog(t.Context(), last.Index), raft.ErrCompacted)
		require.NoError(t, c.Node("e").RetainLog(t.Context(), 0))
		_, err = readFeed(c, "e", last.Index+1)
		require.ErrorIs(t, err, raft.ErrCompacted, "the log has moved on")
	})
}

// Scenario CS1.
func TestRepliesOutliveACleanStop(t *testing.T) {
	inFeedCluster(t, 3, fixture.DurableMachines(nil), func(t *testing.T, c *fixture.Cluster) {
		c.Propose("a", "synced") // as the first command is
		s := c.Session("a")
		first, err := s.Propose(t.Context(), []byte("once"))
		require.NoError(t, err)
		c.AwaitEqual()
		for _, id := range c.IDs {
			c.Stop(id)
			c.Start(id)
			c.MakeLeader(id)
			again, err := c.ProposeNth(id, s, 1, "once")
			require.NoError(t, err)
			require.Equal(t, first, again)
		}
	})
}

// slowDatabase takes a second for each batch.
type slowDatabase struct{ *fixture.DurableMachine }

func (d slowDatabase) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	time.Sleep(time.Second)
	d.DurableMachine.ApplyBatch(commands, results)
}

// Scenario CS1.
func TestReplyOutlivesAStopAmidItsBatch(t *testing.T) {
	database := slowDatabase{new(fixture.DurableMachine)}
	options := fixture.Options{Machine: func(raft.NodeID) raft.StateMachine { return database }}
	inFeedCluster(t, 1, options, func(t *testing.T, c *fixture.Cluster) {
		c.Propose("a", "synced")
		s := c.Session("a")
		go func() { _, _ = s.Propose(t.Context(), []byte("once")) }()
		synctest.Wait()
		c.Stop("a")
		require.Equal(t, []string{"synced", "once"}, database.Current.Commands)
		c.Start("a")
		result, err := c.ProposeNth(c.Leader(), s, 1, "once")
		require.NoError(t, err)
		require.Equal(t, "noted", string(result.Response))
	})
}

func TestReaderOfAGroupWithoutCommandsGoesOnAtANewMember(t *testing.T) {
	withBothMachines(t, 3, func(c *raft.Config) { c.TrailingEntries = 1 }, func(t *testing.T, c *fixture.Cluster) {
		for _, id := range []raft.NodeID{"b", "c", "a"} {
			c.MakeLeader(id)
		}
		addBehindSnapshot(c, "d")
		c.ProposeMany("a", 0, 1)
		c.AwaitEqual()
		requireFeed(c, "d", 1, 1)
	})
}

// Version 0.4.0 finds the repeats nowhere else, and would give the retention up.
func TestCleanStopRecordsTheRepeatsBeforeItsCheckpoint(t *testing.T) {
	fixture.PlainOnly(t, "it reads the storage of a node")
	inFeedCluster(t, 1, fixture.DurableMachines(nil), func(t *testing.T, c *fixture.Cluster) {
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 1))
		proposeTwice(c, 3)
		last := c.Status("a").LastIndex
		c.Stop("a")
		stored, err := c.Members["a"].Disk.Load()
		require.NoError(t, err)
		var learned proto.Learned
		require.NoError(t, learned.Unmarshal(stored.HardState.Learned))
		require.Equal(t, last, learned.Retention.KnownUpTo)
		require.NotEmpty(t, learned.Retention.Repeats)
	})
}

// The node syncs these unasked, before it has recorded their repeats. A checkpoint would hide the sessions that tell those after a crash.
func TestFirstCommandsGetNoCheckpoint(t *testing.T) {
	fixture.PlainOnly(t, "it looks into the directory of a node")
	inFeedCluster(t, 1, fixture.Databases(fixture.Directories(t), 1), func(t *testing.T, c *fixture.Cluster) {
		checkpoint := filepath.Join(c.Config("a").DataDir, "snapshots", "checkpoint")
		proposeTwice(c, 3)
		require.NoFileExists(t, checkpoint)
		c.TakeSnapshot("a")
		require.FileExists(t, checkpoint)
	})
}

// overtakenStorage lets something happen before the next read.
type overtakenStorage struct {
	raft.Storage
	before chan func()
}

func (s overtakenStorage) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	select {
	case f := <-s.before:
		f()
	default:
	}
	return s.Storage.Entries(first, last, maxBytes)
}

func TestReaderThatMissesNothingOutlastsACompactionDuringItsRead(t *testing.T) {
	fixture.PlainOnly(t, "it has its own storage")
	storage := overtakenStorage{raft.NewMemoryStorage(), make(chan func(), 1)}
	configure := func(c *raft.Config) { c.DataDir, c.Storage, c.LogCacheBytes, c.TrailingEntries = "", storage, 1, 1 }
	inFeedCluster(t, 1, fixture.Options{Configure: configure}, func(t *testing.T, c *fixture.Cluster) {
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 2))
		c.ProposeMany("a", 0, 5)
		storage.before <- func() {
			c.TakeSnapshot("a")
			time.Sleep(electionTimeout / 10)
		}
		seen, err := readFeed(c, "a", 1)
		require.NoError(t, err)
		require.Len(t, seen, 5)
		require.EqualValues(t, 2, c.Status("a").FirstIndex)
	})
}
