package raft

import "github.com/raft/raft/internal/wire"

// backupMetadata is what a backup has beside the state.
type backupMetadata struct {
	EntryID
	sessions []byte
}

// marshal encodes it as [index, term, sessions].
func (m backupMetadata) marshal() []byte {
	b := wire.AppendUint(wire.AppendUint(wire.AppendArrayLen(nil, 3), uint64(m.Index)), uint64(m.Term))
	return wire.AppendBytes(b, m.sessions)
}

// unmarshal reads what marshal wrote, and ignores further fields.
func (m *backupMetadata) unmarshal(data []byte) error {
	r := wire.NewReader(data)
	fields := r.ArrayLen()
	m.Index, m.Term, m.sessions = Index(r.Uint()), Term(r.Uint()), r.Bytes()
	if r.Skip(fields - 3); r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > maxTerm) {
		r.Fail("not the place of an entry")
	}
	return r.Err()
}
