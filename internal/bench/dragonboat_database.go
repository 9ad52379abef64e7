package main

import (
	"context"
	"errors"
	"io"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/statemachine"
)

// dragonboatDatabase adapts database to dragonboat's interface for a state machine on disk, whose snapshots it streams.
type dragonboatDatabase struct{ *database }

func (d dragonboatDatabase) Update(entries []statemachine.Entry) ([]statemachine.Entry, error) {
	return entries, d.apply(len(entries), func(i int) (uint64, []byte) { return entries[i].Index, entries[i].Cmd })
}

func (d dragonboatDatabase) Open(<-chan struct{}) (uint64, error) {
	return d.progressNow().Applied, nil
}
func (d dragonboatDatabase) Lookup(any) (any, error)       { return d.sum.state(), nil }
func (d dragonboatDatabase) Sync() error                   { return d.sync() }
func (d dragonboatDatabase) PrepareSnapshot() (any, error) { return d.view(), nil }
func (d dragonboatDatabase) Close() error                  { return d.close() }

func (d dragonboatDatabase) SaveSnapshot(prepared any, w io.Writer, _ <-chan struct{}) error {
	view := prepared.(databaseView)
	return errors.Join(view.WriteTo(context.Background(), w), view.Close())
}

func (d dragonboatDatabase) RecoverFromSnapshot(r io.Reader, _ <-chan struct{}) error {
	return d.restore(r)
}

// dragonboatDatabaseHost compacts its log only on request. Otherwise it would drop the entries that a newcomer needs
// after a long restore, and would send one snapshot after another. So its log has no bound during a move.
type dragonboatDatabaseHost struct {
	dragonboatHost
	database *database
}

func openDragonboatDatabaseHost(o options, d *database) (databaseHost, error) {
	h, err := openDragonboatHost(o)
	if err != nil {
		return nil, err
	}
	return dragonboatDatabaseHost{h.(dragonboatHost), d}, nil
}

func (h dragonboatDatabaseHost) machine(uint64, uint64) statemachine.IOnDiskStateMachine {
	return dragonboatDatabase{h.database}
}

func (h dragonboatDatabaseHost) Create(_ context.Context, group int) (replica, error) {
	founders := dragonboatMembers(h.options.Addresses[:newcomer])
	if err := h.StartOnDiskReplica(founders, false, h.machine, h.replicaConfig(group)); err != nil {
		return nil, err
	}
	return h.node(group, &h.database.sum), nil
}

func (h dragonboatDatabaseHost) Join() error {
	config := h.replicaConfig(movingGroup)
	config.IsNonVoting = true
	return h.StartOnDiskReplica(nil, true, h.machine, config)
}

func (h dragonboatDatabaseHost) Compact(ctx context.Context, index uint64) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, dragonboatLimit)
	defer cancel()
	_, err := h.SyncRequestSnapshot(ctx, movingGroup, dragonboat.SnapshotOption{OverrideCompactionOverhead: true, CompactionIndex: index})
	return err == nil, err
}

// Add adds a member that does not vote, as this library does until the member has caught up.
func (h dragonboatDatabaseHost) Add(ctx context.Context, node int) error {
	ctx, cancel := context.WithTimeout(ctx, dragonboatLimit)
	defer cancel()
	return h.SyncRequestAddNonVoting(ctx, movingGroup, dragonboatReplica(node), h.options.Addresses[node], 0)
}
