package core

import (
	"slices"
	"time"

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
func (c *Core) timeRoundTrip(now time.Duration, p *progress, match proto.Index) {
	if c.allowance.IsBusy && match > c.commitIndex && len(p.inflight) > 0 {
		c.spare.roundTrip = now - p.inflight[0].sent
	}
}

// chooseSpares follows a commit. The followers that it leaves are a majority, with this leader.
func (c *Core) chooseSpares() {
	for _, p := range c.peers {
		p.isSpare = c.allowance.IsBusy && p.match < c.commitIndex
	}
}

// addToSpareBatch is called before commands are appended. It releases the batch if the next ones, at their present
// pace, might come too late for it.
func (c *Core) addToSpareBatch(now time.Duration, bytes int) {
	b := &c.spare
	if b.dueAt == 0 {
		if !c.allowance.IsBusy || c.prefersSomeFollower() {
			return
		}
		b.dueAt, b.first, b.bytes = now+min(spareRoundTrips*b.roundTrip, c.settings.HeartbeatInterval), c.log.Last()+1, 0
	}
	b.bytes += bytes
	if pace := now - c.notice.commandAt; now+pace*3/2 >= b.dueAt || b.bytes > c.maxSpare {
		b.dueAt = 0
	}
}

// prefersSomeFollower reports whether a follower has a higher priority than another voter. With a shorter log it
// would neither be handed leadership nor win an election.
func (c *Core) prefersSomeFollower() bool {
	lowest, highest := c.priorityOf(c.settings.ID), uint8(0)
	for _, id := range c.configuration.Incoming {
		if priority := c.priorityOf(id); id != c.settings.ID {
			lowest, highest = min(lowest, priority), max(highest, priority)
		}
	}
	return highest > lowest
}

// advanceSpareBatch releases the batch when it is due, or when something may wait for a spare follower.
func (c *Core) advanceSpareBatch(now time.Duration) {
	if c.spare.dueAt > 0 && (now >= c.spare.dueAt || c.needsAllFollowers()) {
		c.spare.dueAt = 0
	}
}

func (c *Core) needsAllFollowers() bool {
	switch {
	case !c.notice.isBusy: // a follower may have callers that wait
	case c.configuration.Index > c.commitIndex: // the majority may be another one
	case c.handover != nil || c.penalty > noPenalty: // a successor needs the whole log
	default:
		return slices.ContainsFunc(c.peers, func(p *progress) bool { return !p.isSpare && p.probing })
	}
	return true
}

// awaitsSpareBatch reports whether a follower gets nothing until the batch is released.
func (c *Core) awaitsSpareBatch(p *progress) bool {
	return p.isSpare && c.spare.dueAt > 0 && p.next >= c.spare.first && !p.probing
}
