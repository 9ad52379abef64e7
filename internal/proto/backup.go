package raft

import (
	"github.com/raft/raft/internal/wire"
)

// BackupMetadata is the part of a backup that precedes the state.
type BackupMetadata struct {
	EntryID
	Sessions []byte
}

// Marshal encodes it as [index, term, sessions].
func (m BackupMetadata) Marshal() []byte {
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 3), uint64(m.Index)), uint64(m.Term))
	return wire.AppendBytes(b, m.Sessions)
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (m *BackupMetadata) Unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	m.Index, m.Term, m.Sessions = Index(r.Uint()), Term(r.Uint()), r.Bytes()
	if r.Skip(fields - 3); r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > MaxTerm) {
		r.Fail("not the place of an entry")
	}
	return r.Err()
}
