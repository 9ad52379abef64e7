package feed

import (
	"cmp"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How a retention gets to a follower that lacks its entries. retained.go in package core says what becomes of the log.

// offer is the repeats after an entry, as a leader has listed them.
type offer struct {
	base proto.Index
	Repeats
}

// Offer adds what a leader retains to a request that is about to leave.
func (f *Feed) Offer(t *part.Turn, r *core.Request) {
	switch m := r.Message.(type) {
	case *proto.AppendEntries:
		proto.ForFollowerIn(m).RetainedFrom = t.RetainedFrom()
	case *proto.InstallSnapshot:
		// A full follower gets a snapshot in place of the log. The log before an accepted state leads to another.
		p, base := t.Follower(r.To), max(t.Log().Compacted().Index, core.BootstrapIndex)
		if f.RetainedFrom(t) == 0 || p == nil || p.IsWitness() || !t.LacksCompacted(p) || base < t.Learned().AcceptedAt {
			return
		}
		record := f.repeats.Record(f.RetainedFrom(t), t.Commit())
		isAtEnd := m.Offset == 0 || m.Offset+uint64(len(m.Data)) == m.Size
		if record.Idle = f.idle; !isAtEnd && len(record.Repeats) > len(m.Data)/8 { // they would slow the transfer
			record.KnownUpTo, record.Repeats = 0, nil
		}
		term, _ := t.Log().Term(base)
		*proto.RetainedIn(m) = proto.Retained{Base: proto.EntryID{Index: base, Term: term}, Retention: record}
		r.Timeout += core.SlowLinkTime(len(record.Repeats))
	}
}

// Before is what NoteSnapshot needs to know of the time before a step.
type Before struct{ compacted, last proto.Index }

// BeforeSnapshot is called before a step that has a chunk.
func BeforeSnapshot(t *part.Turn) Before { return Before{t.Log().Compacted().Index, t.Log().Last()} }

// NoteSnapshot follows that step, whose chunk had an offer, and may have completed a snapshot. If it has replaced the log, the
// result is a record, as that of NextRetention.
func (f *Feed) NoteSnapshot(t *part.Turn, was Before, offered proto.Retained, complete *proto.SnapshotMetadata) *proto.Retention {
	if offered.KnownUpTo > 0 && (t.Incoming() != nil || t.Deferred() != nil) {
		f.offer = offer{offered.Base.Index, Resume(offered.Retention)}
	}
	m, base, own := cmp.Or(complete, t.Deferred()), t.Log().Compacted().Index, t.Learned().Retention
	switch {
	case m == nil || base == was.compacted:
		return nil
	case base < m.Index:
		if f.idle = offered.Idle; f.offer.base <= base {
			f.repeats.Adopt(&f.offer.Repeats, m.Index)
		}
	default:
		f.idle = idleIn(m)
		if told := proto.ForReadersIn(m); own.From == 0 && was.last <= core.BootstrapIndex && told.RetainedFrom <= f.lastMissed(t) { // its author has retained what this new member lacks
			own.From, own.IsInherited = told.RetainedFrom, told.RetainedFrom > 0
		}
	}
	f.offer = offer{}
	return f.record(t, own)
}

// NoteUndeferred follows any step that has ended the deferral of a snapshot, and returns a record if that has replaced the log.
func (f *Feed) NoteUndeferred(t *part.Turn, m *proto.SnapshotMetadata) *proto.Retention {
	if t.Log().Compacted().Index != m.Index {
		return nil
	}
	f.idle = idleIn(m)
	return f.record(t, t.Learned().Retention)
}

func idleIn(m *proto.SnapshotMetadata) proto.IdleEntries {
	return proto.IdleEntries{After: cmp.Or(proto.ForReadersIn(m).IdleAfter, m.EntryID), Last: m.Index}
}

// EndsDeferral reports whether a follower is to do without the entries before its snapshot.
func EndsDeferral(t *part.Turn, p part.Pressure) bool {
	return p.IsScarce || !t.RetainsCommandIn(t.Deferred())
}
