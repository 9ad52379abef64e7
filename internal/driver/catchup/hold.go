package catchup

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A catch-up ends after one snapshot only if the leader still has the entries that follow it. So it holds them while the
// follower gets further, until that keeps up with the log. A follower that is faster than the writes lacks fewer bytes of
// entries than it has got of the snapshot. That bounds what is held, beyond the entries that are not its fault. One that
// keeps up has only the slack, for the entries that it is about to get.

// hold is what a follower may claim of its leader's log for that. The zero value is nothing.
type hold struct {
	after   proto.Index   // it needs the entries after this one; 0: no catch-up is under way
	bytes   uint64        // that these may have
	pinned  uint64        // the part of those that is owed to the size of the state
	movedAt time.Duration // when it last got further, or had all entries
	retains bool          // its snapshot covers retained entries, so it needs those before too

	of      *core.Transfer
	earlier uint64 // bytes that were applied before that began
	excused uint64 // and while it waited for the state machine
	applied uint64 // Sizes.Total at the last look

	// It gets the entries in rounds, and keeps up while each takes less than an election timeout.
	target proto.Index
	since  time.Duration
}

// Log is what a hold is measured by.
type Log struct {
	part.Sizes
	SnapshotBytes int // the setting
}

// slack returns what a follower may claim whatever the size of the state.
func (l Log) slack(t *part.Turn) uint64 {
	if t.IsHosted {
		return uint64(min(int64(l.SnapshotBytes), t.Allowance.Grant.Ceiling/8))
	}
	return 4 * uint64(l.SnapshotBytes)
}

func (h *hold) keepsUp(t *part.Turn) bool { return t.Now-h.since < t.ElectionTimeout() }

// advance reports whether the hold has ended.
func (h *hold) advance(t *part.Turn, p *part.Follower, log Log) bool {
	sent, compacted, last := p.Transfer(), t.Log().Compacted().Index, t.Log().Last()
	if sent != nil && sent.Index() >= compacted && (sent.IsStreamed() || t.IsInContact(p)) {
		h.followTransfer(t, p, log)
		return false
	}
	level := hold{bytes: log.slack(t), target: last, since: t.Now}
	if h.after == 0 {
		if p.Match() >= h.target {
			*h = level
		}
		return false
	}
	if p.Match() > h.after || p.Match() == last || p.IsPaced() || h.retains && p.AdvancedAt > h.movedAt {
		h.after, h.movedAt = max(h.after, p.Match()), t.Now
	}
	if sent != nil && sent.Index() < compacted {
		t.Warn("cannot hold log", p.ID(), "the entries after its snapshot are gone, because the disk is full or commands come faster than "+
			"it receives: it needs another snapshot")
	}
	hasFailed := p.Match() < h.after && !h.retains || t.LacksCompacted(p) || t.Now >= max(h.movedAt, p.MovedAt())+t.StallTime()
	keepsUp := h.keepsUp(t) && p.Next() > last // a compaction could take what is not sent yet
	switch {
	case hasFailed, p.Match() >= h.target && keepsUp && !p.Machine.IsLacking:
		*h = level
		return true
	case p.Match() >= h.target:
		h.target, h.since = last, t.Now
	}
	return false
}

// followTransfer lets the hold grow with the snapshot. A view that hangs must not hold the log for ever, and one that is
// slow to begin must get through. So the patience with it grows with each failed stream.
func (h *hold) followTransfer(t *part.Turn, p *part.Follower, log Log) {
	sent := p.Transfer()
	if h.of != sent {
		*h = hold{of: sent, earlier: log.Total - log.At(sent.Index()).Bytes, applied: log.Total}
		h.retains = t.RetainedFrom() > 0 && t.RetainedFrom() <= sent.Index() && t.LacksCompacted(p)
	}
	if read := sent.ReadTime(t.Now); read > sent.Waited(t.Now) && read < t.StallTime()+4*p.Attempts.Took {
		h.excused += log.Total - h.applied
	}
	h.applied, h.pinned = log.Total, sent.LeastSize()+h.excused
	h.after, h.bytes, h.movedAt = sent.Index(), h.earlier+max(sent.Size(), sent.Next())+h.excused+log.slack(t), t.Now
	h.target, h.since = t.Log().Last(), t.Now
}

// Pinned returns the most bytes that one hold owes to the size of the state.
func (c *Followers) Pinned(t *part.Turn) (bytes uint64) {
	for _, p := range t.Followers {
		bytes = max(bytes, c.each.Of(p).hold.pinned)
	}
	return bytes
}

// AddClaims appends the holds, and the entries that followers in contact lack. A host that is short of LogBytes holds only what is
// pinned, because the rest would make this leader full. It drops precautions too, but not what a follower is about to get.
func (c *Followers) AddClaims(claims []part.Claim, t *part.Turn, isShort bool) []part.Claim {
	for _, p := range t.Followers {
		switch h := &c.each.Of(p).hold; {
		case h.after > 0 && isShort:
			claims = append(claims, part.Claim{After: h.after, Kind: part.Necessity, Bytes: min(h.bytes, part.PinFactor*h.pinned)})
		case h.after > 0:
			claims = append(claims, part.Claim{After: h.after, Kind: part.Necessity, Bytes: h.bytes})
		case isShort && h.keepsUp(t) && t.IsInContact(p) && !t.LacksCompacted(p):
			claims = append(claims, part.Claim{After: p.Match(), Kind: part.Necessity, Bytes: h.bytes})
		}
		has := p.Match()
		if h := &c.each.Of(p).hold; h.retains && has < h.after && t.RetainedFrom() > 0 { // its readers may move on meanwhile
			claims = append(claims, part.Claim{After: has, Kind: part.Promise})
		}
		if sent := p.Transfer(); sent != nil {
			has = max(has, sent.Index())
		} else if t.LacksCompacted(p) {
			has = t.Snapshot().Index
		}
		mayContinue := has >= t.Log().Compacted().Index || !t.LacksCompacted(p)
		if mayContinue && t.IsInContact(p) && !p.HasOtherIncarnation() {
			claims = append(claims, part.Claim{After: has, Kind: part.Precaution})
		}
	}
	return claims
}
