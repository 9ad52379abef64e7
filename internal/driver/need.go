package driver

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/proto/finding"
)

// need is what the parts of a driver still wait for. It decides when the driver is advanced next, and whether its group may
// sleep. Each part adds its own, in a method beside its state.
type need struct {
	now      time.Duration
	deadline time.Duration

	hasWork        bool // something is under way that the peers need not know of, so even a sleeper looks after it
	needsFollowers bool // something waits for other members, so a leader does not sleep
	isUnsettled    bool // the next heartbeat or its answer may differ from the last, so no member sleeps
}

// wakeAt asks for a batch of steps at a time, unless that is 0.
func (n *need) wakeAt(at time.Duration) {
	if at > 0 {
		n.deadline = min(n.deadline, at)
	}
}

// wakeIfLater is wakeAt for a time that stays set after it has passed.
func (n *need) wakeIfLater(at time.Duration) {
	if at > n.now {
		n.wakeAt(at)
	}
}

func (d *Driver) need() need {
	n := need{now: d.advancedAt, deadline: core.Never}
	d.addLogNeed(&n)
	d.addReadNeed(&n)
	d.addCompactionNeed(&n)
	d.addTransferNeed(&n)
	d.addSpaceNeed(&n)
	d.addMembershipNeed(&n)
	d.addHandoverNeed(&n)
	d.addComparisonNeed(&n)
	d.addSlotNeed(&n)
	d.addWitnessNeed(&n)
	d.addRetentionNeed(&n)
	d.addLatenessNeed(&n)
	d.survey.addNeed(&n)
	n.wakeAt(d.probes.Alarm())
	n.wakeAt(d.inquireAt)
	return n
}

// Deadline returns when the driver must be advanced at the latest. The core needs no ticks while pulses stand for heartbeats.
func (d *Driver) Deadline() time.Duration {
	n := d.need()
	switch {
	case d.isAsleep && n.hasWork:
		return min(n.deadline, n.now+d.core.HeartbeatInterval())
	case d.isAsleep || d.isUnused() || d.findings().Bars(finding.Votes):
		return n.deadline
	case n.hasWork:
		return min(n.deadline, d.core.Deadline())
	default:
		return min(n.deadline, max(d.core.Deadline(), d.idleUntil()))
	}
}

// addLogNeed adds what entries need on their way to the disks and to the state machine.
func (d *Driver) addLogNeed(n *need) {
	c, last := d.core, d.core.Log().Last()
	isDone := d.applied == last && c.Commit() == last && c.Log().Durable() == last
	n.isUnsettled = n.isUnsettled || !isDone || c.Ending() != nil || !c.IsConfigurationFinal() || c.Configuration().Restore.IsUnderWay()
	n.needsFollowers = n.needsFollowers || d.restore != nil || slices.ContainsFunc(d.followers, (*follower).IsReading)
	n.hasWork = n.hasWork || c.IsWriting() || d.applying || c.Incoming() != nil || c.HoldsVotes()
	n.wakeAt(d.notice.dueAt)
	n.wakeAt(d.spare.dueAt)
}
