package store

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// Storage mirrors the type of that name in package raft, which documents it.
type Storage interface {
	Load() (proto.StorageState, error)
	Save(batch proto.SaveBatch) error
	Entries(first, last proto.Index, maxBytes int) (proto.Entries, error)
	Snapshots() *SnapshotStore
}

// LogFiles is what the log in a data directory offers beyond [Storage].
type LogFiles interface {
	Shortage() error // the system's error while a write waits for a file descriptor
	CancelWaits()    // ends that wait
	Segments() int
	Scrub(vfs.Pace) error
}

// FilesOf returns the files of a storage's log. Only a data directory has any.
func FilesOf(storage Storage) LogFiles {
	if disk, ok := storage.(onDisk); ok {
		return disk.files()
	}
	return noFiles{}
}

// onDisk is a storage in a data directory: its own, or that of a host.
type onDisk interface {
	files() LogFiles
	measureLog(release bool) wal.Room
	shrinkLog()
	eraseLog(context.Context) error
}

// IsOnDisk reports whether a storage is in a data directory. A wrapper around it is not.
func IsOnDisk(storage Storage) bool {
	_, ok := storage.(onDisk)
	return ok
}

type noFiles struct{}

func (noFiles) Shortage() error { return nil }

func (noFiles) CancelWaits() {}

func (noFiles) Segments() int { return 0 }

func (noFiles) Scrub(vfs.Pace) error { return nil }
