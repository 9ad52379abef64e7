package main

import (
	"context"
	"errors"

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

// read calls f once, on a complete state that is as current as options demand. Commands are applied meanwhile.
func (s *server) read(ctx context.Context, group raft.GroupID, options raft.ReadOptions, f func(*machine) error) error {
	for {
		node, hasNode := s.host.Node(group)
		m, hasMachine := s.store.machine(group)
		if !hasNode || !hasMachine {
			return errNoReplica
		}
		since := m.gate.current()
		if _, err := node.Read(ctx, options); err != nil {
			return err
		}
		if err := m.gate.pass(since, func() error { return f(m) }); !errors.Is(err, errReplaced) {
			return err
		}
	}
}
