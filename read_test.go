package raft

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// readers are three nodes on a network in memory.
type readers struct {
	t       *testing.T
	network *MemoryNetwork
	nodes   map[NodeID]*Node
	sending atomic.Pointer[func(from NodeID, m *AppendEntries)] // called before entries leave
}

const readersTimeout = 500 * time.Millisecond // for elections, by default

// startReaders starts nodes that end with the test.
func startReaders(t *testing.T, configure func(*Config)) *readers {
	c := &readers{t: t, network: NewMemoryNetwork(), nodes: map[NodeID]*Node{}}
	peers := map[NodeID]string{"a": "a", "b": "b", "c": "c"}
	for id := range peers {
		config := NewConfig(id, peers[id], peers)
		config.Storage = NewMemoryStorage()
		configure(&config)
		transport := watchedTransport{c.network.Transport(id), func(m *AppendEntries) {
			if sending := c.sending.Load(); sending != nil {
				(*sending)(id, m)
			}
		}}
		c.nodes[id] = runNode(t, config, testenv.NoMachine{}, transport)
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
	require.FailNow(c.t, "no node leads all others")
	return nil, nil
}

// waitingReads returns how many reads wait on a running node. It adds reads until the node refuses them.
func waitingReads(n *Node) int {
	refused, last := 0, make(chan struct{})
	var cancels []func()
	for i := range reading.MaxReads + 1 {
		cancels = append(cancels, n.replica.ReadAlone(proto.ReadOptions{Level: ReadLocal, MinIndex: 1 << 60}, func(_ Index, err error) {
			if errors.Is(err, ErrOverloaded) {
				refused++
			}
			if i == reading.MaxReads {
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

// R7: reads leave nothing behind, whether they were answered, cancelled or refused.
//
// Scenario R7.
func TestNothingIsLeftOfReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startReaders(t, func(*Config) {})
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
		turns := testenv.Size(2, 10)
		for i := range turns {
			turn(i)
		}
		c.leader()
		synctest.Wait()
		after := heap()
		t.Logf("the heap has %d KiB before and %d KiB after %d reads", before>>10, after>>10, 2*batch*turns)
		require.LessOrEqual(t, after, before+before/10)
		for id, n := range c.nodes {
			require.Zero(t, waitingReads(n), "%s", id)
		}
	})
}

// T3: a lease ends with the configuration under which it was given. Readers see that before any other
// member has the entry.
//
// Scenario T3.
func TestLeaseEndsBeforeTheEntryIsSent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		showsLease := func(n *Node) bool {
			_, shown := n.replica.ReadByLease(proto.ReadOptions{})
			return shown
		}
		var shown []bool // at the leader, when such an entry leaves
		c := startReaders(t, func(config *Config) { config.LeaseReads = true })
		sending := func(id NodeID, m *AppendEntries) {
			for entry := range m.Entries.All() {
				if entry.Kind == EntryConfiguration {
					shown = append(shown, showsLease(c.nodes[id]))
				}
			}
		}
		c.sending.Store(&sending)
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
		leader, _ := startReaders(t, func(config *Config) { config.LeaseReads = true }).leader()
		synctest.Sleep(200 * time.Millisecond) // a round of heartbeats after its first commit
		require.Zero(t, testing.AllocsPerRun(100, func() {
			if _, err := leader.ReadIndex(t.Context()); err != nil {
				t.Error(err)
			}
		}))
		require.EqualValues(t, 101, leader.Metrics().ReadsByLease)
	})
}
