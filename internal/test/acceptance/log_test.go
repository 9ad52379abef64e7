package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// How much of the log is in memory and on the disk, and what reading it back costs.

// cached returns the options of nodes that cache this many bytes of their logs, and send batches of half that
// size.
func cached(bytes int) clusterOptions {
	return clusterOptions{configure: func(config *raft.Config) {
		config.LogCacheBytes, config.MaxBatchBytes = bytes, bytes/2+1
	}}
}

// makeLag cuts a follower off until it lacks more than the leader has in memory.
func (c *cluster) makeLag(leader, follower raft.NodeID) {
	c.network.Isolate(follower)
	for i := range 60 {
		c.propose(leader, fmt.Sprintf("%01000d", i))
	}
}

// A lagging follower catches up from the leader's storage. A slow read for it delays nothing else.
func TestHungReadDelaysNoCommand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, cached(16<<10))
		leader := c.leader()
		follower := c.others(leader)[0]
		c.makeLag(leader, follower)
		c.disk(leader).stallReads()
		c.network.Heal()
		c.eventually(convergeTime, "a read", func() bool { return c.disk(leader).readCount() > 0 })
		term, began := c.status(leader).Term, time.Now()
		for i := range 100 {
			c.propose(leader, fmt.Sprintf("meanwhile %d", i))
		}
		require.Zero(t, time.Since(began), "commands go on at full speed")
		for range 20 {
			time.Sleep(electionTimeout / 2)
			for _, p := range c.status(leader).Peers {
				require.LessOrEqual(t, p.LastContact, heartbeat)
			}
		}
		require.Equal(t, term, c.status(leader).Term)
		require.True(t, c.isLeader(leader))
		require.Less(t, len(c.applied(follower)), 60)
		c.disk(leader).resumeReads()
		require.Len(t, c.awaitEqual(), 160)
		require.Greater(t, c.disk(leader).readCount(), 4, "it took several reads")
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
				inner := options.configure
				options.configure = func(config *raft.Config) {
					inner(config)
					config.SnapshotRate, config.MaxInflightBytes = rate, window
				}
				c := startCluster(t, 3, options)
				leader := c.leader()
				follower := c.others(leader)[0]
				c.makeLag(leader, follower)
				c.network.Heal()
				began := time.Now()
				for i := 0; c.status(follower).LastIndex < c.status(leader).LastIndex; i++ {
					require.Less(t, time.Since(began), 2*lacks*time.Second/rate, "it comes no nearer")
					for end := time.Now().Add(pause); time.Now().Before(end) && c.status(follower).LastIndex < c.status(leader).LastIndex; {
						time.Sleep(5 * time.Millisecond)
					}
					if pause < time.Minute {
						c.propose(leader, fmt.Sprintf("%0400d", i))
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
		inner := options.configure
		options.configure = func(config *raft.Config) {
			inner(config)
			config.SnapshotRate, config.MaxInflightBytes = 100, 1<<10
		}
		c := startCluster(t, 3, options)
		leader := c.leader()
		c.makeLag(leader, c.others(leader)[0])
		c.kill(c.others(leader)[1])
		c.network.Heal()
		time.Sleep(electionTimeout) // until the leader notices that only one follower responds
		c.propose(leader, "needs both")
		require.Len(t, c.awaitEqual(), 61)
	})
}

// A failed read of the log stops the node, because the log may be damaged anywhere. The others continue without
// it.
func TestFailedReadStopsTheNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := cached(16 << 10)
		options.ended = func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorIs(t, err, errDisk)
			}
		}
		c := startCluster(t, 3, options)
		leader := c.leader()
		c.makeLag(leader, c.others(leader)[0])
		c.disk(leader).failReads(errDisk)
		c.network.Heal()
		node := c.node(leader)
		c.awaitEnd(leader)
		require.ErrorIs(t, node.Err(), errDisk)
		require.ErrorContains(t, node.Err(), "raft: node "+string(leader)+" cannot read entries ")
		require.Contains(t, node.Status().Reason, errDisk.Error())
		c.stop(leader)
		c.propose(c.leader(), "goes on")

		c.start(leader) // to apply its log it has to read it
		c.awaitEnd(leader)
		require.ErrorIs(t, c.node(leader).Err(), errDisk)
		require.ErrorContains(t, c.node(leader).Err(), "cannot be read to apply them")
		c.stop(leader)
		c.disk(leader).failReads(nil)
		c.start(leader)
		require.Len(t, c.awaitEqual(), 61)
	})
}

// After a restart all entries are applied in order, even if they exceed the cache.
func TestRestartAppliesMoreThanFitsIntoMemory(t *testing.T) {
	t.Parallel()
	for _, bytes := range firstOf(2, []int{1, 4 << 10, 32 << 20}) {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, cached(min(bytes, 16<<20)))
			var want []string
			for i := range testenv.Size(120, 300) {
				want = append(want, fmt.Sprintf("%0*d", 1+i, i))
				c.propose(c.leader(), want[i])
			}
			c.restart(c.ids...)
			c.propose(c.leader(), "after")
			require.Equal(t, append(want, "after"), c.awaitEqual())
			require.EqualValues(t, 1, c.status("a").FirstIndex)
		})
	}
}

// A node does not start on a log whose beginning is gone: its state machine
// would begin in the middle.
func TestCompactedLogWithoutASnapshotIsRefused(t *testing.T) {
	plainOnly(t, "a host takes no Storage")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{ended: func(t *testing.T, _ raft.NodeID, err error) {
			if err != nil {
				require.ErrorContains(t, err, "raft: node a has no snapshot of entry 2, and its log starts behind that: ")
			}
		}})
		c.propose("a", "x")
		c.propose("a", "y")
		c.stop("a")
		require.NoError(t, c.disk("a").Save(raft.SaveBatch{Compacted: raft.EntryID{Index: 2, Term: 2}}))
		c.start("a")
		c.awaitEnd("a")
		require.ErrorIs(t, c.node("a").Err(), raft.ErrCorrupt)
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
	counting
	before, most int
}

func (m *heapMeter) Apply(command []byte) ([]byte, error) {
	if m.count()%500 == 499 {
		m.most = max(m.most, testenv.HeapBytes()-m.before)
	}
	return m.counting.Apply(command)
}

// F5: a log many times larger than its cache stays within the limit, while it grows and when it is replayed.
//
// Scenario F5.
func TestLogTakesNoMoreMemoryThanItMay(t *testing.T) {
	plainOnly(t, "a host takes no Storage")
	const size = 32 << 10
	commands := testenv.Size(600, 1600) // 19 or 50 MiB
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	leadSoon(&config)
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
		require.GreaterOrEqual(t, machine.count(), commands)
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
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) {
			config.SnapshotEntries, config.TrailingEntries = few, 5
		}})
		c.proposeMany(c.leader(), 0, 100)
		for _, id := range c.ids {
			require.EqualValues(t, 1, c.status(id).FirstIndex)
			c.kill(id)
		}
		few = 50
		c.start(c.ids...)
		for _, id := range c.ids {
			c.eventually(convergeTime, "a snapshot", func() bool { return c.status(id).FirstIndex > 90 })
		}
		require.Len(t, c.awaitEqual(), 100)
	})
}

// A large state is not written again and again for a log that is short beside it.
func TestSnapshotsAreAsRareAsTheStateIsLarge(t *testing.T) {
	t.Parallel()
	const size = 1_000_000
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{machine: streamers, configure: frequentSnapshots})
		v := c.streamer("a")
		c.propose("a", fmt.Sprintf("%0*d", size, 0))
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.EqualValues(t, 1, v.captured.Load())
		v.writing = func(_ context.Context, w io.Writer, state []byte) error {
			_, err := w.Write(state[:size]) // the same size again
			return err
		}
		for i := range 100 {
			c.propose("a", fmt.Sprintf("%0*d", size/50, i)) // twice the state in all
		}
		require.InDelta(t, 1+1.5, v.captured.Load(), 0.5)
	})
}

// F5: compacted entries are freed. After many compactions the heap holds little more than the retained entries.
//
// Scenario F5.
func TestCompactedEntriesAreFree(t *testing.T) {
	testenv.Slow(t)
	const size, window = 32 << 10, 100
	commands := testenv.Size(800, 10_000)
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	leadSoon(&config)
	config.Storage = raft.NewMemoryStorage()
	config.SnapshotEntries, config.TrailingEntries = window, window
	config.SnapshotBytes, config.LogCacheBytes = 2*window*size, window*size
	before := testenv.HeapBytes()
	node, err := raft.NewNode(config, new(counting), raft.NewMemoryNetwork().Transport("a"))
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
	testenv.Slow(t)
	const size, limit = 256 << 10, 4 << 20
	commands := 700
	if testenv.Brief() {
		commands = 400
	}
	checkInvariants(t, false)
	faults := map[string]func(c *cluster, leader, peer raft.NodeID){
		"slow":    func(c *cluster, leader, peer raft.NodeID) { c.network.Bandwidth(leader, peer, 1000) },
		"dead":    func(c *cluster, leader, peer raft.NodeID) { c.kill(peer) },
		"cut off": func(c *cluster, leader, peer raft.NodeID) { c.network.Isolate(peer) },
	}
	for name, fault := range sample(faults, "slow") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				before := testenv.HeapBytes()
				c := startCluster(t, 3, clusterOptions{
					machine: counters,
					configure: func(config *raft.Config) {
						config.SnapshotBytes, config.LogCacheBytes, config.MaxInflightBytes, config.MaxUnappliedBytes = limit, limit, limit, limit
					},
				})
				leader := c.leader()
				peer := c.others(leader)[0]
				fault(c, leader, peer)
				began, most := time.Now(), 0
				command := make([]byte, size)
				for i := range commands {
					_, err := c.node(leader).Propose(t.Context(), command)
					require.NoError(t, err)
					time.Sleep(10 * time.Millisecond)
					if i%100 == 99 {
						most = max(most, testenv.HeapBytes()-before)
					}
				}
				require.Less(t, time.Since(began), time.Duration(commands)*10*time.Millisecond+time.Second, "writes go on at full speed")
				require.Less(t, most, 64<<20+3*4*limit, "%d bytes were written", commands*size)
				require.Equal(t, commands, c.members[leader].machine.(*counting).count())
				c.network.Heal()
				if !c.isRunning(peer) {
					c.start(peer)
				}
				c.eventually(time.Minute, "it catches up", func() bool { return c.status(peer).AppliedIndex == c.status(leader).LastIndex })
				require.NotZero(t, c.status(peer).SnapshotIndex)
			})
		})
	}
}
