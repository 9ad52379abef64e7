package snapshots_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
)

// inFeedCluster runs a test with n members, of which a leads.
func inFeedCluster(t *testing.T, n int, options fixture.Options, test func(*testing.T, *fixture.Cluster)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, n, options)
		c.MakeLeader("a")
		test(t, c)
	})
}

// readFeed returns what a member yields from an index on, and the error if it does not wait for more.
func readFeed(c *fixture.Cluster, id raft.NodeID, from raft.Index) ([]string, error) {
	r := fixture.StartReader(c.T, c.Node(id), from)
	time.Sleep(electionTimeout)
	_, err := r.Result()
	return r.Seen(), err
}

// requireFeed requires that a member yields the last n commands of its state from an index on, and then waits.
func requireFeed(c *fixture.Cluster, id raft.NodeID, from raft.Index, n int) {
	c.T.Helper()
	seen, err := readFeed(c, id, from)
	require.NoError(c.T, err)
	applied := c.Applied(id)
	require.Equal(c.T, applied[len(applied)-n:], seen)
}

// proposeTwice executes so many commands in a session on the leader, and has each in the log twice.
func proposeTwice(c *fixture.Cluster, commands int) {
	leader := c.Leader()
	s := c.Session(leader)
	for n := range uint64(commands) {
		for range 2 {
			_, err := c.ProposeNth(leader, s, n+1, fmt.Sprint("command ", n, " of ", s.ID()))
			require.NoError(c.T, err)
		}
		synctest.Wait()
	}
}

// Scenario Y1.
func TestFeedYieldsWhatTheStateMachineGets(t *testing.T) {
	options := fixture.Options{Machine: fixture.Recorders(fixture.RefuseNo), Configure: func(c *raft.Config) { c.LogCacheBytes, c.MaxBatchBytes = 256, 64 }}
	inFeedCluster(t, 3, options, func(t *testing.T, c *fixture.Cluster) {
		early := fixture.StartReader(t, c.Node("b"), 0)
		first := c.Propose("a", "plain")
		c.Propose("a", "")
		_, err := c.Node("a").Propose(t.Context(), []byte("no"))
		require.ErrorAs(t, err, new(*raft.ApplyError))
		proposeTwice(c, 20)
		closed := c.Session("a")
		require.NoError(t, closed.Close(t.Context()))
		_, err = c.ProposeNth("a", closed, 1, "expired")
		require.ErrorIs(t, err, raft.ErrSessionExpired)
		c.AddVoters("d")
		c.MakeLeader("c")
		last := c.Propose("c", "last")

		time.Sleep(electionTimeout)
		commands, err := early.Result()
		require.NoError(t, err)
		require.Len(t, commands, 24)
		require.Equal(t, raft.Command{Index: first.Index, Term: first.Term, Data: []byte("plain")}, commands[0])
		require.Equal(t, raft.Command{Index: last.Index, Term: last.Term, Data: []byte("last")}, commands[23])
		require.Equal(t, []string{"plain", "", "no"}, early.Seen()[:3])
		for _, id := range c.IDs {
			seen, err := readFeed(c, id, 1)
			require.NoError(t, err)
			require.Equal(t, early.Seen(), seen)
		}
		requireFeed(c, "d", commands[10].Index+1, 13) // which begins with a repeat
	})
}

// Scenario Y1.
func TestFeedYieldsNothingThatIsNotCommitted(t *testing.T) {
	inFeedCluster(t, 3, fixture.Options{}, func(t *testing.T, c *fixture.Cluster) {
		r := fixture.StartReader(t, c.Node("a"), 1)
		ahead := fixture.StartReader(t, c.Node("a"), c.Status("a").LastIndex+100)
		c.Network.Isolate("a")
		c.ProposeLater(t.Context(), "a", "lost")
		c.Propose(c.LeaderOf("b", "c"), "kept")
		c.Network.Heal()
		c.AwaitApplied("kept")
		time.Sleep(heartbeat)
		require.Equal(t, []string{"kept"}, r.Seen())
		require.Empty(t, ahead.Seen())
	})
}

func TestFeedEndsWithItsContextOrItsNode(t *testing.T) {
	inFeedCluster(t, 1, fixture.Options{}, func(t *testing.T, c *fixture.Cluster) {
		c.ProposeMany("a", 0, 3)
		for range c.Node("a").Commands(t.Context(), 1) {
			break
		}
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		var errs []error
		for _, err := range c.Node("a").Commands(ctx, 1) {
			errs = append(errs, err)
			cancel()
		}
		require.Equal(t, []error{nil, context.Canceled}, errs)
		require.ErrorIs(t, c.Node("a").RetainLog(ctx, 1), context.Canceled)

		for range 5000 { // more than may wait at a time
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			for _, err := range c.Node("a").Commands(ctx, 100) {
				require.ErrorIs(t, err, context.DeadlineExceeded)
			}
			cancel()
		}

		n := c.Node("a")
		waiting := fixture.StartReader(t, n, 100)
		synctest.Wait()
		c.Stop("a")
		late := fixture.StartReader(t, n, 1)
		synctest.Wait()
		for _, r := range []*fixture.Reader{waiting, late} {
			_, err := r.Result()
			require.ErrorIs(t, err, raft.ErrStopped)
		}
		require.ErrorIs(t, n.RetainLog(t.Context(), 1), raft.ErrStopped)
	})
}

// Scenario Y2.
func TestSlowReaderDelaysNothingAndIsToldOfTheGap(t *testing.T) {
	fixture.PlainOnly(t, "it measures the heap of the process")
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Options{Machine: fixture.Counters, Configure: fixture.FrequentSnapshots}
		c := fixture.StartCluster(t, 1, options)
		heap := func() int64 {
			var stats runtime.MemStats
			runtime.GC()
			runtime.ReadMemStats(&stats)
			return int64(stats.HeapAlloc)
		}
		c.Propose("a", "first")
		var errs []error
		for _, err := range c.Node("a").Commands(t.Context(), 1) {
			if errs = append(errs, err); len(errs) == 2 {
				break
			}
			began, before := time.Now(), heap()
			for range 200 {
				c.Propose("a", strings.Repeat("x", 128<<10))
				synctest.Wait()
			}
			require.Equal(t, began, time.Now())
			require.Less(t, heap()-before, int64(8<<20))
		}
		require.Len(t, errs, 2)
		require.ErrorIs(t, errs[1], raft.ErrCompacted)
	})
}

func TestBackupGivesAStateToGoOnFrom(t *testing.T) {
	inFeedCluster(t, 3, fixture.Options{Configure: fixture.FrequentSnapshots}, func(t *testing.T, c *fixture.Cluster) {
		proposeTwice(c, 50)
		_, err := readFeed(c, "b", 1)
		require.ErrorIs(t, err, raft.ErrCompacted)

		var backup, state bytes.Buffer
		require.NoError(t, c.Node("b").RetainLog(t.Context(), c.Status("b").AppliedIndex+1))
		index, err := c.Node("b").Backup(t.Context(), &backup)
		require.NoError(t, err)
		proposeTwice(c, 50)
		info, err := raft.ReadBackup(bytes.NewReader(backup.Bytes()), &state)
		require.NoError(t, err)
		require.Equal(t, index, info.Index)
		var commands []string
		require.NoError(t, json.Unmarshal(state.Bytes(), &commands))
		later, err := readFeed(c, "b", index+1)
		require.NoError(t, err)
		require.Equal(t, c.Applied("a"), append(commands, later...))

		_, err = raft.ReadBackup(bytes.NewReader(backup.Bytes()[:backup.Len()-1]), io.Discard)
		require.ErrorIs(t, err, raft.ErrCorrupt)
		_, err = raft.ReadBackup(iotest.ErrReader(io.ErrClosedPipe), io.Discard)
		require.ErrorIs(t, err, io.ErrClosedPipe)
		_, err = raft.ReadBackup(&backup, nil)
		require.ErrorContains(t, err, "nil")
	})
}

// Scenario Y1.
func TestFeedAfterARestartFindsTheRepeatsBeforeTheSnapshot(t *testing.T) {
	for name, options := range map[string]fixture.Options{"in memory": {}, "durable": fixture.DurableMachines(nil)} {
		t.Run(name, func(t *testing.T) {
			inFeedCluster(t, 1, options, func(t *testing.T, c *fixture.Cluster) {
				proposeTwice(c, 10)
				c.TakeSnapshot("a")
				proposeTwice(c, 10)
				c.Restart("a")
				proposeTwice(c, 10)
				requireFeed(c, "a", 1, 30)
			})
		})
	}
}

// Without the record of its repeats, as in a log of version 0.4.0, nothing tells which of the trailing entries were executed, unless they
// are plain commands.
//
// Scenario Y1.
func TestFeedGuessesNoRepeatAfterARestart(t *testing.T) {
	fixture.PlainOnly(t, "it changes the hard state in the storage of a node")
	trailing := func(c *raft.Config) { c.TrailingEntries = 10 }
	inFeedCluster(t, 1, fixture.Options{Configure: trailing}, func(t *testing.T, c *fixture.Cluster) {
		proposeTwice(c, 20)
		c.ProposeMany("a", 0, 4)
		c.TakeSnapshot("a")
		s := c.Status("a")
		requireFeed(c, "a", s.FirstIndex, 7)
		c.Kill("a")
		stored, err := c.Disk("a").Load()
		require.NoError(t, err)
		var learned proto.Learned
		require.NoError(t, learned.Unmarshal(stored.HardState.Learned))
		learned.Retention = proto.Retention{}
		stored.HardState.Learned = learned.Marshal()
		require.NoError(t, c.Disk("a").Save(raft.SaveBatch{HardState: &stored.HardState, Commit: stored.Commit}))
		c.Start("a")
		c.Leader()
		seen, err := readFeed(c, "a", s.FirstIndex)
		require.ErrorIs(t, err, raft.ErrCompacted)
		require.Empty(t, seen)
		require.ErrorIs(t, c.Node("a").RetainLog(t.Context(), s.FirstIndex), raft.ErrCompacted)
		requireFeed(c, "a", s.LastIndex-3, 4)
	})
}

func TestFailedReadOfTheLogEndsOnlyTheReader(t *testing.T) {
	fixture.PlainOnly(t, "the reads of a host do not go through the storage that this test fails")
	inFeedCluster(t, 1, fixture.Options{}, func(t *testing.T, c *fixture.Cluster) {
		proposeTwice(c, 3)
		c.TakeSnapshot("a")
		c.Restart("a")
		c.Leader()
		failure := errors.New("no descriptor")
		for range 2 { // first the examination fails, and then the read
			c.Disk("a").FailReads(failure)
			_, err := readFeed(c, "a", 1)
			require.ErrorIs(t, err, failure)
			c.Disk("a").FailReads(nil)
			requireFeed(c, "a", 1, 3)
		}
	})
}
