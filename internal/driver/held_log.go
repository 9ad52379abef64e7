package driver

import (
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A catch-up ends after one snapshot only if the leader still has the entries that follow it. So it holds them while the
// follower gets further, until that keeps up with the log. A follower that is faster than the writes lacks fewer bytes of
// entries than it has got of the snapshot. That bounds what is held, beyond the entries that are not its fault.

// hold is the claim of a follower on its leader's log. The zero value is none.
type hold struct {
	after   proto.Index   // it needs the entries after this one
	bytes   uint64        // that these may have
	pinned  uint64        // the part of those that is owed to the size of the state
	movedAt time.Duration // when it last got further, or had all entries

	of      *core.Transfer
	earlier uint64 // bytes that were applied before that began
	excused uint64 // and while it waited for the state machine
	applied uint64 // compaction.bytes at the last look

	// Once the snapshot has arrived, it catches up in rounds, as in [catchUp].
	target proto.Index
	since  time.Duration
}

// advanceHold follows a catch-up, and compacts the log when that ends.
func (d *Driver) advanceHold(now time.Duration, p *follower) {
	c, h := d.core, &p.hold
	if t := p.Transfer(); t != nil && t.Index() >= c.Log().Compacted().Index && (t.IsStreamed() || now < p.Contact()+c.ElectionTimeout()) {
		if applied := d.compaction.bytes; h.of != t {
			*h = hold{of: t, earlier: applied - d.compaction.markAt(t.Index()).bytes, applied: applied}
		}
		h.excused, h.applied = d.excusedBytes(now, p), d.compaction.bytes
		h.pinned = t.LeastSize() + h.excused
		h.after, h.bytes, h.movedAt = t.Index(), h.earlier+max(t.Size(), t.Next())+h.excused+d.holdSlack(), now
		h.target, h.since = c.Log().Last(), now
		return
	}
	if h.after == 0 {
		return
	}
	if p.Match() > h.after || p.Match() == c.Log().Last() || p.IsPaced() {
		h.after, h.movedAt = max(h.after, p.Match()), now
	}
	if t := p.Transfer(); t != nil && t.Index() < c.Log().Compacted().Index {
		c.Warn("cannot hold log", p.ID(), "the entries after its snapshot are gone, because the disk is full or commands come faster than "+
			"it receives: it needs another snapshot")
	}
	hasFailed := p.Match() < h.after || d.lacksCompacted(p) || now >= h.movedAt+d.stallTime()
	keepsUp := now-h.since < c.ElectionTimeout() && p.Next() > c.Log().Last() // a compaction could take what is not sent yet
	switch {
	case hasFailed, p.Match() >= h.target && keepsUp && !p.state.isLacking:
		*h = hold{}
		d.trimCovered(now)
	case p.Match() >= h.target:
		h.target, h.since = c.Log().Last(), now
	}
}

// excusedBytes returns the present value of hold.excused. A view that hangs must not hold the log for ever, and one that is
// slow to begin must get through. So the patience with it grows with each failed stream.
func (d *Driver) excusedBytes(now time.Duration, p *follower) uint64 {
	h, t := &p.hold, p.Transfer()
	if read := t.ReadTime(now); read > t.Waited(now) && read < d.stallTime()+4*p.attempts.took {
		return h.excused + d.compaction.bytes - h.applied
	}
	return h.excused
}

// holdSlack returns how many bytes of entries a hold may have beyond those of its snapshot, because a transfer takes a while to begin.
func (d *Driver) holdSlack() uint64 {
	if d.isHosted {
		return uint64(min(int64(d.settings.SnapshotBytes), d.allowance.LogCeiling/8))
	}
	return 4 * uint64(d.settings.SnapshotBytes)
}

// heldAfter returns up to which entry the holds let the log be compacted. They give way to commands that wait for the space.
// A host that is short of LogBytes holds only what is pinned, because the rest would make this leader full.
func (d *Driver) heldAfter(now time.Duration) proto.Index {
	after, p := proto.Index(math.MaxUint64), &d.compaction
	if d.mustDropPrecautions(now) && (d.space.IsTight() || d.space.Disk().Share.Bytes > d.pin.bytes) {
		return after
	}
	for _, f := range d.followers {
		if h := &f.hold; h.after > 0 {
			bytes := h.bytes
			if d.space.Disk().Share.IsLong {
				bytes = min(bytes, pinFactor*h.pinned)
			}
			after = min(after, max(h.after, p.indexWithinBytes(appliedMark{d.applied, p.bytes}, bytes)))
		}
	}
	return after
}
