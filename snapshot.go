package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// TakeSnapshot takes a snapshot of the state at the time of the call or later. It returns the last
// index that the snapshot covers, once the snapshot is durable and the log compacted. If the newest
// snapshot already covers everything that is applied, TakeSnapshot returns the index of that one.
// It works on any member.
//
// An error says why no snapshot could be taken, and does not stop the node. If ctx ends, the
// snapshot is still taken. If the node has stopped, the error matches [ErrStopped].
func (n *Node) TakeSnapshot(ctx context.Context) (Index, error) { return n.engine.TakeSnapshot(ctx) }

// SnapshotStore keeps a node's snapshots: the newest two, each in a file of checksummed chunks, and
// one that is being received. It serves one node at a time, which checks each file before use. Only
// the node uses the contents. A [Storage] only says where they are.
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
//	EntryID                          // the last entry that it covers
//	Configuration ConfigurationEntry // in force at that entry (§5.1)
//	Sessions      []byte             // client sessions at that entry (§6.3); empty if there never were any
type SnapshotMetadata = proto.SnapshotMetadata

// InstallSnapshot carries one chunk of a snapshot (thesis §5.1).
//
// Its fields are:
//
//	Header
//	Term      Term
//	LastIndex Index
//	LastTerm  Term
//	Transfer  uint64
//	Size      uint64
//	Offset    uint64
//	Data      []byte
type InstallSnapshot = proto.InstallSnapshot

// SnapshotResponse answers an InstallSnapshot.
//
// Its fields are:
//
//	Term        Term
//	Next        uint64
//	Match       Index
//	Incarnation uint64
type SnapshotResponse = proto.SnapshotResponse
