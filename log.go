package raft

import (
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
)

// The entries of the log, as users see them. The rules of the log are in internal/core/raftlog.

// EntryKind says what a log entry is for. The numbers are part of the protocol and of the disk format.
type EntryKind = proto.EntryKind

// The kinds of entries.
const (
	EntryNoop          EntryKind = proto.EntryNoop          // appended by each new leader (thesis §6.4), for a comparison of states, or for a witness
	EntryCommand       EntryKind = proto.EntryCommand       // for the state machine
	EntryConfiguration EntryKind = proto.EntryConfiguration // the members (ch. 4)

	EntryOpenSession    EntryKind = proto.EntryOpenSession    // opens a client's session (§6.3)
	EntrySessionCommand EntryKind = proto.EntrySessionCommand // a command in a session, which is executed once
	EntryCloseSession   EntryKind = proto.EntryCloseSession

	// EntryWideConfiguration is an EntryConfiguration in which a member's ID has a colon or brackets.
	EntryWideConfiguration EntryKind = proto.EntryWideConfiguration

	// EntryRestorePiece holds a piece of the state that [Node.Restore] has been given.
	EntryRestorePiece EntryKind = proto.EntryRestorePiece

	// EntryWitnessConfiguration is an EntryConfiguration with a witness.
	EntryWitnessConfiguration EntryKind = proto.EntryWitnessConfiguration
)

// LogEntry is one entry of the log.
//
// Its fields are:
//
//	Term  Term      // the term in which a leader appended the entry
//	Index Index     // the position of the entry in the log
//	Kind  EntryKind // what the entry is for
//	Data  []byte    // the command for an EntryCommand; for other kinds, an encoding of this package
//
// Its methods are:
//
//	// Summary returns the content of an entry as a line for people: the members of a configuration, the session,
//	// or the first 48 bytes of a command, quoted. Its words may change between releases.
//	Summary() string
type LogEntry = proto.LogEntry

// EntryID identifies an entry: no two entries of a cluster have the same index and term.
//
// Its fields are:
//
//	Index Index // the position of the entry in the log
//	Term  Term  // the term in which a leader appended the entry
type EntryID = proto.EntryID

// Entries is an immutable sequence of consecutive entries in encoded form. Entries of one term form a
// group:
//
//	[term, first index, [[kind, data], [kind, data], ...]]
//
// An entry is encoded once, by the goroutine that proposes it. The log, the messages and the followers' logs all
// use the same bytes. The zero value holds no entries.
//
// Its methods are:
//
//	// Len returns the number of entries.
//	Len() int
//
//	// First returns the index of the first entry, 0 if there is none.
//	First() Index
//
//	// Size returns how many bytes the entries take in memory. On the wire and on disk they take a few more
//	// for headers.
//	Size() int
//
//	// All yields the entries in order. Their Data aliases the encoded form and must not be changed.
//	All() iter.Seq[LogEntry]
//
//	// AppendBinary appends the encoded form. Equal entries have equal bytes, however they were batched.
//	AppendBinary(dst []byte) ([]byte, error)
type Entries = proto.Entries

// MakeEntries encodes entries. It panics unless their indexes are consecutive, their terms do not fall
// and their kinds are below 128.
func MakeEntries(entries ...LogEntry) Entries { return proto.MakeEntries(entries...) }

// ParseEntries reads what AppendBinary wrote, for entries that start at index first. The result aliases
// raw, which must not change afterwards. Every length is checked. The error matches [ErrInvalidMessage].
func ParseEntries(first Index, raw []byte) (Entries, error) { return proto.ParseEntries(first, raw) }

// InspectLog calls visit for each entry that a data directory still holds, starting at the index first, until
// visit returns false. The last entries may be uncommitted. In a damaged directory InspectLog visits the entries
// before the damage, and then returns the error. Otherwise it behaves like [InspectSurvivor].
//
// The entries that a recovery has set aside for [Node.RetainLog] come first. dataDir may also name their file, even while the node runs.
func InspectLog(dataDir string, first Index, visit func(LogEntry) bool) error {
	return recovery.ReadLog(dataDir, first, visit)
}
