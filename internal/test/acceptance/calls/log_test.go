package calls_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// How much of the log is in memory and on the disk, and what reading it back costs.

// cached returns the options of nodes that cache this many bytes of their logs, and send batches of half that
// size.
func cached(bytes int) fixture.Options {
	return fixture.Options{Configure: func(config *raft.Config) {
		config.LogCacheBytes, config.MaxBatchBytes = bytes, bytes/2+1
	}}
}

// makeLag cuts a follower off until it lacks more than the leader has in memory.
func makeLag(c *fixture.Cluster, leader, follower raft.NodeID) {
	c.Network.Isolate(follower)
	for i := range 60 {
		c.Propose(leader, fmt.Sprintf("%01000d", i))
	}
}

// A lagging follower catches up from the leader's storage. A slow read for it delays nothing else.
func TestHungReadDelaysNoCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, cached(16<<10))
		leader := c.Leader()
		follower := c.Others(leader)[0]
		makeLag(c, leader, follower)
		c.Disk(leader).StallReads()
		c.Network.Heal()
		c.Eventually(convergeTime, "a read", func() bool { return c.Disk(leader).ReadCount() > 0 })
		term, began := c.Status(leader).Term, time.Now()
		for i := range 100 {
			c.Propose(leader, fmt.Sprintf("meanwhile %d", i))
		}
		require.Zero(t, time.Since(began), "commands go on at full speed")
		for range 20 {
			time.Sleep(electionTimeout / 2)
			for _, p := range c.Status(leader).Peers {
				require.LessOrEqual(t, p.LastContact, heartbeat)
			}
		}
		require.Equal(t, term, c.Status(leader).Term)
		require.True(t, c.IsLeader(leader))
		require.Less(t, len(c.Applied(follower)), 60)
		c.Disk(leader).ResumeReads()
		require.Len(t, c.AwaitEqual(), 160)
		require.Greater(t, c.Disk(leader).ReadCount(), 4, "it took several reads")
	})
}

// The lag of a follower that is far behind shrinks at SnapshotRate, however fast the log grows. It shrinks no
// faster, because the reads compete with the work for clients.
func TestLaggingFollowerIsCaughtUpAtARate(t *testing.T) {
	t.Parallel()
	const rate, window = 10_000, 8 << 10
	const lacks = 60_000 - 16<<10 // bytes that are not in memory
	for name, pause := range map[string]time.Duration{"idle": time.Hour, "a log that grows twice as fast": 20 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				options := cached(16 << 10)
				inner := options.Configure
				options.Configure = func(config *raft.Config) {
					inner(config)
					config.SnapshotRate, config.MaxInflightBytes = rate, window
				}
				c := fixture.StartCluster(t, 3, options)
				leader := c.Leader()
				follower := c.Others(leader)[0]
				makeLag(c, leader, follower)
				c.Network.Heal()
				began := time.Now()
				for i := 0; c.Status(follower).LastIndex < c.Status(leader).LastIndex; i++ {
					require.Less(t, time.Since(began), 2*lacks*time.Second/rate, "it comes no nearer")
					for end := time.Now().Add(pause); time.Now().Before(end) && c.Status(follower).LastIndex < c.Status(leader).LastIndex; {
						time.Sleep(5 * time.Millisecond)
					}
					if pause < time.Minute {
						c.Propose(leader, fmt.Sprintf("%0400d", i))
					}
				}
				require.Greater(t, time.Since(began), (lacks-window)*time.Second/rate*4/5, "sooner than the rate allows")
			})
		})
	}
}

// The rate does not apply to a follower that the quorum needs, because commands would wait for it.
func TestNeededFollowerIsCaughtUpAtFullSpeed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := cached(16 << 10)
		inner := options.Configure
		options.Configure = func(config *raft.Config) {
			inner(config)
			config.SnapshotRate, config.MaxInflightBytes = 100, 1<<10
		}
		c := fixture.StartCluster(t, 3, options)
		leader := c.Leader()
		makeLag(c, leader, c.Others(leader)[0])
		c.Kill(c.Others(leader)[1])
		c.Network.Heal()
		time.Sleep(electionTimeout) // until the leader notices that only one follower responds
		c.Propose(leader, "needs both")
		require.Len(t, c.AwaitEqual(), 61)
	})
}

// A failed read of the log stops the node, because the log may be damaged anywhere. The others continue without
// it.
func TestFailedReadStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := cached(16 << 10)
		options.Ended = func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorIs(t, err, fixture.ErrDisk)
			}
		}
		c := fixture.StartCluster(t, 3, options)
		leader := c.Leader()
		makeLag(c, leader, c.Others(leader)[0])
		c.Disk(leader).FailReads(fixture.ErrDisk)
		c.Network.Heal()
		node := c.Node(leader)
		c.AwaitEnd(leader)
		require.ErrorIs(t, node.Err(), fixture.ErrDisk)
		require.ErrorContains(t, node.Err(), "raft: node "+string(leader)+" cannot read entries ")
		require.Contains(t, node.Status().Reason, fixture.ErrDisk.Error())
		c.Stop(leader)
		c.Propose(c.Leader(), "goes on")

		c.Start(leader) // to apply its log it has to read it
		c.AwaitEnd(leader)
		require.ErrorIs(t, c.Node(leader).Err(), fixture.ErrDisk)
		require.ErrorContains(t, c.Node(leader).Err(), "cannot read the log to apply entries")
		c.Stop(leader)
		c.Disk(leader).FailReads(nil)
		c.Start(leader)
		require.Len(t, c.AwaitEqual(), 61)
	})
}

// After a restart all entries are applied in order, even if they exceed the cache.
func TestRestartAppliesMoreThanFitsIntoMemory(t *testing.T) {
	t.Parallel()
	for _, bytes := range fixture.FirstOf(2, []int{1, 4 << 10, 32 << 20}) {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 3, cached(min(bytes, 16<<20)))
			var want []string
			for i := range testenv.Size(120, 300) {
				want = append(want, fmt.Sprintf("%0*d", 1+i, i))
				c.Propose(c.Leader(), want[i])
			}
			c.Restart(c.IDs...)
			c.Propose(c.Leader(), "after")
			require.Equal(t, append(want, "after"), c.AwaitEqual())
			require.EqualValues(t, 1, c.Status("a").FirstIndex)
		})
	}
}

// A node does not start on a log whose beginning is gone: its state machine
// would begin in the middle.
func TestCompactedLogWithoutASnapshotIsRefused(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Ended: func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorContains(t, err, "raft: node a has no snapshot of entry 2, and its log starts after that entry: ")
			}
		}})
		c.Propose("a", "x")
		c.Propose("a", "y")
		c.Stop("a")
		require.NoError(t, c.Disk("a").Save(raft.SaveBatch{Compacted: raft.EntryID{Index: 2, Term: 2}}))
		c.Start("a")
		c.AwaitEnd("a")
		require.ErrorIs(t, c.Node("a").Err(), raft.ErrCorrupt)
	})
}

// zeroStorage is a storage that does not keep commands, because each is size zeros.
type zeroStorage struct {
	size      int
	snapshots *raft.SnapshotStore
	mu        sync.Mutex
	state     raft.StorageState
	first     raft.Entries
}

func (s *zeroStorage) Snapshots() *raft.SnapshotStore   { return s.snapshots }
func (s *zeroStorage) Load() (raft.StorageState, error) { return s.state, nil }

func (s *zeroStorage) Save(batch raft.SaveBatch) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if batch.HardState != nil {
		s.state.HardState = *batch.HardState
	}
	for entry := range batch.Entries.All() {
		if entry.Index == 1 {
			s.first = batch.Entries
		}
		if len(s.state.Terms) == 0 || s.state.Terms[len(s.state.Terms)-1].Term != entry.Term {
			s.state.Terms = append(s.state.Terms, raft.TermStart{First: entry.Index, Term: entry.Term})
		}
		s.state.Last = entry.Index
	}
	s.state.Commit = batch.Commit
	return nil
}

func (s *zeroStorage) Entries(first, last raft.Index, maxBytes int) (raft.Entries, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case first == 1:
		return s.first, nil
	case first == 2:
		return raft.MakeEntries(raft.LogEntry{Term: 2, Index: 2, Kind: raft.EntryNoop}), nil
	}
	var list []raft.LogEntry
	data := make([]byte, s.size)
	for i := first; i <= last && (i == first || (int(i-first)+1)*(s.size+8) <= maxBytes); i++ {
		list = append(list, raft.LogEntry{Term: 2, Index: i, Kind: raft.EntryCommand, Data: data})
	}
	return raft.MakeEntries(list...), nil
}

// heapMeter is a state machine that measures the heap every 500 commands. Nothing is applied meanwhile.
type heapMeter struct {
	fixture.Counter
	before, most int
}

func (m *heapMeter) Apply(command []byte) ([]byte, error) {
	if m.Count()%500 == 499 {
		m.most = max(m.most, testenv.HeapBytes()-m.before)
	}
	return m.Counter.Apply(command)
}

// F5: a log many times larger than its cache stays within the limit, while it grows and when it is replayed.
//
// Scenario F5.
func TestLogTakesNoMoreMemoryThanItMay(t *testing.T) {
	fixture.PlainOnly(t, "a host takes no Storage")
	const size = 32 << 10
	commands := testenv.Size(600, 1600) // 19 or 50 MiB
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	fixture.LeadSoon(&config)
	config.SnapshotEntries, config.SnapshotBytes = math.MaxInt, math.MaxInt
	config.Storage, config.LogCacheBytes, config.MaxBatchBytes = &zeroStorage{size: size, snapshots: raft.NewMemorySnapshotStore()}, 1<<20, 256<<10
	run := func(use func(*raft.Node)) {
		machine := &heapMeter{before: testenv.HeapBytes()}
		node, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		ended := make(chan error, 1)
		go func() { ended <- node.Run(ctx) }()
		for leadership := range node.WatchLeader(ctx) {
			if leadership.IsSelf {
				break
			}
		}
		use(node)
		cancel()
		require.NoError(t, <-ended)
		require.GreaterOrEqual(t, machine.Count(), commands)
		require.Positive(t, machine.most)
		require.Less(t, machine.most, 12<<20)
	}
	run(func(node *raft.Node) {
		for range commands {
			_, err := node.Propose(t.Context(), make([]byte, size))
			require.NoError(t, err)
		}
	})
	run(func(node *raft.Node) {
		_, err := node.Propose(t.Context(), make([]byte, size)) // applied last
		require.NoError(t, err)
	})
}

// A log that was long enough for a snapshot before its node stopped is compacted after
// the next start, though nothing is added to it.
func TestIdleLogIsCompacted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		few := 1 << 20
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) {
			config.SnapshotEntries, config.TrailingEntries = few, 5
		}})
		c.ProposeMany(c.Leader(), 0, 100)
		for _, id := range c.IDs {
			require.EqualValues(t, 1, c.Status(id).FirstIndex)
			c.Kill(id)
		}
		few = 50
		c.Start(c.IDs...)
		for _, id := range c.IDs {
			c.Eventually(convergeTime, "a snapshot", func() bool { return c.Status(id).FirstIndex > 90 })
		}
		require.Len(t, c.AwaitEqual(), 100)
	})
}

// A large state is not written again and again for a log that is short beside it.
func TestSnapshotsAreAsRareAsTheStateIsLarge(t *testing.T) {
	t.Parallel()
	const size = 1_000_000
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Machine: fixture.Streamers, Configure: fixture.FrequentSnapshots})
		v := c.Streamer("a")
		c.Propose("a", fmt.Sprintf("%0*d", size, 0))
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, v.Captured.Load())
		v.Writing = func(_ context.Context, w io.Writer, state []byte) error {
			_, err := w.Write(state[:size]) // the same size again
			return err
		}
		for i := range 100 {
			c.Propose("a", fmt.Sprintf("%0*d", size/50, i)) // twice the state in all
		}
		require.InDelta(t, 1+1.5, v.Captured.Load(), 0.5)
	})
}

// F5: compacted entries are freed. After many compactions the heap holds little more than the retained entries.
//
// Scenario F5.
func TestCompactedEntriesAreFree(t *testing.T) {
	const size, window = 32 << 10, 100
	commands := testenv.Size(800, 10_000)
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	fixture.LeadSoon(&config)
	config.Storage = raft.NewMemoryStorage()
	config.SnapshotEntries, config.TrailingEntries = window, window
	config.SnapshotBytes, config.LogCacheBytes = 2*window*size, window*size
	before := testenv.HeapBytes()
	node, err := raft.NewNode(config, new(fixture.Counter), raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- node.Run(t.Context()) }()
	for leadership := range node.WatchLeader(t.Context()) {
		if leadership.IsSelf {
			break
		}
	}
	for range commands {
		_, err := node.Propose(t.Context(), make([]byte, size))
		require.NoError(t, err)
	}
	require.Eventually(t, func() bool {
		s := node.Status()
		return s.LastIndex-s.FirstIndex < 3*window
	}, 10*time.Second, time.Millisecond)
	require.LessOrEqual(t, testenv.HeapBytes()-before, 4*window*size, "that of the log, and a cache")
	require.NoError(t, node.Stop(t.Context()))
	require.NoError(t, <-ended)
}

// N3: a dead, isolated or slow follower costs little more memory than the limits allow, however much is written,
// and delays no command. It catches up afterwards.
//
// Scenario N3.
func TestLogIsCompactedWithoutAFollower(t *testing.T) {
	const size, limit = 256 << 10, 4 << 20
	commands := 700
	if !testenv.Full() {
		commands = 400
	}
	fixture.CheckInvariants(t, false)
	faults := map[string]func(c *fixture.Cluster, leader, peer raft.NodeID){
		"slow":    func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Network.Bandwidth(leader, peer, 1000) },
		"dead":    func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Kill(peer) },
		"cut off": func(c *fixture.Cluster, leader, peer raft.NodeID) { c.Network.Isolate(peer) },
	}
	for name, fault := range fixture.Sample(faults, "slow") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				before := testenv.HeapBytes()
				c := fixture.StartCluster(t, 3, fixture.Options{
					Machine: fixture.Counters,
					Configure: func(config *raft.Config) {
						config.SnapshotBytes, config.LogCacheBytes, config.MaxInflightBytes, config.MaxUnappliedBytes = limit, limit, limit, limit
					},
				})
				leader := c.Leader()
				peer := c.Others(leader)[0]
				fault(c, leader, peer)
				began, most := time.Now(), 0
				command := make([]byte, size)
				for i := range commands {
					_, err := c.Node(leader).Propose(t.Context(), command)
					require.NoError(t, err)
					time.Sleep(10 * time.Millisecond)
					if i%100 == 99 {
						most = max(most, testenv.HeapBytes()-before)
					}
				}
				require.Less(t, time.Since(began), time.Duration(commands)*10*time.Millisecond+time.Second, "writes go on at full speed")
				require.Less(t, most, 64<<20+3*4*limit, "%d bytes were written", commands*size)
				require.Equal(t, commands, c.Members[leader].Machine.(*fixture.Counter).Count())
				c.Network.Heal()
				if !c.IsRunning(peer) {
					c.Start(peer)
				}
				c.Eventually(time.Minute, "it catches up", func() bool { return c.Status(peer).AppliedIndex == c.Status(leader).LastIndex })
				require.NotZero(t, c.Status(peer).SnapshotIndex)
			})
		})
	}
}
