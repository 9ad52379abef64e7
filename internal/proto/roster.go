package raft

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/wire"
)

// RosterEntry is what a host tells other hosts about its replica of a group.
type RosterEntry struct {
	Group       GroupID
	Fingerprint uint64 // a digest; 0: the replica has not served a cluster since its start
	Founding    uint64
	Failure     Failure
}

// Failure says whether the application has stopped a replica. The numbers are part of the protocol.
type Failure uint8

// The failures.
const (
	NotFailed Failure = 0
	Failed    Failure = 1
	Poisoned  Failure = 2 // so many replicas of its group have failed that no majority was left
)

// Roster is the payload of a ForwardRoster, and of its answer.
type Roster struct {
	Version uint64 // of the sender's entries; never 0
	Known   uint64 // the version of the receiver's entries that the sender has; 0: none

	Entries    []RosterEntry // sorted by group, each once
	HasEntries bool          // false if the receiver is known to have them
}

const rosterEntryBytes = 8 + 8 + 8 + 1

// Marshal encodes it as [version, known, has entries, entries]. An entry has its fields in big endian.
func (r Roster) Marshal() []byte {
	entries := make([]byte, 0, len(r.Entries)*rosterEntryBytes)
	for _, e := range r.Entries {
		for _, n := range [...]uint64{uint64(e.Group), e.Fingerprint, e.Founding} {
			entries = binary.BigEndian.AppendUint64(entries, n)
		}
		entries = append(entries, byte(e.Failure))
	}
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 4), r.Version), r.Known)
	return wire.AppendBytes(wire.AppendBool(b, r.HasEntries), entries)
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (r *Roster) Unmarshal(data []byte) error {
	reader := wire.NewReader(data)
	fields := reader.ArrayLen()
	*r = Roster{Version: reader.Uint(), Known: reader.Uint(), HasEntries: reader.Bool()}
	entries, get := reader.Bytes(), binary.BigEndian
	reader.Skip(fields - 4)
	r.Entries = slices.Grow(r.Entries, len(entries)/rosterEntryBytes)
	for ; len(entries) >= rosterEntryBytes; entries = entries[rosterEntryBytes:] {
		e := RosterEntry{GroupID(get.Uint64(entries)), get.Uint64(entries[8:]), get.Uint64(entries[16:]), Failure(entries[24])}
		if n := len(r.Entries); n > 0 && e.Group <= r.Entries[n-1].Group {
			break
		}
		r.Entries = append(r.Entries, e)
	}
	if fields < 4 || len(entries) > 0 {
		reader.Fail("not a sorted list of groups")
	}
	if reader.Err() != nil {
		return fmt.Errorf("%w: roster: %w", ErrInvalidMessage, reader.Err())
	}
	return nil
}
