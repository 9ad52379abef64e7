package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/sleep"
	"github.com/raft/raft/internal/proto/finding"
)

// When a driver is advanced next, which results can wait until then, and whether its group sleeps.

func (d *Driver) need() part.Need {
	t, n := &d.turn, part.Need{Now: d.turn.Now, Deadline: core.Never}
	n.IsUnsettled = t.Ending() != nil || !t.IsConfigurationFinal() || t.Restore().IsUnderWay()
	n.HasWork = t.IsWriting() || t.Incoming() != nil || t.HoldsVotes()
	n.HasCallers = len(d.commands.waiting) > 0
	d.state.AddNeed(t, &n)
	d.room.AddNeed(&n)
	d.reads.AddNeed(&n)
	d.members.AddNeed(t, &n)
	d.peers.AddNeed(t, &n)
	d.feed.AddNeed(t, &n)
	d.restore.AddNeed(t, &n)
	d.comparison.AddNeed(t, d.leading.AwaitsSlot(), &n)
	d.leading.AddNeed(t, &n) // a replica in line for an election keeps a timer for those, and needs none for what follows
	n.IsUnsettled = n.IsUnsettled || t.Finished() != t.Log().Last() || t.Applied != t.Commit()
	d.sleep.AddNeed(&n)
	if t.Leads() {
		d.pace.AddNeed(&n)
		d.catchUp.AddNeed(t, &n)
		if t.IsAsleep {
			d.leading.AddSleeperNeed(d.leadingFacts(), &n)
		}
	}
	return n
}

// Deadline returns when the driver must be advanced at the latest. The core needs no ticks while pulses stand for heartbeats.
func (d *Driver) Deadline() time.Duration {
	switch t, n := &d.turn, d.need(); {
	case t.IsAsleep && n.HasWork:
		return min(n.Deadline, n.Now+t.HeartbeatInterval())
	case t.IsAsleep || d.isUnused() || d.findings().Bars(finding.Votes):
		return n.Deadline
	case n.HasWork:
		return min(n.Deadline, t.Deadline())
	default:
		return min(n.Deadline, max(t.Deadline(), d.idleUntil()))
	}
}

// idleUntil returns until when an idle leader has nothing to send, or 0.
func (d *Driver) idleUntil() time.Duration {
	t := &d.turn
	until := d.sleep.NextOffer(t)
	if !t.Allowance.IsBusy || until == 0 {
		return 0
	}
	for _, p := range t.Followers {
		until = min(until, d.sleep.PulsesSufficeUntil(t, p, sleep.AwaitsHost(t, p)))
	}
	return min(until, t.Now+t.ElectionTimeout())
}

// isUnused reports whether this replica only waits to be added or bootstrapped. It needs no timer either, and thousands
// may wait for their turn.
func (d *Driver) isUnused() bool {
	if t := &d.turn; t.Term() > 0 || !t.IsHosted || !t.IsNew() || t.IsRemoved() || t.HoldsCalls {
		return false
	}
	n := d.need()
	return !n.HasWork && !n.NeedsFollowers
}

// Deferrable returns what may wait for the next batch of steps.
func (d *Driver) Deferrable() pacing.Deferrable {
	if !d.isApplierServed() {
		return pacing.Deferrable{}
	}
	return d.pace.Deferrable(&d.turn, d.ProposalCapacity() > 0)
}

// isApplierServed reports whether the applier has got all committed entries, and nothing waits for it.
func (d *Driver) isApplierServed() bool {
	t := &d.turn
	return d.state.HandedOut(t) == t.Commit() && !d.reads.AwaitsApplier() && !d.state.AwaitsApplier(t)
}

// WantsReads reports whether reads may leave the inbox, see [reading.Reads.WantsMore].
func (d *Driver) WantsReads() bool { return d.reads.WantsMore(&d.turn) }
