package core

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A host has a number of places for elections, because thousands at once would make each other time out. A replica
// needs one to campaign, or to hand over by preference. It votes without one.

// electionPlace is a replica's use of such a place.
type electionPlace struct {
	isWanted    bool          // by the last tick
	since       time.Duration // when it was last wanted, or began to be used
	isUsed      bool
	urgentUntil time.Duration // a caller has lately found no leader here
}

// takePlace reports whether an election may begin. Otherwise the replica turns again once it has a place.
func (c *Core) takePlace(now time.Duration) bool {
	p := &c.place
	p.isWanted, p.isUsed, p.since = c.allowance.LacksPlace, c.isHosted && !c.allowance.LacksPlace, now
	return !p.isWanted
}

// placeEnd returns when an election without a result gives its place up. One that all have answered keeps it for a
// moment, which bounds the rate of hopeless ones.
func (c *Core) placeEnd() time.Duration {
	if c.role == proto.Follower || c.role == proto.PreCandidate && len(c.ballots) >= c.configuration.Voters()-1 {
		return c.place.since + 2*c.settings.HeartbeatInterval
	}
	return c.place.since + c.settings.ElectionTimeout
}

func (c *Core) releasePlace(now time.Duration) {
	if p := &c.place; p.isUsed {
		isOver := c.leader != "" && (c.role != proto.Leader || c.handover == nil && c.committedInTerm())
		p.isUsed = !isOver && now < c.placeEnd()
	}
}

// noteCallerWithoutLeader lets the group's election pass those that nobody waits for.
func (c *Core) noteCallerWithoutLeader(now time.Duration) {
	if c.isHosted {
		c.place.urgentUntil = now + 2*c.settings.ElectionTimeout
	}
}

// followerDeadline is [Core.deadline] for a node that does not lead.
func (c *Core) followerDeadline() time.Duration {
	switch p, f := &c.place, &c.failover; {
	case p.isWanted && len(f.held) > 0:
		return f.heldUntil
	case p.isWanted: // the driver's waits have bounds too
		return p.since + 2*c.settings.ElectionTimeout
	case c.role == proto.Candidate && c.unanimousUntil > 0:
		return f.before(c.unanimousUntil)
	case p.isUsed:
		return f.before(min(c.electionDeadline, c.placeEnd()))
	default:
		return f.before(c.electionDeadline)
	}
}
