package calls_test

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// wrappedTCP and wrappedNode record which of their methods were called.
type (
	wrappedTCP struct {
		*raft.TCPTransport
		called *sync.Map
	}
	wrappedNode struct {
		*raft.Node
		called *sync.Map
	}
)

func (w wrappedTCP) Serve(local raft.Local, handler raft.Handler) error {
	return w.TCPTransport.Serve(local, wrappedNode{handler.(*raft.Node), w.called})
}

func (w wrappedTCP) CallHeartbeat(ctx context.Context, peer raft.NodeID, r *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	w.called.Store("CallHeartbeat", true)
	return w.TCPTransport.CallHeartbeat(ctx, peer, r)
}

func (w wrappedNode) HandleHeartbeat(ctx context.Context, r *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	w.called.Store("HandleHeartbeat", true)
	return w.Node.HandleHeartbeat(ctx, r)
}

func (w wrappedTCP) CallForward(ctx context.Context, peer raft.NodeID, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	w.called.Store("CallForward", true)
	return w.TCPTransport.CallForward(ctx, peer, r)
}

func (w wrappedNode) HandleForward(ctx context.Context, r *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	w.called.Store("HandleForward", true)
	return w.Node.HandleForward(ctx, r)
}

func (w wrappedNode) BeginAppend(r *raft.AppendEntries, respond func(*raft.AppendResponse, error)) {
	w.called.Store("BeginAppend", true)
	w.Node.BeginAppend(r, respond)
}

func TestWrappersSeeEveryCall(t *testing.T) {
	t.Parallel()
	ctx, called := testenv.Context(t), new(sync.Map)
	peers, listeners := map[raft.NodeID]string{}, map[raft.NodeID]net.Listener{}
	for _, id := range []raft.NodeID{"a", "b"} {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		peers[id], listeners[id] = listener.Addr().String(), listener
	}
	nodes := map[raft.NodeID]*raft.Node{}
	for id, listener := range listeners {
		config := raft.Config{ID: id, Address: peers[id], Peers: peers, ForwardProposals: true, Storage: raft.NewMemoryStorage(),
			Logger: zap.NewNop()}
		node, err := raft.NewNode(config, new(fixture.Counter), wrappedTCP{raft.NewTCPTransport(peers, 0, raft.WithListener(listener)), called})
		require.NoError(t, err)
		require.NoError(t, node.Start(ctx))
		defer node.Stop(ctx)
		nodes[id] = node
	}
	for range 2 { // the first round makes the connections, which the shortcuts need
		called.Clear()
		for id, node := range nodes {
			leadership, err := node.WaitForLeader(ctx)
			require.NoError(t, err)
			_, err = nodes[leadership.Leader].Propose(ctx, []byte(id))
			require.NoError(t, err)
			_, err = node.ReadIndex(ctx)
			require.NoError(t, err)
		}
	}
	for _, method := range []string{"CallHeartbeat", "CallForward", "HandleHeartbeat", "HandleForward", "BeginAppend"} {
		_, ok := called.Load(method)
		assert.True(t, ok, method)
	}
}

func TestAddressesAreCheckedThroughAWrapper(t *testing.T) {
	transport := wrappedTCP{TCPTransport: raft.NewTCPTransport(nil, 0)}
	defer transport.Close()
	check := func(a, b string) error {
		_, err := raft.NewNode(raft.NewConfig("a", a, map[raft.NodeID]string{"a": a, "b": b}), new(fixture.Counter), transport)
		return err
	}
	for _, address := range []string{"db2", "http://db2:7000", "user@db2:7000", "db2:0", ":7000"} {
		assert.ErrorIs(t, check("db1:7000", address), raft.ErrConfig, address)
	}
	assert.NoError(t, check("db1:7000", "db2:7000"))
	assert.NoError(t, check("service/a", "service/b"), "the wrapper may translate these")
}

// sharedPort is a listener whose Accept does not end with Close.
type sharedPort struct {
	conns  chan net.Conn
	closed chan struct{} // Close waits for it
}

func (l sharedPort) Accept() (net.Conn, error) { return <-l.conns, nil }
func (l sharedPort) Close() error              { <-l.closed; return nil }
func (sharedPort) Addr() net.Addr              { return &net.TCPAddr{Port: 1} }

func startAloneAt(t *testing.T, address string, transport raft.Transport) *raft.Node {
	config := raft.Config{ID: "a", Address: address, Peers: map[raft.NodeID]string{"a": address}, Storage: raft.NewMemoryStorage()}
	node, err := raft.NewNode(config, new(fixture.Counter), transport)
	require.NoError(t, err)
	require.NoError(t, node.Start(t.Context()))
	return node
}

func TestStopEndsWhateverTheListenerDoes(t *testing.T) {
	t.Parallel()
	for _, closeTakes := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l := sharedPort{make(chan net.Conn), make(chan struct{})}
			time.AfterFunc(closeTakes, func() { close(l.closed) })
			node := startAloneAt(t, "a:1", raft.NewTCPTransport(nil, 0, raft.WithListener(l)))
			require.NoError(t, node.Stop(fixture.TimeoutContext(t)))
			require.NoError(t, node.Err())
			client, late := net.Pipe()
			l.conns <- late
			_, err := client.Read(make([]byte, 1))
			require.Equal(t, io.EOF, err)
			<-l.closed
		})
	}
}
