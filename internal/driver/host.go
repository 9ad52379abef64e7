package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/catchup"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/sleep"
	proto "github.com/raft/raft/internal/proto"
)

// What a replica has of its host: budgets, shared connections, and pulses in place of heartbeats.

// SeeHost sets what the next steps know of the host. It must be at least as new as their events.
func (d *Driver) SeeHost(h part.Host) { d.turn.Host = h }

// Allow limits the steps that follow.
func (d *Driver) Allow(a part.Allowance) {
	d.turn.Allowance, d.turn.IsHosted = a, true
	d.room.Allow(&a.Grant, d.state.Stored(&d.turn))
}

// Demand returns what the last step has left in use or waiting.
func (d *Driver) Demand(now time.Duration) part.Demand {
	defer d.setNow(d.setNow(now))
	t := &d.turn
	demand := part.Demand{CachedBytes: t.Log().CachedBytes(), ProposedBytes: d.commands.unfinishedBytes, FinishedBytes: d.commands.finishedBytes}
	if !t.Leads() {
		demand.ReceivedBytes = int(t.Log().BytesAfter(t.Log().Durable()))
	}
	demand.Writes, demand.WritesLater = d.state.Demand(d.stateFacts())
	d.leading.AddDemand(t, d.sleep.HasRollCalls(), &demand)
	d.room.AddDemand(t, &demand)
	catchup.AddDemand(t, d.viewOfCatchUp(), &demand)
	return demand
}

// RefuseStalledRequests returns refusals for the entries and chunks whose answers wait for a write that lacks disk space. A
// replica on a host sends them after the replies of each step. That wait has no bound, and other groups would share it:
// their answers follow in order, and an unanswered request holds receive budget. A refusal promises nothing.
func (d *Driver) RefuseStalledRequests() []core.Reply {
	if !d.room.WriteWaits() {
		return nil
	}
	return d.core.RefuseAcks(fmt.Errorf("%w: a write of node %s is waiting for disk space", proto.ErrDiskFull, d.core.ID()))
}

// ReadyAck returns the acknowledgement that the end of the write would release, if that event would cause nothing else. The
// event may then wait for the leader's next message. The host counts the entries twice meanwhile, so they must be few.
func (d *Driver) ReadyAck() core.ReadyAck {
	t := &d.turn
	if !t.Allowance.IsBusy || d.room.WriteWaits() {
		return core.ReadyAck{}
	}
	ack := d.core.ReadyAck()
	if ack.Respond == nil || !d.isApplierServed() || t.Log().BytesAfter(t.Log().Durable()) > min(pacing.SmallBatchBytes, d.room.BelowCeiling()/64) {
		return core.ReadyAck{}
	}
	return ack
}

// NoteAckTaken records that the last ReadyAck is being sent.
func (d *Driver) NoteAckTaken() { d.core.NoteAckTaken() }

// catchUpWithPulses begins a batch of steps. It does what the heartbeats since the last one would have done.
func (d *Driver) catchUpWithPulses() {
	t := &d.turn
	if d.sleep.Agreement().Sleeps {
		d.step(d.sleep.LeaderHeard(t))
	}
	for _, p := range t.Followers {
		switch pulses := d.sleep.CatchUp(t, p.ID()); {
		case pulses.HasEnded:
			d.step(core.FollowerHeard{ID: p.ID(), At: max(pulses.HeardAt, t.Now-t.ElectionTimeout())})
			p.MayHaveRestarted = true
		case pulses.HasAgreed:
			d.step(core.FollowerHeard{ID: p.ID(), At: pulses.HeardAt})
			p.Slack = t.Links().Period
			if t.Now >= pulses.HeardAt+t.ElectionTimeout() { // a link outlasts such silence only if this process was paused
				p.ExcusedUntil = t.Now
			}
		case pulses.WasUnasked:
			p.ExcusedUntil = t.Now
		}
	}
	if isUnused := d.isUnused(); t.IsAsleep || isUnused {
		d.peers.Wake(t.Now, isUnused)
		d.lag.Wake(d.lagFacts())
		d.reads.Wake(t)
	}
}

func (d *Driver) receiveNotice(n proto.RoutedNotice) {
	if n.IsOfLeader {
		d.sleep.HandleOffer(n, d.matchesOffer(n), d.turn.Links())
	} else if d.sleep.HandleAnswer(&d.turn, n) {
		d.comparison.NoteWoken()
	}
}

// matchesOffer reports whether this node follows the sender of an offer, and has nothing to learn from it or to tell it.
func (d *Driver) matchesOffer(n proto.RoutedNotice) bool {
	t := &d.turn
	return sleep.IsOfLeader(t, n) && d.lag.IsConfirmed() && d.standing.IsCurrent(t) && !d.peers.HasNews(t) && !d.need().IsUnsettled
}

// advanceSleep ends the agreements that the steps have outdated, and makes the offers that are due.
func (d *Driver) advanceSleep() {
	t := &d.turn
	if t.Host.Links == nil {
		return
	}
	if agreement := d.sleep.Agreement(); agreement.Sleeps && !d.matchesOffer(agreement) {
		d.sleep.WakeFollower()
	}
	var n part.Need
	if t.Leads() {
		n = d.need()
	}
	if t.Leads() && !n.IsUnsettled && !n.NeedsFollowers {
		t.IsAsleep = d.leadIdly()
	} else {
		d.sleep.WakeLeader()
		t.IsAsleep = d.sleep.Agreement().Sleeps
	}
	d.followSleep()
	d.sleep.FinishRollCalls(t)
}

// leadIdly reports whether this leader sleeps.
func (d *Driver) leadIdly() bool {
	kind, version, isKnown := d.members.Support(d.turn.Configuration().Index)
	return d.sleep.Lead(&d.turn, sleep.Support{Kind: kind, Version: version, IsKnown: isKnown})
}

// followSleep records which followers get no heartbeats.
func (d *Driver) followSleep() {
	for _, p := range d.turn.Followers {
		p.IsAsleep, p.IsLeftOut = d.sleep.HasAgreed(p.ID()), d.sleep.IsLeftOut(p.ID())
	}
}
