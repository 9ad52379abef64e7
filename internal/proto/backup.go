package raft

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/wire"
)

// BackupMetadata is the part of a backup that precedes the state.
type BackupMetadata struct {
	EntryID
	Sessions []byte
	Origin   BackupOrigin
}

// BackupOrigin says where a backup is from. An old backup has none.
type BackupOrigin struct {
	IsHosted    bool
	Group       GroupID
	Cluster     string    // the name
	Fingerprint string    // as in Status
	Time        time.Time // only for people; zero: not known
	Founding    string    // as in Status; version 0.4.0 writes none
	TaggedFrom  Index     // as in Configuration
}

// maxOriginText bounds each text of an origin.
const maxOriginText = 64 << 10

// Marshal encodes it as [index, term, sessions, details of refusals, [is hosted, group, cluster, fingerprint, time, founding, tagged from]].
// The last two fields are left out as far as they are empty.
func (m BackupMetadata) Marshal() []byte {
	table, details := session.Split(m.Sessions)
	fields := 3 + max(min(1, len(details)), 2*int(BoolToUint(m.Origin != BackupOrigin{})))
	b := wire.AppendArrayLen(nil, fields)
	b = wire.AppendBytes(wire.AppendUint(wire.AppendUint(b, uint64(m.Index)), uint64(m.Term)), table)
	if fields > 3 {
		b = wire.AppendBytes(b, details)
	}
	if o := m.Origin; fields > 4 {
		b = wire.AppendUint(wire.AppendBool(wire.AppendArrayLen(b, 7), o.IsHosted), uint64(o.Group))
		b = wire.AppendTime(wire.AppendString(wire.AppendString(b, wire.Clip(o.Cluster, maxOriginText)), o.Fingerprint), o.Time)
		b = wire.AppendUint(wire.AppendString(b, o.Founding), uint64(o.TaggedFrom))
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
	if fields > 3 {
		parts := r.ArrayLen()
		m.Origin, fields = BackupOrigin{r.Bool(), GroupID(r.Uint()), r.String(2 * maxOriginText), r.String(maxOriginText), r.Time(), "", 0}, fields-1
		if parts > 5 {
			m.Origin.Founding, parts = r.String(maxOriginText), parts-1
		}
		if parts > 5 {
			m.Origin.TaggedFrom, parts = Index(r.Uint()), parts-1
		}
		r.Skip(parts - 5)
	}
	r.Skip(fields - 3)
	if r.Err() == nil && (m.Index == 0 || m.Term == 0 || m.Term > MaxTerm) {
		r.Fail("not the position of an entry")
	}
	return r.Err()
}
