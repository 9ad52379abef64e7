package driver

import (
	"cmp"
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
		bytes := cmp.Or(t.Size(), t.Next()+uint64(c.Settings().ChunkBytes))
		*h = hold{after: t.Index(), bytes: bytes, movedAt: now, target: c.Log().Last(), since: now}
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
	switch {
	case hasFailed, p.Match() >= h.target && now-h.since < c.ElectionTimeout() && !p.state.isLacking:
		*h = hold{}
		d.trimCovered(now)
	case p.Match() >= h.target:
		h.target, h.since = c.Log().Last(), now
	}
}

// heldAfter returns up to which entry the holds let the log be compacted, from a mark that is covered. They give way
// to commands: altogether on a full volume, and down to their [pin] if the log exceeds its share of a host's.
func (d *Driver) heldAfter(now time.Duration, at appliedMark) proto.Index {
	after, beyondPin := proto.Index(math.MaxUint64), d.followerBytes()
	if d.mustDropPrecautions(now) {
		if d.space.IsTight() {
			return after
		}
		beyondPin = 0
	}
	for _, p := range d.followers {
		if h := &p.hold; h.after > 0 {
			after = min(after, max(h.after, d.compaction.indexWithinBytes(at, h.bytes+beyondPin)))
		}
	}
	return after
}
