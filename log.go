package raft

import (
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

// The entries of the log, as users see them. The rules of the log are in internal/core/raftlog.

// EntryKind says what a log entry is for. The numbers never change.
type EntryKind = proto.EntryKind

// The kinds of entries.
const (
	EntryNoop                 EntryKind = proto.EntryNoop          // for the library itself
	EntryCommand              EntryKind = proto.EntryCommand       // for the state machine
	EntryConfiguration        EntryKind = proto.EntryConfiguration // the members
	EntryOpenSession          EntryKind = proto.EntryOpenSession
	EntrySessionCommand       EntryKind = proto.EntrySessionCommand // a command in a session
	EntryCloseSession         EntryKind = proto.EntryCloseSession
	EntryWideConfiguration    EntryKind = proto.EntryWideConfiguration    // the members, if an ID has a colon or brackets
	EntryRestorePiece         EntryKind = proto.EntryRestorePiece         // a piece of the state for Node.Restore
	EntryWitnessConfiguration EntryKind = proto.EntryWitnessConfiguration // the members, with a witness
)

// LogEntry is one entry of the log.
//
// Its fields are:
//
//	Term  Term
//	Index Index
//	Kind  EntryKind
//	Data  []byte // the command of an EntryCommand; otherwise an encoding of this package
//
// Its methods are:
//
//	Summary() string // the content as one line for people
type LogEntry = proto.LogEntry

// EntryID identifies an entry: no two entries of a cluster have the same index and term.
//
// Its fields are:
//
//	Index Index
//	Term  Term
type EntryID = proto.EntryID

// Entries is an immutable sequence of consecutive entries in encoded form, for storages. The zero value holds none.
//
// Its methods are:
//
//	Len() int
//	First() Index            // 0 if there is no entry
//	Size() int               // bytes in memory
//	All() iter.Seq[LogEntry] // their Data must not be changed
//	AppendBinary(dst []byte) ([]byte, error)
type Entries = proto.Entries

// MakeEntries encodes entries. It panics unless their indexes are consecutive, their terms do not fall
// and their kinds are below 128.
func MakeEntries(entries ...LogEntry) Entries { return proto.MakeEntries(entries...) }

// ParseEntries reads what Entries.AppendBinary wrote, for entries that start at index first. raw must not change
// afterwards. The error matches [ErrInvalidMessage].
func ParseEntries(first Index, raw []byte) (Entries, error) { return proto.ParseEntries(first, raw) }

// InspectLog calls visit for each entry in the directory of a stopped node, from the index first on, until visit
// returns false. The last entries may be uncommitted. If there is damage, it visits the entries before it and returns
// the error. Paths and errors are those of [InspectSurvivor].
//
// Entries that a recovery has set aside for [Node.RetainLog] come first. dataDir may also name their file, even while
// the node runs.
func InspectLog(dataDir string, first Index, visit func(LogEntry) bool) error {
	return recovery.ReadLog(dataDir, first, visit)
}
