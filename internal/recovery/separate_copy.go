package recovery

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// StartSettings is the part of a Config that distinguishes a member from a copy of its directory.
type StartSettings struct {
	ID               proto.NodeID
	Address, Cluster string
	Peers            map[proto.NodeID]string
}

// Separation says what SeparateCopy has done.
type Separation uint8

const (
	KeptCluster       Separation = iota // nothing has changed
	LeftCluster                         // as a copy
	ReturnedToCluster                   // after it had left as a copy
)

// SeparateCopy gives a storage another fingerprint if it is started as a copy, or gives it the former
// one back. See [core.State.Identify]. As in a recovery, the change takes effect with one Save. It returns
// the storage to start the replica with.
func SeparateCopy(ctx context.Context, storage store.Storage, as StartSettings) (store.Storage, Separation, error) {
	state, err := storage.Load()
	if err != nil {
		return nil, KeptCluster, fmt.Errorf("raft: node %s cannot load its storage: %w", as.ID, err)
	}
	unchanged := storage
	if !store.IsOnDisk(storage) { // the replica must recognize a data directory
		unchanged = loadedStorage{storage, state}
	}
	hard, snapshots := state.HardState, store.SnapshotsOf(storage)
	if hard.ID != as.ID || snapshots == nil {
		return unchanged, KeptCluster, nil // it is empty, or the replica says why it cannot start
	}
	c, err := core.New(core.Settings{
		ID: as.ID, Address: as.Address, Cluster: as.Cluster, Begins: proto.ByWaiting,
		Fingerprint: hard.Fingerprint, Incarnation: hard.Incarnation, ElectionTimeout: 1,
	}, state, 0, 0)
	if err != nil {
		return unchanged, KeptCluster, nil // the replica says why it cannot start
	}
	fingerprint, next := c.Identify(as.Peers)
	if fingerprint == hard.Fingerprint {
		return unchanged, KeptCluster, nil
	}
	err = snapshots.CopyNewest(ctx, hard.Fingerprint, fingerprint, state.Compacted.Index)
	if err == nil {
		hard.Fingerprint, hard.Learned = fingerprint, next.Marshal()
		err = storage.Save(proto.SaveBatch{HardState: &hard})
	}
	switch {
	case err != nil:
		return nil, KeptCluster, fmt.Errorf("raft: node %s cannot change its storage to cluster %q: %w", as.ID, as.Cluster, err)
	case next.FormerCluster == (proto.FormerCluster{}):
		return storage, ReturnedToCluster, nil
	default:
		return storage, LeftCluster, nil
	}
}

// loadedStorage spares the start a second Load, which may take long in a user's storage.
type loadedStorage struct {
	store.Storage
	state proto.StorageState
}

func (s loadedStorage) Load() (proto.StorageState, error) { return s.state, nil }
