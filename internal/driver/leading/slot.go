package leading

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A host has a number of election slots, because thousands of elections at once would make each other time out. A replica
// needs one to campaign, to hand over by preference, or to wake for a comparison. It votes without one.
//
// An idle group keeps its slot until it sleeps. Its heartbeats until then cost more than its election, so a host that
// elected as fast as it can would soon fail to serve its new leaders, and lose them again.

// slot is a replica's use of such a slot.
type slot struct {
	isWanted    bool          // by the last tick
	since       time.Duration // when it was last wanted, or began to be used
	isUsed      bool
	isDecided   bool          // the election or handover is over
	urgentUntil time.Duration // a caller has lately found no leader here
}

// BeginTick forgets the wish for a slot. An election that is still due states it again.
func (l *Leadership) BeginTick() { l.slot.isWanted = false }

// TakeSlot reports whether an election may begin. Otherwise the replica turns again once it has a slot.
func (l *Leadership) TakeSlot(t *part.Turn) bool {
	s, lacks := &l.slot, t.Allowance.LacksElectionSlot
	s.isWanted, s.isUsed, s.isDecided, s.since = lacks, t.IsHosted && !lacks, false, t.Now
	return !lacks
}

// AwaitsSlot reports whether the replica is in line for one.
func (l *Leadership) AwaitsSlot() bool { return l.slot.isWanted }

// drowsyTimeouts is for how many election timeouts a group that does not fall asleep keeps its slot.
const drowsyTimeouts = 3

// end returns when an election without a result gives its slot up. One that all have answered keeps it for a
// moment, which bounds the rate of hopeless ones.
func (s *slot) end(t *part.Turn) time.Duration {
	switch {
	case s.isDecided:
		return s.since + drowsyTimeouts*t.ElectionTimeout()
	case t.Role() == proto.Follower || t.Role() == proto.PreCandidate && t.HasAllBallots():
		return s.since + 2*t.HeartbeatInterval()
	default:
		return s.since + t.ElectionTimeout()
	}
}

// ReleaseSlot gives up a slot that has served. floorMark is the last entry that this leader has appended for its witness.
func (l *Leadership) ReleaseSlot(t *part.Turn, floorMark proto.Index) {
	if s := &l.slot; s.isUsed {
		s.isDecided = s.isDecided || t.Leader() != "" && (!t.Leads() || t.Handover() == nil && t.CommittedInTerm())
		s.isUsed = t.Now < s.end(t) && !(s.isDecided && (t.IsAsleep || hasWorked(t, floorMark) || t.Leader() == ""))
	}
}

// hasWorked reports whether the present term has seen commands, changes or reads.
func hasWorked(t *part.Turn, floorMark proto.Index) bool {
	last := t.Log().Last()
	if last == t.Marked() {
		last--
	}
	if last == floorMark {
		last--
	}
	return t.Log().LastTerm() == t.Term() && last > t.Log().LastTermStart() || t.ReadRound() > 0
}

// Hurry lets the group's election pass those that nobody waits for, because a caller has found no leader.
func (l *Leadership) Hurry(t *part.Turn) { l.slot.urgentUntil = t.Now + 2*t.ElectionTimeout() }

// AddDemand adds the slot. isAwaited says that something else waits for a leader.
func (l *Leadership) AddDemand(t *part.Turn, isAwaited bool, d *part.Demand) {
	d.Elects, d.IsUrgent = l.slot.isWanted || l.slot.isUsed, l.slot.isWanted && (t.Now < l.slot.urgentUntil || isAwaited)
}

// addSlotNeed has a node that does not lead look after its slot.
func (l *Leadership) addSlotNeed(t *part.Turn, n *part.Need) {
	switch {
	case t.Leads():
	case l.slot.isWanted && (n.HasCallers || n.HasWork || n.NeedsFollowers || n.IsUnsettled): // one that could sleep needs no timer in line either
		n.WakeAt(l.slot.since + 2*t.ElectionTimeout())
	case l.slot.isUsed:
		n.WakeAt(l.slot.end(t))
	}
}
