package driver

import (
	"math"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// A message with a few small commands costs both hosts nearly as much as one with many. So a leader on a busy host
// sends each batch only to the followers that made the last commit. The others are spare, and get several batches in
// one message. That message normally leaves together with a new batch, so a spare follower that has become
// faster makes the next commit, and another one becomes spare.
//
// This only delays messages, so it has no bearing on safety.

// spareRoundTrips is how long entries wait at most, in round trips to a needed follower. A command waits as long
// if that follower hangs. The heartbeat interval is a second bound.
const spareRoundTrips = 8

// spareBatch is the end of a leader's log that spare followers do not get yet.
type spareBatch struct {
	dueAt time.Duration // when they get it at the latest; 0: there is none
	first proto.Index
	bytes int

	roundTrip time.Duration // of the last acknowledgement that came before the commit of its entries
}

// timeRoundTrip is called before an acknowledgement takes effect.
func (d *Driver) timeRoundTrip(now time.Duration, p *follower, match proto.Index) {
	c := d.core
	if d.allowance.IsBusy && match > c.Commit() && p.AwaitsAck() {
		d.spare.roundTrip = p.Waited(now)
	}
}

// chooseSpares follows a commit. The followers that it leaves are a majority, with this leader.
func (d *Driver) chooseSpares() {
	c := d.core
	for _, p := range d.followers {
		p.isSpare = d.allowance.IsBusy && p.Match() < c.Commit()
	}
}

// addToSpareBatch is called before commands are appended. It releases the batch if the next ones, at their present
// pace, might come too late for it.
func (d *Driver) addToSpareBatch(now time.Duration, bytes int) {
	c := d.core
	b := &d.spare
	if b.dueAt == 0 {
		if !d.allowance.IsBusy || d.prefersSomeFollower() {
			return
		}
		b.dueAt, b.first, b.bytes = now+min(spareRoundTrips*b.roundTrip, c.HeartbeatInterval()), c.Log().Last()+1, 0
	}
	b.bytes += bytes
	most := min(smallBatchBytes, d.cacheBytes()/2) // it must stay in memory
	if pace := now - d.notice.commandAt; now+pace*3/2 >= b.dueAt || b.bytes > most {
		b.dueAt = 0
	}
}

// prefersSomeFollower reports whether a follower has a higher priority than another voter. With a shorter log it
// would neither be handed leadership nor win an election.
func (d *Driver) prefersSomeFollower() bool {
	lowest, highest := uint8(math.MaxUint8), uint8(0)
	for _, m := range d.core.Configuration().Members {
		if !proto.Votes(m.Role) {
			continue
		}
		lowest = min(lowest, m.Priority)
		if m.ID != d.core.ID() {
			highest = max(highest, m.Priority)
		}
	}
	return highest > lowest
}

// advanceSpareBatch releases the batch when it is due, or when something may wait for a spare follower.
func (d *Driver) advanceSpareBatch(now time.Duration) {
	if d.spare.dueAt > 0 && (now >= d.spare.dueAt || d.needsAllFollowers()) {
		d.spare.dueAt = 0
	}
}

func (d *Driver) needsAllFollowers() bool {
	c := d.core
	switch {
	case !d.isUnawaited(): // a follower may have callers that wait
	case c.Configuration().Index > c.Commit(): // the majority may be another one
	case c.Handover() != nil || d.penalty > fitness.None: // a successor needs the whole log
	default:
		return slices.ContainsFunc(d.followers, func(p *follower) bool { return !p.isSpare && p.IsProbing() })
	}
	return true
}

// awaitsSpareBatch reports whether a follower gets nothing until the batch is released.
func (d *Driver) awaitsSpareBatch(p *follower) bool {
	return p.isSpare && d.spare.dueAt > 0 && p.Next() >= d.spare.first && !p.IsProbing()
}
