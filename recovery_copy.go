package raft

import (
	"context"
	"fmt"
)

// startedAs is the part of a Config by which a member is told from a copy of its directory.
type startedAs struct {
	id               NodeID
	address, cluster string
	peers            map[NodeID]string
}

// separation is what separateCopy has done.
type separation uint8

const (
	keptCluster       separation = iota
	leftCluster                  // as a copy
	returnedToCluster            // after it had left as a copy
)

// separateCopy gives a storage another fingerprint if it is started as a copy, or gives it the former
// one back. See [core.identify]. As in a recovery, the change takes effect with one Save. It returns
// the storage to start the replica with.
func separateCopy(ctx context.Context, storage Storage, as startedAs) (Storage, separation, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, keptCluster, fmt.Errorf("raft: node %s cannot load its storage: %w", as.id, err)
	}
	unchanged := storage
	if _, isDisk := storage.(*diskStorage); !isDisk { // the replica must recognize a data directory
		unchanged = loadedStorage{storage, state}
	}
	hard, snapshots := state.HardState, storage.Snapshots()
	c, err := newCore(coreSettings{
		id: as.id, address: as.address, cluster: as.cluster, join: true,
		fingerprint: hard.Fingerprint, incarnation: hard.Incarnation, electionTimeout: 1,
	}, state, 0, 0)
	if isUsable := err == nil && hard.ID == as.id && snapshots != nil; !isUsable {
		return unchanged, keptCluster, nil // it is empty, or the replica says why it cannot start
	}
	fingerprint, next := c.identify(as.peers)
	if fingerprint == hard.Fingerprint {
		return unchanged, keptCluster, nil
	}
	err = snapshots.copyNewest(ctx, hard.Fingerprint, fingerprint, state.Compacted.Index)
	if err == nil {
		hard.Fingerprint, hard.Learned = fingerprint, next.marshal()
		err = storage.Save(SaveBatch{HardState: &hard})
	}
	switch {
	case err != nil:
		return nil, keptCluster, fmt.Errorf("raft: node %s cannot change its storage to cluster %q: %w", as.id, as.cluster, err)
	case next.parting == (parting{}):
		return storage, returnedToCluster, nil
	default:
		return storage, leftCluster, nil
	}
}

// loadedStorage spares the start a second Load, which may take long in a user's storage.
type loadedStorage struct {
	Storage
	state StorageState
}

func (s loadedStorage) Load() (StorageState, error) { return s.state, nil }
