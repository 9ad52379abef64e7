package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// TakeSnapshot makes sure that a snapshot covers everything that this member has applied. It returns the snapshot's
// last index, once that is durable and the log compacted. It waits while a [DurableStateMachine] is streamed to a
// follower. Its failure does not stop the node. If ctx ends, the snapshot is still taken.
//
// In a data directory it also erases the compacted commands from the log's files, and removes the snapshots from before them.
// Config.TrailingEntries, and what a follower or a reader of the feed still needs, are not compacted. Backups, the files
// that a repair or a recovery has set aside, and the free blocks of the disk keep what they have. The erasure may need space for one file of the
// log. Without that the error matches [ErrDiskFull], and a later call completes it.
func (n *Node) TakeSnapshot(ctx context.Context) (Index, error) { return n.replica.TakeSnapshot(ctx) }

// SnapshotStore is where a [Storage] has the node keep its two newest snapshots, and one that is being received. It
// serves one node at a time, and only the node reads and writes it.
type SnapshotStore = store.SnapshotStore

// NewSnapshotStore returns a store in a directory, which must not be used for anything else. The
// node creates it if needed.
func NewSnapshotStore(dir string) *SnapshotStore { return store.NewSnapshotStore(dir) }

// NewMemorySnapshotStore returns a store in memory, for tests.
func NewMemorySnapshotStore() *SnapshotStore { return store.NewMemorySnapshotStore() }

// SnapshotMetadata describes what a snapshot covers.
//
// Its fields are:
//
//	EntryID
//	Configuration ConfigurationEntry
//	Sessions      []byte
type SnapshotMetadata = proto.SnapshotMetadata

// InstallSnapshot is a message for transports. It carries one chunk of a snapshot (thesis §5.1).
type InstallSnapshot = proto.InstallSnapshot

// SnapshotResponse is a message for transports. It answers an [InstallSnapshot].
type SnapshotResponse = proto.SnapshotResponse
