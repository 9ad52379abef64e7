package raft

import (
	"context"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// TakeSnapshot takes a snapshot of the state at the time of the call or later. It returns the last index that the
// snapshot covers, once the snapshot is durable and the log compacted. If the newest snapshot already covers
// everything that is applied, TakeSnapshot returns the index of that snapshot. It works on any member.
// A leader that is streaming a [DurableStateMachine] to a follower first completes that transfer.
//
// An error says why no snapshot could be taken, and does not stop the node. If ctx ends, the
// snapshot is still taken. If the node has stopped, the error matches [ErrStopped].
func (n *Node) TakeSnapshot(ctx context.Context) (Index, error) { return n.replica.TakeSnapshot(ctx) }

// SnapshotStore keeps the two newest snapshots of a node, and one that is being received. Each is a file of
// checksummed chunks. A store serves one node at a time, and the node checks each file before use. Only the node
// reads and writes the snapshots. A [Storage] only says where they are kept.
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
//	EntryID                          // the last entry that the snapshot covers
//	Configuration ConfigurationEntry // the configuration in force at that entry (§5.1)
//	Sessions      []byte             // the client sessions at that entry (§6.3); empty if there never were any
type SnapshotMetadata = proto.SnapshotMetadata

// InstallSnapshot carries one chunk of a snapshot (thesis §5.1).
//
// Its fields are:
//
//	Header           // the cluster, the leader and the receiver
//	Term      Term   // the leader's term
//	LastIndex Index  // the index of the last entry that the snapshot covers
//	LastTerm  Term   // the term of that entry
//	Transfer  uint64 // identifies the transfer that the chunk belongs to
//	Size      uint64 // the size of the whole snapshot, in bytes; 0 while the leader does not know it
//	Offset    uint64 // the position of Data in the snapshot, in bytes
//	Data      []byte // the chunk
type InstallSnapshot = proto.InstallSnapshot

// SnapshotResponse answers an InstallSnapshot.
//
// Its fields are:
//
//	Term Term   // the responder's current term
//	Next uint64 // the offset of the chunk that the responder wants next
//
//	// Match is an index up to which the responder's log is committed and durable, or 0. It reaches the request's
//	// LastIndex once the responder has installed the snapshot, or has everything that the snapshot covers.
//	Match Index
//
//	// Incarnation is the responder's incarnation.
//	Incarnation uint64
type SnapshotResponse = proto.SnapshotResponse
