package raft

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"
)

// separateCopy gives the storage another fingerprint if it is started as a copy, or gives it the former
// one back. See [core.identify]. As in a recovery, the change takes effect with one Save. It returns
// the storage to start the replica with.
func (n *Node) separateCopy(ctx context.Context) (Storage, error) {
	state, err := n.storage.Load()
	if err != nil {
		return nil, fmt.Errorf("raft: node %s cannot load its storage: %w", n.config.ID, err)
	}
	unchanged := n.storage
	if _, isDisk := n.storage.(*diskStorage); !isDisk { // the replica must recognize a data directory
		unchanged = loadedStorage{n.storage, state}
	}
	hard, snapshots := state.HardState, n.storage.Snapshots()
	c, err := newCore(coreSettings{
		id: n.config.ID, address: n.config.Address, cluster: n.config.Cluster, join: true,
		fingerprint: hard.Fingerprint, incarnation: hard.Incarnation, electionTimeout: 1,
	}, state, 0, 0)
	if isUsable := err == nil && hard.ID == n.config.ID && snapshots != nil; !isUsable {
		return unchanged, nil // it is empty, or the replica says why it cannot start
	}
	fingerprint, next := c.identify(n.config.Peers)
	if fingerprint == hard.Fingerprint {
		return unchanged, nil
	}
	err = snapshots.copyNewest(ctx, hard.Fingerprint, fingerprint, state.Compacted.Index)
	if err == nil {
		hard.Fingerprint, hard.Learned = fingerprint, next.marshal()
		err = n.storage.Save(SaveBatch{HardState: &hard})
	}
	if err != nil {
		return nil, fmt.Errorf("raft: node %s cannot change its storage to cluster %q: %w", n.config.ID, n.config.Cluster, err)
	}
	if next.parting == (parting{}) {
		n.log.Info("return to cluster", zap.String("because", "it has its former name or address, and has done nothing as a copy"))
	} else {
		n.log.Warn("leave cluster as a copy", zap.String("because", fmt.Sprintf("it has another Cluster name, %q, and another address, %s: a member changes one of them at a time", n.config.Cluster, n.config.Address)))
	}
	return n.storage, nil
}

// loadedStorage spares the start a second Load, which may take long in a user's storage.
type loadedStorage struct {
	Storage
	state StorageState
}

func (s loadedStorage) Load() (StorageState, error) { return s.state, nil }

// copyNewest prepares the newest undamaged snapshot, if there is one, for a store with another fingerprint.
func (s *SnapshotStore) copyNewest(ctx context.Context, from, to [16]byte, compacted Index) error {
	if err := s.open(from); err != nil {
		return err
	}
	newest, _, err := s.newest(ctx, compacted)
	switch {
	case errors.Is(err, ErrCorrupt):
		return nil // a copy must not ask the original for a repair
	case err != nil || newest == nil:
		return err
	default:
		return diskError(s.files.CopyFor(to, newest.file()))
	}
}
