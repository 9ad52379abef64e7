package raft

import "github.com/raft/raft/internal/vfs"

// Storage keeps what a node must not forget: term, vote and log. A Storage serves one node at a
// time. An error of any method, except [ErrCompacted], stops the node with that error. The node
// never repeats a call that failed.
//
// The node calls Load first. After that it calls Save from one goroutine and Entries from several
// others, also while Save runs. Arguments and results are immutable: neither side changes them
// later.
//
// [CheckStorage] checks an implementation.
type Storage interface {
	// Load returns what was saved, or the zero value if nothing was.
	Load() (StorageState, error)

	// Save makes a batch durable before it returns, all of it or nothing.
	Save(batch SaveBatch) error

	// Entries returns entries from first up to last, in order. It returns at least one, and at most
	// as many as fit into maxBytes, counted like [Entries.Size]. The error matches [ErrCompacted]
	// if first was compacted. An empty range, or one that exceeds what was saved, is also an error.
	Entries(first, last Index, maxBytes int) (Entries, error)

	// Snapshots returns the store in which the node keeps snapshots. It is always the same one,
	// made by [NewSnapshotStore] or [NewMemorySnapshotStore].
	Snapshots() *SnapshotStore
}

// logFiles is what the log in a data directory offers beyond [Storage].
type logFiles interface {
	Shortage() error // the system's error while a write waits for a file descriptor
	Hurry()          // ends that wait
	Segments() int
	Scrub(vfs.Pace) error
}

// filesOf returns the files of a storage's log. Only a data directory has any.
func filesOf(storage Storage) logFiles {
	if disk, ok := storage.(*diskStorage); ok {
		return disk.log
	}
	return noFiles{}
}

type noFiles struct{}

func (noFiles) Shortage() error { return nil }

func (noFiles) Hurry() {}

func (noFiles) Segments() int { return 0 }

func (noFiles) Scrub(vfs.Pace) error { return nil }
