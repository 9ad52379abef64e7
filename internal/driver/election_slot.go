package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A host has a number of election slots, because thousands of elections at once would make each other time out. A replica
// needs one to campaign, or to hand over by preference. It votes without one.
//
// An idle group keeps its slot until it sleeps. Its heartbeats until then cost more than its election, so a host that
// elected as fast as it can would soon fail to serve its new leaders, and lose them again.

// electionSlot is a replica's use of such a slot.
type electionSlot struct {
	isWanted    bool          // by the last tick
	since       time.Duration // when it was last wanted, or began to be used
	isUsed      bool
	isDecided   bool          // the election or handover is over
	urgentUntil time.Duration // a caller has lately found no leader here
}

// takeSlot reports whether an election may begin. Otherwise the replica turns again once it has a slot.
func (d *Driver) takeSlot(now time.Duration) bool {
	p := &d.slot
	p.isWanted, p.isUsed, p.isDecided, p.since = d.allowance.LacksElectionSlot, d.isHosted && !d.allowance.LacksElectionSlot, false, now
	return !p.isWanted
}

// slotEnd returns when an election without a result gives its slot up. One that all have answered keeps it for a
// moment, which bounds the rate of hopeless ones.
func (d *Driver) slotEnd() time.Duration {
	c := d.core
	if d.slot.isDecided {
		return d.slot.since + drowsyTimeouts*c.ElectionTimeout()
	}
	if c.Role() == proto.Follower || c.Role() == proto.PreCandidate && c.HasAllBallots() {
		return d.slot.since + 2*c.HeartbeatInterval()
	}
	return d.slot.since + c.ElectionTimeout()
}

// drowsyTimeouts is for how many election timeouts a group that does not fall asleep keeps its slot.
const drowsyTimeouts = 3

func (d *Driver) releaseSlot(now time.Duration) {
	c, p := d.core, &d.slot
	if !p.isUsed {
		return
	}
	p.isDecided = p.isDecided || c.Leader() != "" && (c.Role() != proto.Leader || c.Handover() == nil && c.CommittedInTerm())
	p.isUsed = now < d.slotEnd() && !(p.isDecided && (d.isAsleep || d.hasWorked() || c.Leader() == ""))
}

// hasWorked reports whether the present term has seen commands, changes or reads.
func (d *Driver) hasWorked() bool {
	c := d.core
	last := c.Log().Last()
	if last == c.Marked() {
		last--
	}
	if last == d.care.marks.At() {
		last--
	}
	return c.Log().LastTerm() == c.Term() && last > c.Log().LastTermStart() || c.ReadRound() > 0
}

// noteCallerWithoutLeader lets the group's election pass those that nobody waits for.
func (d *Driver) noteCallerWithoutLeader(now time.Duration) {
	c := d.core
	if d.isHosted {
		d.slot.urgentUntil = now + 2*c.ElectionTimeout()
	}
}

// addSlotNeed has a node that does not lead look after its election slot.
func (d *Driver) addSlotNeed(n *need) {
	switch c := d.core; {
	case c.Role() == proto.Leader:
	case d.slot.isWanted: // the driver's waits have bounds too
		n.wakeAt(d.slot.since + 2*c.ElectionTimeout())
	case d.slot.isUsed:
		n.wakeAt(d.slotEnd())
	}
}
