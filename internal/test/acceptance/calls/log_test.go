package calls_test

import (
	"context"
	"fmt"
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

// What a follower got at full speed is not held against it once the quorum can do without it.
func TestFullSpeedLeavesNoDebt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const rate = 1000
		options := cached(16 << 10)
		inner := options.Configure
		options.Configure = func(config *raft.Config) {
			inner(config)
			config.SnapshotRate, config.MaxInflightBytes = rate, 1<<10
		}
		c := fixture.StartCluster(t, 3, options)
		leader := c.Leader()
		follower, other := c.Others(leader)[0], c.Others(leader)[1]
		for range 3 { // more than the later growth of the log pays for
			makeLag(c, leader, follower)
		}
		c.Kill(other)
		c.Network.Heal()
		time.Sleep(electionTimeout)
		c.Propose(leader, "needs both")
		c.Start(other)
		c.AwaitEqual()
		makeLag(c, leader, follower)
		had := c.Status(follower).LastIndex
		c.Network.Heal()
		time.Sleep(10 * time.Second)
		require.Greater(t, c.Status(follower).LastIndex, had+5, "entries of 1,000 bytes")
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
