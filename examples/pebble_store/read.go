package main

import (
	"context"

	"github.com/raft/raft"
)

// linearizable reads see every earlier write, and wait while there is no leader.
var linearizable = raft.ReadOptions{Level: raft.ReadConfirmed, Retry: true}

// get returns the value of a key from this host's replica.
func (s *server) get(ctx context.Context, group raft.GroupID, key []byte, options raft.ReadOptions) (value []byte, found bool, err error) {
	err = s.read(ctx, group, options, func(m *machine) (err error) {
		value, found, err = lookUp(m.db, dataKey(group, key))
		return err
	})
	return value, found, err
}

// read calls f on a complete state that is as current as options demand. Commands are applied meanwhile. If a restore or a
// stop comes in between, read fails with ErrNotAccepted.
func (s *server) read(ctx context.Context, group raft.GroupID, options raft.ReadOptions, f func(*machine) error) error {
	node, ok := s.host.Node(group)
	if !ok {
		return errNoReplica
	}
	return node.View(ctx, options, func(context.Context) error { return f(s.store.machine(group)) })
}
