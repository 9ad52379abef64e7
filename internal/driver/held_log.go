package driver

import (
	"math"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A catch-up ends after one snapshot only if the leader still has the entries that follow it. So it holds them while the
// follower gets further, until that keeps up with the log. A follower that is faster than the writes lacks fewer bytes of
// entries than it has got of the snapshot. That bounds what is held.

// hold is the claim of a follower on its leader's log. The zero value is none.
type hold struct {
	after   proto.Index   // it needs the entries after this one
	bytes   uint64        // of its snapshot, as far as known
	movedAt time.Duration // when it last got further, or had all entries

	// Once the snapshot has arrived, it catches up in rounds, as in [catchUp].
	target proto.Index
	since  time.Duration
}

// advanceHold follows a catch-up, and compacts the log when that ends.
func (d *Driver) advanceHold(now time.Duration, p *follower) {
	c, h := d.core, &p.hold
	if t := p.Transfer(); t != nil && t.Index() >= c.Log().Compacted().Index && (t.IsStreamed() || now < p.Contact()+c.ElectionTimeout()) {
		*h = hold{after: t.Index(), bytes: max(t.Size(), t.Next()), movedAt: now, target: c.Log().Last(), since: now}
		return
	}
	if h.after == 0 {
		return
	}
	if p.Match() > h.after || p.Match() == c.Log().Last() || p.IsPaced() {
		h.after, h.movedAt = max(h.after, p.Match()), now
	}
	hasFailed := p.Match() < h.after || d.lacksCompacted(p) || now >= h.movedAt+d.stallTime()
	switch {
	case hasFailed, p.Match() >= h.target && now-h.since < c.ElectionTimeout() && !p.state.isLacking:
		*h = hold{}
		d.trimCovered(now)
	case p.Match() >= h.target:
		h.target, h.since = c.Log().Last(), now
	}
}

// heldAfter returns up to which entry the holds let the log be compacted, from a mark that is covered. They give way once
// the disk has been full for a moment.
func (d *Driver) heldAfter(now time.Duration, at appliedMark) proto.Index {
	after := proto.Index(math.MaxUint64)
	for _, p := range d.followers {
		if h := &p.hold; h.after > 0 && !d.mustDropPrecautions(now) {
			after = min(after, max(h.after, d.compaction.indexWithinBytes(at, h.bytes+d.followerBytes())))
		}
	}
	return after
}
