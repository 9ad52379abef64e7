package members_test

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
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// wired is a cluster in a bubble whose nodes have TCP transports, with a proxy in every connection.
// The address of a node is its id.
type wired struct {
	*fixture.Cluster
	logs   *observer.ObservedLogs
	pipes  *testenv.PipeNetwork
	relays sync.WaitGroup

	mu    sync.Mutex // guards what follows
	wires []*wire
	fault func(*wire) error // of new connections; nil: they work
}

// wire is a connection through a proxy.
type wire struct {
	from, to  raft.NodeID
	near, far net.Conn // the proxy's ends
	silent    atomic.Bool
}

// The faults of a connection. Each returns the error that dialing it gives.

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

// startWired starts a wired cluster that forwards proposals. It uses the options machine and configure.
func startWired(t *testing.T, members int, options fixture.Options) *wired {
	core, logs := observer.New(zap.InfoLevel)
	c := &wired{logs: logs, pipes: testenv.NewPipeNetwork()}
	options.Each = func(id raft.NodeID, config *raft.Config) {
		for peer := range config.Peers {
			config.Peers[peer] = string(peer)
		}
		config.Address, config.HeartbeatInterval, config.Logger, config.ForwardProposals = string(id), 0, zap.New(core), true
	}
	options.Connect = func(config raft.Config) raft.Transport {
		dial := func(ctx context.Context, to string) (net.Conn, error) { return c.dial(ctx, config.ID, raft.NodeID(to)) }
		return raft.NewTCPTransport(config.Peers, electionTimeout/4, raft.WithListener(c.pipes.Listen(config.Address)), raft.WithDialer(dial))
	}
	t.Cleanup(c.relays.Wait)
	c.Cluster = fixture.NewCluster(t, members, options)
	t.Cleanup(func() { c.Kill(c.Running()...) })
	c.Start(c.IDs...)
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
	if c.fault != nil {
		if err := c.fault(w); err != nil {
			_ = w.reset()
			return nil, err
		}
	}
	c.wires = append(c.wires, w)
	c.relays.Go(func() { w.relay(far, near) })
	c.relays.Go(func() { w.relay(near, far) })
	return own, nil
}

// disturb applies a fault to the chosen connections, and to new ones until its next call.
func (c *wired) disturb(happen func(*wire) error, chosen func(*wire) bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.fault = func(w *wire) error {
		if !chosen(w) {
			return nil
		}
		return happen(w)
	}
	for _, w := range c.wires {
		_ = c.fault(w)
	}
}

// clearFaults lets new connections work.
func (c *wired) clearFaults() { c.disturb(nil, func(*wire) bool { return false }) }

func touching(id raft.NodeID) func(*wire) bool {
	return func(w *wire) bool { return w.from == id || w.to == id }
}

// leaderExcept waits until a node other than except leads and has committed a command.
func (c *wired) leaderExcept(except raft.NodeID) raft.NodeID {
	for ctx := fixture.TimeoutContext(c.T); ; time.Sleep(5 * time.Millisecond) {
		require.NoError(c.T, ctx.Err(), "no node leads")
		i := slices.IndexFunc(c.IDs, func(id raft.NodeID) bool { return id != except && c.IsRunning(id) && c.IsLeader(id) })
		if i < 0 {
			continue
		}
		if _, err := c.Node(c.IDs[i]).Propose(ctx, nil); err == nil {
			synctest.Wait()
			return c.IDs[i]
		}
	}
}

// count returns how often the nodes have logged a line.
func (c *wired) count(message string) int {
	synctest.Wait()
	return c.logs.FilterMessage(message).Len()
}

// lastCandidate returns the follower, in a cluster of three, that campaigns last when the leader ends.
func (c *wired) lastCandidate(leader raft.NodeID) raft.NodeID {
	if leader == c.IDs[2] {
		return c.IDs[1]
	}
	return c.IDs[2]
}
