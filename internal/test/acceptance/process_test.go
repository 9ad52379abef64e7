package raft_test

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// process is one run of a node: a plain one, or with -hosted one with its own host.
type process struct {
	node  *raft.Node    // nil if its host has not started
	kill  func()        // makes it end without a handover, and does not wait
	ended chan struct{} // closed when Run has returned, or the host has stopped
	err   error         // why, once ended
}

// startProcess runs a node in the background.
func startProcess(t testing.TB, config raft.Config, machine raft.StateMachine, transport raft.Transport) *process {
	if isHosted() {
		p := startHosted(t, config, machine, transport)
		if p.node == nil {
			<-p.ended
			require.NoError(t, p.err, "the start of the host")
		}
		return p
	}
	p := newProcess(t, config, machine, transport)
	p.run()
	return p
}

// newProcess makes a plain node that does not run yet.
func newProcess(t testing.TB, config raft.Config, machine raft.StateMachine, transport raft.Transport) *process {
	require.False(t, isHosted(), "a host has no node that does not run yet: the test must call plainOnly")
	node, err := raft.NewNode(config, machine, transport)
	require.NoError(t, err)
	return &process{node: node}
}

func (p *process) run() {
	ctx, cancel := context.WithCancel(context.Background())
	p.kill, p.ended = cancel, make(chan struct{})
	go func(node *raft.Node) {
		defer close(p.ended)
		p.err = node.Run(ctx)
	}(p.node)
}
