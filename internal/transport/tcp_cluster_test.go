package transport_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Whole nodes on a TCPTransport whose connections misbehave, over pipes in virtual time.

// pipeNode is a node on a TCPTransport.
type pipeNode struct {
	*raft.Node
	tcp   *raft.TCPTransport
	logs  *observer.ObservedLogs
	state *countingMachine
}

// pipeTimeout is the default election timeout, which these nodes have.
const pipeTimeout = 500 * time.Millisecond

type dialFunc = func(context.Context, string) (net.Conn, error)

// startOverPipes starts the nodes a, b and c, which listen at a:1, b:1 and c:1 or
// where listen puts these, and dial as dialer says.
func startOverPipes(t *testing.T, name string, peers map[raft.NodeID]string, listen func(raft.NodeID) net.Listener, dialer func(raft.NodeID) dialFunc) map[raft.NodeID]*pipeNode {
	nodes := map[raft.NodeID]*pipeNode{}
	for _, id := range proto.SortedKeys(peers) {
		zapCore, logs := observer.New(zapcore.WarnLevel)
		config := raft.NewConfig(id, peers[id], peers)
		config.Cluster, config.Storage, config.Logger = name, raft.NewMemoryStorage(), zap.New(zapCore)
		fixture.BeginBlank(t, config) // so that a majority begins
		config.Join = false
		tcp := raft.NewTCPTransport(peers, pipeTimeout, raft.WithListener(listen(id)), raft.WithDialer(dialer(id)))
		state := new(countingMachine)
		nodes[id] = &pipeNode{runNode(t, config, state, tcp), tcp, logs, state}
	}
	return nodes
}

var pipePeers = map[raft.NodeID]string{"a": "a:1", "b": "b:1", "c": "c:1"}

// awaitPipeLeader waits for a leader.
func awaitPipeLeader(t *testing.T, nodes map[raft.NodeID]*pipeNode) *pipeNode {
	var leader *pipeNode
	testenv.Eventually(t, func() bool {
		for _, n := range nodes {
			if n.Status().Role == raft.Leader {
				leader = n
			}
		}
		return leader != nil
	}, "a leader")
	return leader
}

// vanishing returns a dialer whose SYNs to some addresses are lost while vanishes is set. Such an
// attempt ends only with its ctx.
func vanishing(vanishes *atomic.Bool, dial dialFunc, does func(address string) bool) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if vanishes.Load() && does(address) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		return dial(ctx, address)
	}
}

// While attempts to connect to a peer hang the others are served at once, and
// the peer is back soon after its network is.
//
// Scenario N4.
func TestTCPHangingDialsDelayNoOtherPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var vanishes atomic.Bool
		vanishes.Store(true)
		nodes := startOverPipes(t, "", pipePeers, func(id raft.NodeID) net.Listener { return network.Listen(pipePeers[id]) }, func(id raft.NodeID) dialFunc {
			return vanishing(&vanishes, network.Dialer(string(id)), func(address string) bool { return id == "c" || address == pipePeers["c"] })
		})
		leader := awaitPipeLeader(t, nodes)
		term := leader.Status().Term
		var took []time.Duration
		rounds := testenv.Size(60, 600) // in full about five minutes
		for range rounds {
			began := time.Now()
			_, err := leader.Propose(testenv.Context(t), []byte("x"))
			require.NoError(t, err)
			took = append(took, time.Since(began))
			for _, id := range []raft.NodeID{"a", "b", "c"} {
				began = time.Now()
				nodes[id].Status()
				took = append(took, time.Since(began))
			}
			time.Sleep(487 * time.Millisecond)
		}
		slices.Sort(took)
		assert.Less(t, took[len(took)*99/100], 10*time.Millisecond)
		assert.Equal(t, term, leader.Status().Term)
		assert.Greater(t, leader.tcp.Stats().DialsFailed, uint64(rounds/6), "it has tried all the time")
		assert.Less(t, nodes["c"].Status().LastIndex, leader.Status().LastIndex)

		vanishes.Store(false)
		began := time.Now()
		testenv.Eventually(t, func() bool { return nodes["c"].Status().AppliedIndex == leader.Status().AppliedIndex }, "c to be back")
		assert.LessOrEqual(t, time.Since(began), time.Second+250*time.Millisecond)
		assert.Equal(t, term, leader.Status().Term)
	})
}

// lossyConn is a connection whose network may begin to lose all that either side sends.
type lossyConn struct {
	net.Conn
	loses atomic.Bool
}

func (c *lossyConn) Write(b []byte) (int, error) {
	if c.loses.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func (c *lossyConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	for err == nil && c.loses.Load() {
		n, err = c.Conn.Read(b)
	}
	return n, err
}

// A follower whose connections are dead without a sign gets entries again soon,
// on new ones.
//
// Scenario N2.
func TestTCPHalfOpenConnectionsOfAFollower(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var mu sync.Mutex
		conns := map[string][]*lossyConn{} // by the address that was dialed
		nodes := startOverPipes(t, "", pipePeers, func(id raft.NodeID) net.Listener { return network.Listen(pipePeers[id]) }, func(id raft.NodeID) dialFunc {
			dial := network.Dialer(string(id))
			return func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := dial(ctx, address)
				if err != nil {
					return nil, err
				}
				deaf := &lossyConn{Conn: conn}
				mu.Lock()
				defer mu.Unlock()
				conns[address] = append(conns[address], deaf)
				return deaf, nil
			}
		})
		leader := awaitPipeLeader(t, nodes)
		propose := func() raft.Index {
			result, err := leader.Propose(testenv.Context(t), []byte("x"))
			require.NoError(t, err)
			return result.Index
		}
		has := func(id raft.NodeID, index raft.Index) func() bool {
			return func() bool { return nodes[id].Status().AppliedIndex >= index }
		}
		for round := range 2 {
			index := propose()
			for id := range nodes {
				testenv.Eventually(t, has(id, index), fmt.Sprintf("%s to have what was proposed", id))
			}
			follower := slices.DeleteFunc(proto.SortedKeys(pipePeers), func(id raft.NodeID) bool { return id == leader.Status().ID })[round]
			mu.Lock()
			require.NotEmpty(t, conns[pipePeers[follower]])
			for _, conn := range conns[pipePeers[follower]] {
				conn.loses.Store(true)
			}
			mu.Unlock()
			began := time.Now()
			index = propose()
			testenv.Eventually(t, has(follower, index), "replication to go on")
			t.Logf("replication to %s went on after %v", follower, time.Since(began))
			assert.Less(t, time.Since(began), 3*pipeTimeout)
		}
	})
}
