package raft

import (
	"fmt"
)

// EntryKind says what a log entry is for. The numbers are part of the protocol and of the disk format.
type EntryKind uint8

// The kinds of entries.
const (
	EntryNoop          EntryKind = 1 // appended by each new leader (thesis §6.4); with data it is a mark
	EntryCommand       EntryKind = 2 // for the state machine
	EntryConfiguration EntryKind = 3 // the members (ch. 4)

	EntryOpenSession    EntryKind = 4 // of a client (§6.3)
	EntrySessionCommand EntryKind = 5 // for the state machine, once
	EntryCloseSession   EntryKind = 6

	// EntryWideConfiguration is an EntryConfiguration with an ID that has a colon or brackets.
	EntryWideConfiguration EntryKind = 7

	// EntryRestorePiece holds a piece of the state that is to replace the cluster's, see [Restore].
	EntryRestorePiece EntryKind = 8

	// EntryWitnessConfiguration is an EntryConfiguration with a witness. It may have the IDs of an EntryWideConfiguration.
	EntryWitnessConfiguration EntryKind = 9

	lastEntryKind = EntryWitnessConfiguration // a node stops at an entry of a later kind

	// KindOfSessionNames is the kind of no entry. A member that understands it knows [SessionNames].
	KindOfSessionNames EntryKind = 10

	LastKind = KindOfSessionNames // what a member tells its leader
)

// LogEntry is one entry of the log.
// The root package documents its fields.
type LogEntry struct {
	Term  Term
	Index Index
	Kind  EntryKind
	Data  []byte
}

// IsConfiguration reports whether entries of a kind hold a [Configuration].
func IsConfiguration(k EntryKind) bool {
	return k == EntryConfiguration || k == EntryWideConfiguration || k == EntryWitnessConfiguration
}

// CheckKind returns an error for an entry that this version does not understand. Skipping the entry
// would make equal logs lead to different states.
func CheckKind(e LogEntry) error {
	if e.Kind > lastEntryKind {
		return fmt.Errorf("%w: entry %d is of kind %d, and this node understands kinds up to %d: "+
			"a later version of this library wrote it, so run that version here", ErrUnsupported, e.Index, e.Kind, lastEntryKind)
	}
	return nil
}

// EntryID identifies an entry.
// The root package documents its fields.
type EntryID struct {
	Index Index
	Term  Term
}

// Summary returns the content of an entry as a line for people: the members of a configuration, the session,
// or the first 48 bytes of a command, quoted. Its words may change between releases.
func (e LogEntry) Summary() string {
	switch e.Kind {
	case EntryConfiguration, EntryWideConfiguration, EntryWitnessConfiguration:
		if c, err := DecodeConfiguration(e.Index, e.Data); err == nil {
			return c.String()
		}
	case EntryRestorePiece:
		return fmt.Sprintf("%d bytes of a backup's state", len(e.Data))
	case EntryOpenSession:
		return fmt.Sprint("session ", SessionID(EntryID{e.Index, e.Term}))
	case EntrySessionCommand:
		if c := new(SessionCommand); c.Unmarshal(e.Data) == nil {
			return fmt.Sprintf("session %d, sequence %d: %s", c.Session, c.Sequence, quoteStart(c.Command))
		}
	case EntryCloseSession:
		if c := new(SessionClosing); c.Unmarshal(e.Data) == nil {
			return fmt.Sprint("session ", c.Session)
		}
	}
	return quoteStart(e.Data)
}

func quoteStart(data []byte) string {
	const shown = 48
	if len(data) > shown {
		return fmt.Sprintf("%q...", data[:shown])
	}
	return fmt.Sprintf("%q", data)
}
