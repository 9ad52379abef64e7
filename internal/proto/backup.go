package raft

import (
	"slices"

	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/wire"
)

// BackupMetadata is the part of a backup that precedes the state.
type BackupMetadata struct {
	EntryID
	Sessions []byte
}

// Marshal encodes it as [index, term, sessions], followed by the details of refusals if there are any.
func (m BackupMetadata) Marshal() []byte {
	table, details := session.Split(m.Sessions)
	b := wire.AppendArrayLen(nil, 3+min(1, len(details)))
	b = wire.AppendBytes(wire.AppendUint(wire.AppendUint(b, uint64(m.Index)), uint64(m.Term)), table)
	if len(details) > 0 {
		b = wire.AppendBytes(b, details)
	}
	return b
}

// Unmarshal reads what Marshal wrote, and ignores further fields.
func (m *BackupMetadata) Unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	m.Index, m.Term, m.Sessions = Index(r.Uint()), Term(r.Uint()), r.Bytes()
	if fields > 3 {
		m.Sessions, fields = slices.Concat(m.Sessions, r.Bytes()), fields-1
	}
	r.Skip(fields - 3)
	if r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > MaxTerm) {
		r.Fail("not the position of an entry")
	}
	return r.Err()
}
