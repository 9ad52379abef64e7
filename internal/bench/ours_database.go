package main

import (
	"context"
	"io"
	"os"

	"github.com/raft/raft"
)

// ourDatabase adapts database to this library's interfaces for a durable, streaming state machine.
type ourDatabase struct {
	raft.Unimplemented
	*database
}

func (d ourDatabase) ApplyTransaction(commands []raft.Command, _ []raft.ApplyResult) error {
	return d.apply(len(commands), func(i int) (uint64, []byte) { return uint64(commands[i].Index), commands[i].Data })
}

func (d ourDatabase) CaptureSnapshot() (raft.SnapshotView, error)      { return d.view(), nil }
func (d ourDatabase) RestoreFrom(_ context.Context, r io.Reader) error { return d.restore(r) }
func (d ourDatabase) AppliedIndex() (raft.Index, error) {
	return raft.Index(d.progressNow().Applied), nil
}

func (d ourDatabase) Sync() (raft.Index, error) {
	applied := raft.Index(d.progressNow().Applied)
	return applied, d.sync()
}

// ourDatabaseHost is a Host with default budgets.
type ourDatabaseHost struct {
	*ourHost
	database  *database
	addresses []string
	replica   *raft.Node // nil on the newcomer
}

func openOurDatabaseHost(o options, d *database) (databaseHost, error) {
	config, transport, err := ourSettings(o)
	if err != nil {
		return nil, err
	}
	if o.CountWrites {
		config.Storage = countingDisk{}
		if err := os.Chdir(o.Dir); err != nil { // a host on a given file system uses a relative path
			return nil, err
		}
	}
	h := &ourDatabaseHost{ourHost: new(ourHost), database: d, addresses: o.Addresses}
	delete(config.Peers, ourID(newcomer))
	return h, h.start(config, transport, func(_ raft.GroupID, isNew bool, _ *raft.Config) (raft.StateMachine, error) {
		if isNew {
			return ourDatabase{database: d}, d.clear()
		}
		return ourDatabase{database: d}, nil
	})
}

func (h *ourDatabaseHost) Create(ctx context.Context, group int) (r replica, err error) {
	if h.replica, err = h.Host.Create(ctx, raft.GroupID(group), h.peers); err != nil {
		return nil, err
	}
	return &ourNode{Node: h.replica, machine: &h.database.sum}, nil
}

// Join does nothing, because the host opens a replica when the leader contacts it.
func (h *ourDatabaseHost) Join() error { return nil }

// Compact leaves the work to the host. TakeSnapshot would leave a snapshot behind, and the move would not pay for writing it.
func (h *ourDatabaseHost) Compact(_ context.Context, index uint64) (bool, error) {
	return h.replica.Status().FirstIndex > raft.Index(index), nil
}

func (h *ourDatabaseHost) Add(ctx context.Context, node int) error {
	return h.replica.AddVoter(ctx, raft.Member{ID: ourID(node), Address: h.addresses[node]})
}
