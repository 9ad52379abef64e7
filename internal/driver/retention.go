package driver

import (
	"math"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Node.RetainLog. The hard state has the index, so whether it is lost follows from the log alone.

// retention is what a driver keeps beside that record.
type retention struct {
	requests []RetainRequested // they wait for an examination
	saving   []savingRetention

	recordedAt  proto.Index // what was applied and durable when the record was last made
	recordedBy  uint64      // that change of the hard state
	countedFrom proto.Index // the sizes of the entries up to here are not known
	isLogged    bool        // a log line has said that it is lost
	isGivenUp   bool        // its examination has failed, and is not repeated unasked
}

// RetainRequested asks a node to keep its entries from an index on. The wait ends once that is durable.
type RetainRequested struct {
	From proto.Index
	Done
}

func (RetainRequested) IsEvent() {}

type savingRetention struct {
	change uint64
	Done
}

func (d *Driver) handleRetainRequested(e RetainRequested) {
	switch r := &d.retention; {
	case d.core.IsWitness():
		d.endWait(e.Done, 0, d.refusalOfWitness())
	case len(r.requests)+len(r.saving) == maxFeedWaits:
		d.endWait(e.Done, 0, errTooManyFeedWaits)
	default:
		r.requests, r.isGivenUp = append(r.requests, e), false
	}
}

// retainedFrom returns the first entry that the log keeps on request, or 0. Once that is gone, later ones are of no use to its reader.
func (d *Driver) retainedFrom() proto.Index {
	if from := d.core.RetainedFrom(); from > max(d.core.Log().Compacted().Index, d.feed.repeats.Lost()) {
		return from
	}
	return 0
}

func (d *Driver) isRetentionLost() bool { return d.core.RetainedFrom() > 0 && d.retainedFrom() == 0 }

// advanceRetention carries out the requests in order. Retained entries are examined at once, because the next compaction may drop the
// sessions that this needs.
func (d *Driver) advanceRetention(now time.Duration) {
	c, r := d.core, &d.retention
	if c.RetainedFrom() == 0 && len(r.requests)+len(r.saving) == 0 {
		return
	}
	if !r.isGivenUp && (d.retainedFrom() > 0 || len(r.requests) > 0) {
		d.examine()
	}
	for len(r.requests) > 0 && (r.requests[0].From == 0 || d.feed.repeats.Doubt().Last == 0 && !d.lacksState()) {
		e := r.requests[0]
		r.requests = slices.Delete(r.requests, 0, 1)
		d.retain(now, e)
	}
	d.endSavedRetentions(c.DurableChange(), nil)
	isLost := d.isRetentionLost()
	if isLost && !r.isLogged {
		c.Warn("give up retention", "", "entries from %d on were to be retained, and disk space, a snapshot or a restore has taken them: the log starts at %d",
			c.RetainedFrom(), c.Log().FirstKept())
	}
	r.isLogged = isLost
}

func (d *Driver) retain(now time.Duration, e RetainRequested) {
	if err := d.checkReadable(e.From); err != nil && e.From > 0 {
		d.endWait(e.Done, 0, err)
		return
	}
	if was := d.core.RetainedFrom(); e.From != was {
		d.recordRetention(e.From)
		if was > 0 {
			d.trimCovered(now)
		}
	}
	d.retention.saving = append(d.retention.saving, savingRetention{d.retention.recordedBy, e.Done})
}

func (d *Driver) recordRetention(from proto.Index) {
	var record proto.Retention
	if from > 0 {
		record = d.feed.repeats.Record(from, d.core.Log().Durable())
	}
	d.retention.recordedAt, d.retention.recordedBy = min(d.applied, d.core.Log().Durable()), d.core.RecordRetention(record)
}

func (d *Driver) endSavedRetentions(upTo uint64, err error) {
	d.retention.saving = slices.DeleteFunc(d.retention.saving, func(w savingRetention) bool {
		if w.change <= upTo {
			d.endWait(w.Done, 0, err)
		}
		return w.change <= upTo
	})
}

func (d *Driver) failRetention(err error) {
	r := &d.retention
	for _, e := range r.requests {
		d.endWait(e.Done, 0, err)
	}
	r.requests, r.isGivenUp = nil, true
}

// saveRepeats reports whether the state may be captured. The repeats among retained entries must be durable before, because no start
// applies them again. A write that lacks space may wait for that very capture.
func (d *Driver) saveRepeats() bool {
	from := d.retainedFrom()
	if from == 0 {
		return true
	}
	if d.retention.recordedAt != d.applied {
		d.recordRetention(from)
	}
	return d.core.IsSaved(d.retention.recordedBy) || d.shortage.unsaved != nil
}

// retainedAfter returns up to which entry the retention lets the log be compacted. When space is short it counts like a follower in
// contact, which loses the entries up to keep.
func (d *Driver) retainedAfter(keep proto.Index) proto.Index {
	first := proto.Index(math.MaxUint64)
	if from := d.retainedFrom(); from > 0 {
		first = from
	}
	for _, e := range d.retention.requests {
		if e.From > d.core.Log().Compacted().Index {
			first = min(first, e.From)
		}
	}
	switch {
	case !d.isSpaceShort():
		return first - 1
	case first <= d.retention.countedFrom && uint64(d.space.LogBytes()) > d.space.SpareBytes(d.compaction.size): // keep does not know those
		return math.MaxUint64
	default:
		return max(first-1, keep)
	}
}

// isSpaceShort reports whether commands will soon lack space, on the volume or in the log of a host.
func (d *Driver) isSpaceShort() bool {
	share := d.logShare()
	return d.space.IsTight() || d.space.IsFull() || share.IsLong && share.Bytes > share.Unused
}

// addRetentionNeed asks for the write of a record that was made after the last one began.
func (d *Driver) addRetentionNeed(n *need) {
	if c := d.core; !c.IsSaved(d.retention.recordedBy) && !c.IsWriting() {
		n.wakeAt(max(1, n.now))
	}
}
