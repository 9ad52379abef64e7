package calls_test

import (
	"context"
	"fmt"
	"maps"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The cost of commands and reads.

// BenchmarkPropose measures three nodes in one process. Their logs are in memory, so it measures the library and
// not a disk. Commands have 128 bytes and come from blocking callers, or from one caller that keeps many
// outstanding. Allocations are the sum over all three nodes.
func BenchmarkPropose(b *testing.B) {
	transports := []struct {
		name    string
		connect connector
	}{
		{"tcp", connectByTCP},
		{"memory", connectInMemory},
	}
	for _, transport := range transports {
		for _, callers := range []int{1, 256} {
			b.Run(fmt.Sprintf("%s/callers=%d", transport.name, callers), func(b *testing.B) {
				leader, _ := benchCluster(b, transport.connect)
				measure(b, func() { proposeBlocking(b, leader, callers) })
			})
		}
		b.Run(transport.name+"/outstanding=4096", func(b *testing.B) {
			leader, _ := benchCluster(b, transport.connect)
			measure(b, func() { proposeOutstanding(b, leader, 4096, b.N) })
		})
	}
}

// BenchmarkSessions measures callers that share a session, on the leader and on another member. A command should cost
// the same for 10,000 callers as for 1,000.
func BenchmarkSessions(b *testing.B) {
	for _, call := range []string{"Execute", "Session"} {
		for _, member := range []string{"leader", "follower"} {
			for _, callers := range []int{1, 1_000, 10_000} {
				b.Run(fmt.Sprintf("%s/%s/callers=%d", call, member, callers), func(b *testing.B) {
					node, follower := benchCluster(b, connectByTCP)
					if member == "follower" {
						node = follower
					}
					propose := node.Execute
					if call == "Session" {
						s, err := node.OpenSession(b.Context())
						require.NoError(b, err)
						propose = s.Propose
					}
					measure(b, func() {
						spreadCalls(b, callers, func() error {
							_, err := propose(b.Context(), benchCommand)
							return err
						})
					})
				})
			}
		}
	}
}

var benchCommand = make([]byte, 128)

// measure times f, which proposes b.N commands.
func measure(b *testing.B, f func()) {
	b.ReportAllocs()
	b.ResetTimer()
	f()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "cmds/s")
}

// BenchmarkReadIndex measures linearizable reads over loopback, on the leader and on
// another member.
func BenchmarkReadIndex(b *testing.B) {
	for _, callers := range []int{1, 256} {
		for _, onLeader := range []bool{true, false} {
			b.Run(fmt.Sprintf("leader=%v/callers=%d", onLeader, callers), func(b *testing.B) {
				leader, follower := benchCluster(b, connectByTCP)
				node := follower
				if onLeader {
					node = leader
				}
				_, err := node.Read(b.Context(), raft.ReadOptions{Level: raft.ReadLocal, MinIndex: leader.Status().CommitIndex})
				require.NoError(b, err) // it knows the leader by now
				measure(b, func() {
					spreadCalls(b, callers, func() error {
						_, err := node.ReadIndex(context.Background())
						return err
					})
				})
			})
		}
	}
}

// proposeBlocking has callers share the work, each waiting for every command.
func proposeBlocking(b *testing.B, leader *raft.Node, callers int) {
	spreadCalls(b, callers, func() error {
		_, err := leader.Propose(context.Background(), benchCommand)
		return err
	})
}

// spreadCalls spreads b.N calls over concurrent callers.
func spreadCalls(b *testing.B, callers int, call func() error) {
	var next atomic.Int64
	var group sync.WaitGroup
	for range callers {
		group.Go(func() {
			for next.Add(1) <= int64(b.N) {
				if err := call(); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	group.Wait()
}

// An asynchronous command costs all three nodes together less than half an allocation.
func TestAsynchronousCommandsAllocateLittle(t *testing.T) {
	leader, _ := benchCluster(t, connectByTCP)
	commands := testenv.Size(20_000, 50_000)
	proposeOutstanding(t, leader, 4096, commands) // queues and buffers grow
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	proposeOutstanding(t, leader, 4096, commands)
	runtime.ReadMemStats(&after)
	each := float64(after.Mallocs-before.Mallocs) / float64(commands)
	t.Logf("%.3f allocations for each command", each)
	require.Less(t, each, 0.5)
}

// proposeOutstanding proposes commands and keeps up to outstanding of them in flight.
func proposeOutstanding(b testing.TB, leader *raft.Node, outstanding, commands int) {
	tokens := make(chan struct{}, outstanding)
	var failure atomic.Pointer[error]
	done := func(_ raft.Result, err error) {
		if err != nil {
			first := err // the parameter must not escape: what is allocated here is counted
			failure.CompareAndSwap(nil, &first)
		}
		<-tokens
	}
	for range commands {
		if failure.Load() != nil {
			break
		}
		tokens <- struct{}{}
		leader.ProposeAsync(benchCommand, done)
	}
	for range outstanding {
		tokens <- struct{}{}
	}
	if err := failure.Load(); err != nil {
		require.NoError(b, *err)
	}
}

// benchCluster runs three nodes until the benchmark ends, and returns two of them.
func benchCluster(b testing.TB, connect connector) (leader, follower *raft.Node) {
	fixture.CheckInvariants(b, false)
	ids := []raft.NodeID{"a", "b", "c"}
	addresses, transports := connect(b, ids)
	nodes := map[raft.NodeID]*raft.Node{}
	for _, id := range ids {
		config := raft.NewConfig(id, addresses[id], addresses)
		config.Storage = raft.NewMemoryStorage()
		config.ElectionTimeout = time.Second // busy cores are no reason for an election
		fixture.BeginBlank(b, config)        // which spares the wait for a cluster that may exist
		node, err := raft.NewNode(config, new(fixture.Counter), transports[id])
		require.NoError(b, err)
		nodes[id] = node
		ended := make(chan error, 1)
		ctx, cancel := context.WithCancel(context.Background())
		go func() { ended <- node.Run(ctx) }()
		b.Cleanup(func() {
			cancel() // without a handover
			require.NoError(b, <-ended)
		})
	}
	for leadership := range nodes["a"].WatchLeader(b.Context()) {
		if leadership.Leader == "" {
			continue
		}
		leader := nodes[leadership.Leader]
		if _, err := leader.Propose(b.Context(), benchCommand); err == nil {
			delete(nodes, leadership.Leader)
			return leader, nodes[slices.Min(slices.Collect(maps.Keys(nodes)))]
		}
	}
	b.Fatal("the benchmark ended before a leader was elected")
	return nil, nil
}

// connector returns the addresses and the transports of nodes.
type connector func(testing.TB, []raft.NodeID) (map[raft.NodeID]string, map[raft.NodeID]raft.Transport)

func connectInMemory(_ testing.TB, ids []raft.NodeID) (map[raft.NodeID]string, map[raft.NodeID]raft.Transport) {
	network := raft.NewMemoryNetwork()
	addresses, transports := map[raft.NodeID]string{}, map[raft.NodeID]raft.Transport{}
	for _, id := range ids {
		addresses[id], transports[id] = string(id), network.Transport(id)
	}
	return addresses, transports
}

func connectByTCP(b testing.TB, ids []raft.NodeID) (map[raft.NodeID]string, map[raft.NodeID]raft.Transport) {
	addresses, transports := map[raft.NodeID]string{}, map[raft.NodeID]raft.Transport{}
	listeners := map[raft.NodeID]net.Listener{}
	for _, id := range ids {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		addresses[id], listeners[id] = listener.Addr().String(), listener
	}
	for _, id := range ids {
		transports[id] = raft.NewTCPTransport(addresses, time.Second, raft.WithListener(listeners[id]))
	}
	return addresses, transports
}
