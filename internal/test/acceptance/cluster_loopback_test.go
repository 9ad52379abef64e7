package raft_test

import (
	"context"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// loopback is the nodes a, b and c in real time, with TCP sockets and data directories. Unlike a
// cluster, it lets clients look up nodes while the test restarts them.
type loopback[M raft.StateMachine] struct {
	t       testing.TB
	dir     string
	ids     []raft.NodeID
	peers   map[raft.NodeID]string
	timeout time.Duration        // of the transports
	prepare func(*raft.Config) M // configures a node and returns its new state machine
	members sync.Map             // the latest loopbackMember of each id
}

type loopbackMember[M any] struct {
	*raft.Node
	machine M
	ended   <-chan struct{} // closed once its address and its directory are free
}

func startLoopback[M raft.StateMachine](t testing.TB, timeout time.Duration, prepare func(*raft.Config) M) *loopback[M] {
	ids := []raft.NodeID{"a", "b", "c"}
	c := &loopback[M]{t: t, dir: t.TempDir(), ids: ids, peers: freeAddresses(t, ids...), timeout: timeout, prepare: prepare}
	for _, id := range ids {
		c.start(id)
		t.Cleanup(func() { <-c.member(id).ended })
	}
	return c
}

// start starts a node on its data directory, with a new state machine.
func (c *loopback[M]) start(id raft.NodeID) {
	awaitEmptyHosts(c.t)
	listener, err := net.Listen("tcp", c.peers[id])
	require.NoError(c.t, err)
	config := raft.NewConfig(id, c.peers[id], c.peers)
	config.DataDir = filepath.Join(c.dir, string(id))
	machine := c.prepare(&config)
	p := startProcess(c.t, config, machine, raft.NewTCPTransport(c.peers, c.timeout, raft.WithListener(listener)))
	context.AfterFunc(c.t.Context(), p.kill) // it ends with the test, without waiting for a handover
	c.members.Store(id, loopbackMember[M]{p.node, machine, p.ended})
}

func (c *loopback[M]) member(id raft.NodeID) loopbackMember[M] {
	m, _ := c.members.Load(id)
	return m.(loopbackMember[M])
}

func (c *loopback[M]) node(id raft.NodeID) *raft.Node    { return c.member(id).Node }
func (c *loopback[M]) status(id raft.NodeID) raft.Status { return c.member(id).Status() }
