package store

import (
	"sync"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
)

// Guarded returns a storage that turns the panics of an application's storage into errors.
func Guarded(storage Storage) Storage {
	guarded := guardedStorage{storage, sync.OnceValue(func() (snapshots *SnapshotStore) {
		if err := guard.Do("Storage.Snapshots", func() { snapshots = storage.Snapshots() }); err != nil {
			return &SnapshotStore{Snapshots{unresolved: err}}
		}
		return snapshots
	})}
	if disk, ok := storage.(onDisk); ok {
		return struct {
			guardedStorage
			onDisk
		}{guarded, disk}
	}
	return guarded
}

type guardedStorage struct {
	storage   Storage
	snapshots func() *SnapshotStore
}

func (s guardedStorage) Load() (proto.StorageState, error) {
	return guard.Get("Storage.Load", s.storage.Load)
}

func (s guardedStorage) Save(batch proto.SaveBatch) error {
	return guard.Call("Storage.Save", func() error { return s.storage.Save(batch) })
}

func (s guardedStorage) Entries(first, last proto.Index, maxBytes int) (proto.Entries, error) {
	return guard.Get("Storage.Entries", func() (proto.Entries, error) { return s.storage.Entries(first, last, maxBytes) })
}

func (s guardedStorage) Snapshots() *SnapshotStore { return s.snapshots() }
