package raft

import (
	"context"
	"errors"
	"flag"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// readers are three nodes on a network in memory.
type readers struct {
	t       *testing.T
	network *MemoryNetwork
	nodes   map[NodeID]*Node
	sending func(from NodeID, m *AppendEntries)
}

const readersTimeout = 500 * time.Millisecond // for elections, by default

// startReaders starts nodes that end with the test.
func startReaders(t *testing.T, configure func(*readers, *Config)) *readers {
	c := &readers{t, NewMemoryNetwork(), map[NodeID]*Node{}, func(NodeID, *AppendEntries) {}}
	peers := map[NodeID]string{"a": "a", "b": "b", "c": "c"}
	for id := range peers {
		config := NewConfig(id, peers[id], peers)
		config.Storage = NewMemoryStorage()
		configure(c, &config)
		node, err := NewNode(config, noMachine{}, watchedTransport{c.network.Transport(id), func(m *AppendEntries) { c.sending(id, m) }})
		require.NoError(t, err)
		c.nodes[id] = node
	}
	for _, n := range c.nodes {
		ended := make(chan error, 1)
		go func() { ended <- n.Run(context.Background()) }()
		t.Cleanup(func() {
			require.NoError(t, n.Stop(context.Background()))
			require.NoError(t, <-ended)
		})
	}
	return c
}

// leader waits until the others follow one node, which has applied all that it has.
func (c *readers) leader() (leader *Node, followers []*Node) {
	c.t.Helper()
	for range 1000 {
		time.Sleep(10 * time.Millisecond)
		leader, followers = nil, nil
		for _, n := range c.nodes {
			s := n.Status()
			if at := c.nodes[s.Leader]; at == n && s.AppliedIndex == s.LastIndex {
				leader = n
			} else if at != nil && at.Status().Term == s.Term {
				followers = append(followers, n)
			}
		}
		if leader != nil && len(followers) == len(c.nodes)-1 {
			return leader, followers
		}
	}
	require.FailNow(c.t, "nobody leads all")
	return nil, nil
}

// waitingReads returns how many reads wait on a node that runs: so many fewer than there is
// room for are taken.
func waitingReads(n *Node) int {
	refused, last := 0, make(chan struct{})
	var cancels []func()
	for i := range core.MaxReads + 1 {
		cancels = append(cancels, n.replica.ReadAlone(proto.ReadOptions{Level: ReadLocal, MinIndex: 1 << 60}, func(_ Index, err error) {
			if errors.Is(err, ErrOverloaded) {
				refused++
			}
			if i == core.MaxReads {
				close(last)
			}
		}))
	}
	<-last
	for _, cancel := range cancels {
		cancel()
	}
	return refused - 1 // there is no room for the last one in any case
}

// R7: a node forgets readers that share a round once all of them have left.
func TestR7ReadersWhoLeaveAreForgotten(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startReaders(t, func(*readers, *Config) {})
		leader, followers := c.leader()
		for _, n := range []*Node{leader, followers[0]} {
			c.network.Intercept(func(_, _ NodeID, message any) Verdict {
				switch message.(type) {
				case *Heartbeat, *ForwardRequest:
					return Verdict{Drop: true}
				default:
					return Verdict{}
				}
			})
			ctx, cancel := context.WithCancel(t.Context())
			ends := make(chan error, 5)
			for range cap(ends) {
				go func() {
					_, err := n.ReadIndex(ctx)
					ends <- err
				}()
				synctest.Wait()
			}
			require.Equal(t, 1, waitingReads(n), "the first one: the others gather")
			time.Sleep(5 * time.Millisecond) // after which those who wait are told
			cancel()
			synctest.Wait()
			require.Len(t, ends, cap(ends))
			for range cap(ends) {
				require.ErrorIs(t, <-ends, context.Canceled)
			}
			require.Zero(t, waitingReads(n))
			c.network.Intercept(nil)
		}
	})
}

var manyReads = flag.Int("reads", 20_000, "how many reads TestR7NothingIsLeftOfReads makes; half of them while nobody can confirm them")

// R7: nothing is left of reads, neither of those that were answered nor of those that nobody
// could confirm, whose callers have left or were told.
func TestR7NothingIsLeftOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startReaders(t, func(*readers, *Config) {})
		for range 16 {
			leader, _ := c.leader()
			_, err := leader.Propose(t.Context(), []byte(strings.Repeat("state ", 20_000))) // beside which the entries of new leaders are small
			require.NoError(t, err)
		}
		const batch = 1000
		var failed atomic.Int64
		read := func(ctx context.Context) {
			var all sync.WaitGroup
			for i := range batch {
				all.Go(func() {
					if _, err := c.nodes[NodeID('a'+rune(i%3))].ReadIndex(ctx); err != nil {
						failed.Add(1)
					}
				})
			}
			all.Wait()
		}
		// turn makes a batch of reads that are answered, and one that is not. Every other time its
		// callers leave before the leader knows that it is alone.
		turn := func(i int) {
			c.leader()
			failed.Store(0)
			read(t.Context())
			require.Zero(t, failed.Load())
			c.network.Partition([]NodeID{"a"}, []NodeID{"b"}, []NodeID{"c"})
			timeout := []time.Duration{readersTimeout / 4, 10 * readersTimeout}[i%2]
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			read(ctx)
			require.EqualValues(t, batch, failed.Load())
			c.network.Heal()
		}
		heap := func() uint64 {
			var stats runtime.MemStats
			for range 3 {
				runtime.GC()
			}
			runtime.ReadMemStats(&stats)
			return stats.HeapAlloc
		}
		for i := range 4 {
			turn(i)
		}
		c.leader()
		before := heap()
		for i := range *manyReads / (2 * batch) {
			turn(i)
		}
		c.leader()
		synctest.Wait()
		after := heap()
		t.Logf("the heap has %d KiB before and %d KiB after %d reads", before>>10, after>>10, *manyReads)
		require.LessOrEqual(t, after, before+before/10)
		for id, n := range c.nodes {
			require.Zero(t, waitingReads(n), "%s", id)
		}
	})
}

// T3: a lease ends with the configuration under which it was given. Readers see that before any other
// member has the entry.
func TestT3LeaseEndsBeforeAnybodyIsTold(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		showsLease := func(n *Node) bool {
			_, shown := n.replica.ReadByLease(proto.ReadOptions{})
			return shown
		}
		var shown []bool // at the leader, when such an entry leaves
		c := startReaders(t, func(c *readers, config *Config) {
			config.LeaseReads = true
			c.sending = func(id NodeID, m *AppendEntries) {
				for entry := range m.Entries.All() {
					if entry.Kind == EntryConfiguration {
						shown = append(shown, showsLease(c.nodes[id]))
					}
				}
			}
		})
		leader, _ := c.leader()
		time.Sleep(200 * time.Millisecond) // a round of heartbeats after its first commit
		require.True(t, showsLease(leader))
		synctest.Wait()
		shown = nil
		member := leader.Status().Members[0]
		member.Priority++
		_, err := leader.ChangeMembers(t.Context(), 0, MemberChange{Kind: ChangeUpdate, Member: member})
		require.NoError(t, err)
		synctest.Wait()
		require.Equal(t, []bool{false, false}, shown)
	})
}

// watchedTransport calls a function before entries leave.
type watchedTransport struct {
	Transport
	sending func(*AppendEntries)
}

func (w watchedTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return watchedStream{w.Transport.(AppendStreamer).OpenAppendStream(peer, onResponse, onClosed), w.sending}
}

type watchedStream struct {
	AppendStream
	sending func(*AppendEntries)
}

func (w watchedStream) Send(m *AppendEntries) bool {
	w.sending(m)
	return w.AppendStream.Send(m)
}

// A read under a lease costs no memory.
func TestLeasedReadsAllocateNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader, _ := startReaders(t, func(_ *readers, config *Config) { config.LeaseReads = true }).leader()
		time.Sleep(200 * time.Millisecond) // a round of heartbeats after its first commit
		synctest.Wait()
		require.Zero(t, testing.AllocsPerRun(100, func() {
			if _, err := leader.ReadIndex(t.Context()); err != nil {
				t.Error(err)
			}
		}))
		require.EqualValues(t, 101, leader.Metrics().ReadsByLease)
	})
}
