package feed

import (
	"slices"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Node.RetainLog. The hard state has the index, so whether it is lost follows from the log alone.

// retention is what is kept beside that record.
type retention struct {
	requests []RetainRequested // they wait for an examination
	saving   []savingRetention

	hasSessions bool        // the log may have repeats
	recordedAt  proto.Index // what was applied and durable when the record was last made
	recordedBy  uint64      // that change of the hard state
	wasInDoubt  bool        // so the record lacks later repeats, which no start finds after a compaction
	isLogged    bool        // a log line has said that it is lost
	isGivenUp   bool        // its examination has failed, and is not repeated unasked
}

// RetainRequested asks a node to keep its entries from an index on. The wait ends once that is durable.
type RetainRequested struct {
	From proto.Index
	part.Done
}

func (RetainRequested) IsEvent() {}

type savingRetention struct {
	change uint64
	part.Done
}

// Retain begins the wait of a caller.
func (f *Feed) Retain(t *part.Turn, e RetainRequested) {
	r := &f.retention
	if err := refusal(t, len(r.requests)+len(r.saving)); err != nil {
		t.End(e.Done, 0, err)
		return
	}
	r.requests, r.isGivenUp = append(r.requests, e), false
}

// RetainedFrom returns the first entry that the log keeps on request, or 0. Once that is gone, later ones are of no use to its reader.
func (f *Feed) RetainedFrom(t *part.Turn) proto.Index {
	if from := t.RetainedFrom(); from > max(f.lastMissed(t), f.repeats.Lost()) {
		return from
	}
	return 0
}

// keepsRepeats reports whether the record has to follow the applied entries.
func (f *Feed) keepsRepeats(t *part.Turn) bool {
	return f.retention.hasSessions || f.RetainedFrom(t) > 0
}

// IsRetentionLost reports whether the retained entry is gone.
func (f *Feed) IsRetentionLost(t *part.Turn) bool {
	return t.RetainedFrom() > 0 && f.RetainedFrom(t) == 0
}

// NextRetention carries out the requests in order, up to one that changes the record. It returns that record, which must be the next change
// of the hard state, or nil. Entries in doubt are examined at once, because the next compaction may drop the sessions that this needs.
func (f *Feed) NextRetention(t *part.Turn, lacksState bool) *proto.Retention {
	r := &f.retention
	if !r.isGivenUp && (f.keepsRepeats(t) || len(r.requests) > 0) {
		f.examine(t)
	}
	for len(r.requests) > 0 && (r.requests[0].From == 0 || f.repeats.Doubt().Last == 0 && !lacksState) {
		e := r.requests[0]
		r.requests = slices.Delete(r.requests, 0, 1)
		if record := f.retain(t, e); record != nil {
			return record
		}
	}
	wasInDoubt := r.wasInDoubt
	if r.wasInDoubt = f.repeats.Doubt().Last > 0; wasInDoubt && !r.wasInDoubt && f.RetainedFrom(t) > 0 {
		return f.record(t, t.Learned().Retention)
	}
	r.endSaved(t, t.DurableChange(), nil)
	isLost := f.IsRetentionLost(t)
	if isLost && !r.isLogged {
		t.Warn("give up retention", "", "entries from %d on were to be retained, and disk space, a snapshot or a restore has taken them: the log starts at %d",
			t.RetainedFrom(), t.Log().FirstKept())
	}
	r.isLogged = isLost
	return nil
}

func (f *Feed) retain(t *part.Turn, e RetainRequested) (record *proto.Retention) {
	if err := f.checkReadable(t, e.From); err != nil && e.From > 0 {
		t.End(e.Done, 0, err)
		return nil
	}
	if e.From != t.RetainedFrom() || t.Learned().Retention.IsInherited {
		record = f.record(t, proto.Retention{From: e.From})
	}
	f.retention.saving = append(f.retention.saving, savingRetention{max(f.retention.recordedBy, t.LastChange()), e.Done}) // an inherited one may just have ended
	return record
}

// record returns one with the request of another, and all that is known now. It keeps what a start has found about entries of the log,
// because only the next applied entry shows whether there are sessions.
func (f *Feed) record(t *part.Turn, of proto.Retention) *proto.Retention {
	f.retention.recordedAt, f.retention.recordedBy = t.Finished(), t.LastChange()+1
	var record proto.Retention
	if of.From > 0 || f.retention.hasSessions || t.Learned().Retention.KnownUpTo > t.Log().Compacted().Index {
		record = f.repeats.Record(of.From, max(t.Log().Durable(), t.Snapshot().Index))
	}
	record.IsInherited, record.Idle = of.IsInherited, f.idle
	return &record
}

func (r *retention) endSaved(t *part.Turn, upTo uint64, err error) {
	r.saving = slices.DeleteFunc(r.saving, func(w savingRetention) bool {
		if w.change <= upTo {
			t.End(w.Done, 0, err)
		}
		return w.change <= upTo
	})
}

// AreRepeatsSaved reports whether the state may be captured. The repeats must be durable before, because no start applies their
// entries again.
func (f *Feed) AreRepeatsSaved(t *part.Turn) bool {
	return !f.keepsRepeats(t) || f.retention.recordedAt == t.Applied && t.IsSaved(f.retention.recordedBy)
}

// SaveRepeats returns the record that has them, as NextRetention does.
func (f *Feed) SaveRepeats(t *part.Turn) *proto.Retention {
	if f.keepsRepeats(t) && f.retention.recordedAt != t.Applied {
		return f.record(t, t.Learned().Retention)
	}
	return nil
}

// AddClaims appends the retention, and the requests for one.
func (f *Feed) AddClaims(claims []part.Claim, t *part.Turn) []part.Claim {
	if from := f.RetainedFrom(t); from > 0 {
		// The record ends where a doubt begins, and its examination needs the entries from an earlier snapshot on.
		if f.repeats.Doubt().Last > 0 && !f.retention.isGivenUp {
			from = t.Log().FirstKept()
		}
		claims = append(claims, part.Claim{After: from - 1, Kind: part.Promise})
	}
	for _, e := range f.retention.requests {
		if e.From > f.lastMissed(t) {
			claims = append(claims, part.Claim{After: e.From - 1, Kind: part.Promise})
		}
	}
	return claims
}

// AddNeed asks for the write of a record that was made after the last one began.
func (f *Feed) AddNeed(t *part.Turn, n *part.Need) {
	if !t.IsSaved(f.retention.recordedBy) && !t.IsWriting() {
		n.WakeAt(max(1, t.Now))
	}
}
