package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/sleep"
	proto "github.com/raft/raft/internal/proto"
)

// What a driver tells package sleep, and what it does in place of the heartbeats that are left out.

// NoticeReceived carries the notice of a peer.
type NoticeReceived proto.RoutedNotice

func (NoticeReceived) IsEvent() {}

// catchUpWithPulses begins a batch of steps. It does what the heartbeats since the last one would have done.
func (d *Driver) catchUpWithPulses(now time.Duration) {
	c := d.core
	if agreement := d.sleep.Agreement(); agreement.Sleeps {
		if link := d.links().From(agreement.Link); link.ID != 0 {
			d.step(now, core.LeaderHeard{At: link.HeardAt})
		} else {
			d.step(now, core.LeaderHeard{At: now - c.ElectionTimeout()})
			d.sleep.WakeFollower()
		}
	}
	for _, p := range d.followers {
		d.catchUpWithFollower(now, p)
	}
	if isUnused := d.isUnused(); d.isAsleep || isUnused {
		d.survey.ledAt = now
		if isUnused {
			d.survey.dueAt = 0
		}
		d.backlog.Update(now, d.position(now))
		d.reads.delivery.update(now, c)
	}
}

// catchUpWithFollower counts the answers to pulses as contact with a follower that has agreed.
func (d *Driver) catchUpWithFollower(now time.Duration, p *follower) {
	timeout := d.core.ElectionTimeout()
	switch pulses := d.sleep.CatchUp(now, d.core.Round(), p.ID(), d.links()); {
	case pulses.HasEnded:
		d.step(now, core.FollowerHeard{ID: p.ID(), At: max(pulses.HeardAt, now-timeout)})
		p.mayHaveRestarted = true
	case pulses.HasAgreed:
		d.step(now, core.FollowerHeard{ID: p.ID(), At: pulses.HeardAt})
		p.slack = d.links().Period
		if now >= pulses.HeardAt+timeout { // a link outlasts such silence only if this process was paused
			p.excusedUntil = now
		}
	case pulses.WasUnasked:
		p.excusedUntil = now
	}
}

// lastPulse returns when a sleeping follower has last heard its leader's host, or 0. Procedures ask before the driver has caught up.
func (d *Driver) lastPulse() time.Duration {
	return d.links().From(d.sleep.Agreement().Link).HeardAt
}

func (d *Driver) handleNotice(now time.Duration, n proto.RoutedNotice) {
	if n.IsOfLeader {
		d.sleep.HandleOffer(n, d.matchesOffer(n), d.links())
	} else if d.sleep.HandleAnswer(now, d.core.Round(), n) {
		d.hasNewState = true
	}
}

// matchesOffer reports whether this node follows the sender of an offer, and has nothing to learn from it or to tell it.
func (d *Driver) matchesOffer(n proto.RoutedNotice) bool {
	c := d.core
	follows := c.Role() == proto.Follower && c.Term() == n.Term && c.Leader() == n.Peer && c.LeaderIncarnation() == n.LeaderIncarnation && !c.IsLeaderGone()
	isInformed := d.backlog.IsConfirmed() && d.reconfiguration.announced == c.Configuration().Index && d.linkReport(d.reachDelay()) == d.toldOfLinks
	return follows && isInformed && c.Settings().Incarnation == n.FollowerIncarnation && c.Log().Last() == n.Last && !d.need().isUnsettled
}

// advanceSleep ends the agreements that the steps have outdated, and makes the offers that are due.
func (d *Driver) advanceSleep(now time.Duration) {
	if d.host.Links == nil {
		return
	}
	if agreement := d.sleep.Agreement(); agreement.Sleeps && !d.matchesOffer(agreement) {
		d.sleep.WakeFollower()
	}
	if d.isIdleLeader() {
		d.isAsleep = d.leadIdly(now)
	} else {
		d.sleep.WakeLeader()
		d.isAsleep = d.sleep.Agreement().Sleeps
	}
	d.finishRollCalls(now)
}

// isIdleLeader reports whether this node leads, and nothing waits for its followers.
func (d *Driver) isIdleLeader() bool {
	if d.core.Role() != proto.Leader {
		return false
	}
	n := d.need()
	return !n.isUnsettled && !n.needsFollowers
}

// leadIdly reports whether this leader sleeps.
func (d *Driver) leadIdly(now time.Duration) bool {
	c, report := d.core, d.supported
	v := sleep.View{
		News: sleep.News{
			Term: c.Term(), Last: c.Log().Last(), ReadRound: c.ReadRound(),
			Reports: [3]uint64{uint64(report.common.kind), uint64(report.common.version), uint64(report.configuration)},
		},
		Group: c.Settings().Group, Incarnation: c.Settings().Incarnation, Round: c.Round(),
		Configuration: c.Configuration(), IsNewsWhole: report.configuration == c.Configuration().Index,
		Links: d.links(), HeartbeatInterval: c.HeartbeatInterval(), ElectionTimeout: c.ElectionTimeout(),
	}
	peers := make([]sleep.Peer, 0, 8) // on the stack
	for _, p := range d.followers {
		peer := d.asSleeper(p)
		peer.HasOneAddress, peer.MayHaveMoved = d.addresses.IsOnlyOneKnown(p.ID()), d.addresses.MayHaveMoved(p.ID())
		peers = append(peers, peer)
	}
	isAsleep := d.sleep.Lead(now, &v, peers)
	for _, p := range d.followers {
		if d.sleep.IsLeftOut(p.ID()) {
			d.addresses.EndSearch(p.ID())
		}
	}
	return isAsleep
}

func (d *Driver) asSleeper(p *follower) sleep.Peer {
	hasTrouble := p.LastError() != "" || p.HasOtherIncarnation() || p.penalty != fitness.None || p.isFull || p.mayHaveRestarted
	return sleep.Peer{
		ID: p.ID(), Incarnation: p.Incarnation(), IsRemoved: p.IsRemoved(),
		IsFit: p.Match() == d.core.Log().Last() && !hasTrouble, IsFailing: p.LastError() != "", AwaitsAck: p.AwaitsAck(), IsFed: p.Transfer() != nil,
		Asked: p.Asked(), Answered: p.Answered(), HeartbeatSentAt: p.HeartbeatSentAt(), Contact: p.Contact(),
	}
}

// endSleep tells the peers of a node that stops.
func (d *Driver) endSleep(err error) {
	d.sleep.WakeFollower()
	d.sleep.WakeLeader()
	d.work.Notices = append(d.work.Notices, d.sleep.TakeNotices()...)
	for _, call := range d.rollCalls {
		d.endWait(call.Done, 0, err)
	}
	d.rollCalls = nil
}

// isUnused reports whether this replica only waits to be added or bootstrapped. It needs no timer either, and thousands
// may wait for their turn.
func (d *Driver) isUnused() bool {
	c := d.core
	if c.Term() > 0 || !d.isHosted || !c.IsNew() || c.IsRemoved() || d.holdsCalls {
		return false
	}
	n := d.need()
	return !n.hasWork && !n.needsFollowers
}

// noLinks is what a node without a host knows.
var noLinks proto.Links

func (d *Driver) links() *proto.Links {
	if d.host.Links == nil {
		return &noLinks
	}
	return d.host.Links
}
