package raft_test

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// wired is a cluster in a bubble whose nodes have TCP transports, with a proxy in every connection.
// The address of a node is its id.
type wired struct {
	t      *testing.T
	ids    []raft.NodeID
	nodes  map[raft.NodeID]*raft.Node
	kills  map[raft.NodeID]context.CancelFunc
	logs   *observer.ObservedLogs
	pipes  *testenv.PipeNetwork
	relays sync.WaitGroup

	mu    sync.Mutex // guards what follows
	wires []*wire
	fate  func(*wire) error // of new connections; nil: they work
}

// wire is a connection through a proxy.
type wire struct {
	from, to  raft.NodeID
	near, far net.Conn // the proxy's ends
	silent    atomic.Bool
}

// What can happen to a connection. The error is that of an attempt to make it.

func (w *wire) reset() error     { w.near.Close(); w.far.Close(); return nil }
func (w *wire) refuse() error    { _ = w.reset(); return syscall.ECONNREFUSED }
func (w *wire) freeze() error    { w.silent.Store(true); return nil }
func (w *wire) unplug() error    { w.silent.Store(true); return syscall.EHOSTUNREACH }
func (w *wire) reject() error    { w.silent.Store(true); return syscall.ECONNREFUSED }
func (w *wire) closeNear() error { w.silent.Store(true); w.near.Close(); return nil }
func (w *wire) closeFar() error  { w.silent.Store(true); w.far.Close(); return nil }

// relay passes on bytes and the end of the connection, unless the wire is silent.
func (w *wire) relay(to, from net.Conn) {
	buffer := make([]byte, 1024)
	for {
		n, err := from.Read(buffer)
		switch silent := w.silent.Load(); {
		case err != nil && !silent:
			to.Close()
			return
		case err != nil:
			return
		case !silent:
			_, _ = to.Write(buffer[:n]) // the other relay notices a failure
		}
	}
}

func startWired(t *testing.T, members int, leases bool) *wired {
	return startWiredWith(t, members, leases, func(raft.NodeID) raft.StateMachine { return statelessMachine{} })
}

func startWiredWith(t *testing.T, members int, leases bool, machine func(raft.NodeID) raft.StateMachine) *wired {
	core, logs := observer.New(zap.InfoLevel)
	c := &wired{
		t: t, ids: []raft.NodeID{"a", "b", "c", "d", "e"}[:members], logs: logs, pipes: testenv.NewPipeNetwork(),
		nodes: map[raft.NodeID]*raft.Node{}, kills: map[raft.NodeID]context.CancelFunc{},
	}
	peers := map[raft.NodeID]string{}
	for _, id := range c.ids {
		peers[id] = string(id)
	}
	t.Cleanup(c.relays.Wait)
	for _, id := range c.ids {
		config := raft.Config{
			ID: id, Address: peers[id], Peers: peers, Storage: raft.NewMemoryStorage(), Logger: zap.New(core),
			ElectionTimeout: electionTimeout, LeaseReads: leases, ForwardProposals: true,
		}
		dial := func(ctx context.Context, to string) (net.Conn, error) { return c.dial(ctx, id, raft.NodeID(to)) }
		transport := raft.NewTCPTransport(peers, electionTimeout/4, raft.WithListener(c.pipes.Listen(peers[id])), raft.WithDialer(dial))
		node, err := raft.NewNode(config, machine(id), transport)
		require.NoError(t, err)
		ctx, kill := context.WithCancel(context.Background())
		c.nodes[id], c.kills[id] = node, kill
		go func() { _ = node.Run(ctx) }()
		t.Cleanup(func() { c.kill(id) })
	}
	return c
}

func (c *wired) dial(ctx context.Context, from, to raft.NodeID) (net.Conn, error) {
	far, err := c.pipes.Dialer(string(from))(ctx, string(to))
	if err != nil {
		return nil, err
	}
	own, near := testenv.Pipe(string(from), string(to))
	w := &wire{from: from, to: to, near: near, far: far}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.fate != nil {
		if err := c.fate(w); err != nil {
			_ = w.reset()
			return nil, err
		}
	}
	c.wires = append(c.wires, w)
	c.relays.Go(func() { w.relay(far, near) })
	c.relays.Go(func() { w.relay(near, far) })
	return own, nil
}

// disturb lets something happen to the chosen connections, and to new ones until its next call.
func (c *wired) disturb(happen func(*wire) error, chosen func(*wire) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fate = func(w *wire) error {
		if !chosen(w) {
			return nil
		}
		return happen(w)
	}
	for _, w := range c.wires {
		_ = c.fate(w)
	}
}

// mend lets new connections work.
func (c *wired) mend() { c.disturb(nil, func(*wire) bool { return false }) }

func touching(id raft.NodeID) func(*wire) bool {
	return func(w *wire) bool { return w.from == id || w.to == id }
}

// kill ends a node without a handover.
func (c *wired) kill(id raft.NodeID) {
	c.kills[id]()
	<-c.nodes[id].Done()
	require.NoError(c.t, c.nodes[id].Err())
}

// leader waits until another node than except leads and has committed a command.
func (c *wired) leader(except raft.NodeID) raft.NodeID {
	for ctx := within(c.t); ; time.Sleep(5 * time.Millisecond) {
		require.NoError(c.t, ctx.Err(), "no node leads")
		i := slices.IndexFunc(c.ids, func(id raft.NodeID) bool { return id != except && c.nodes[id].Status().Role == raft.Leader })
		if i < 0 {
			continue
		}
		if _, err := c.nodes[c.ids[i]].Propose(ctx, nil); err == nil {
			synctest.Wait()
			return c.ids[i]
		}
	}
}

// count returns how often the nodes have logged a line.
func (c *wired) count(message string) int {
	synctest.Wait()
	return c.logs.FilterMessage(message).Len()
}

// lastInTurn returns the follower, in a cluster of three, that campaigns last when the leader ends.
func (c *wired) lastInTurn(leader raft.NodeID) raft.NodeID {
	if leader == c.ids[2] {
		return c.ids[1]
	}
	return c.ids[2]
}
