package driver

import (
	"cmp"
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// All that the driver prefers reaches the core through this file.

// conditions returns the preferences for the next step.
func (d *Driver) conditions(now time.Duration) core.Conditions {
	c := d.core
	conditions := core.Conditions{
		Reluctance:   int(d.electionPenalty()),
		IsLastResort: d.findings().Bars(finding.Answers),
		IsPostponed:  d.allowance.LacksElectionSlot,
		Ahead:        d.currentOrder().ahead,
		Unheard:      d.host.Unasked,
		HasListened:  d.hasListened(),

		// The leader may have chosen before it knew of a divergence.
		DeclinesHandover: c.WithholdsState() && d.servingLeader() != "",

		AlignsHeartbeats: d.host.Links != nil, // the leaders of a host share their writes to a socket
		HoldsJointPhase:  d.holdsJointPhase(now),
		AnnouncedCommit:  d.notice.index,
		MaxTransfers:     math.MaxInt,
		CatchUpRate:      cmp.Or(d.allowance.SnapshotRate, d.settings.SnapshotRate),
	}
	if d.diskHangs(now, c.ElectionTimeout()) {
		conditions.Obstacle = d.describeStall(now)
	}
	if h := c.Handover(); h != nil && h.IsNamed() {
		p := d.follower(h.To())
		conditions.HoldsHandover = p != nil && p.mayHaveRestarted // its next answer says whether it can serve
	}
	if d.isHosted {
		conditions.MaxTransfers = int(proto.BoolToUint(d.allowance.MaySend))
	}
	return conditions
}

// limitFollowers tells the core what it may send to each follower.
func (d *Driver) limitFollowers(now time.Duration) {
	for _, p := range d.followers {
		limit := core.Limit{SendAt: d.nextEntries(p), Bytes: d.allowance.InflightBytes, AwaitsCommit: now < p.promptUntil}
		if p.isFull {
			limit.BatchBytes = fullFollowerBatch
		}
		d.limitSnapshots(now, p, &limit)
		if now >= d.core.HeartbeatDue() {
			limit.HeartbeatAt = d.nextHeartbeat(now, p)
		}
		d.core.SetLimit(p.Progress, limit)
	}
}

// nextEntries returns from when a follower gets entries.
func (d *Driver) nextEntries(p *follower) time.Duration {
	switch {
	case d.sleep.RestsUntil(p.ID()) > 0, d.awaitsHost(p):
		return core.Never
	case d.awaitsSpareBatch(p):
		return max(d.spare.dueAt, p.pausedUntil)
	default:
		return p.pausedUntil
	}
}

// nextHeartbeat returns when a follower needs its next heartbeat. It is called when a round is due.
func (d *Driver) nextHeartbeat(now time.Duration, p *follower) time.Duration {
	restsUntil := d.restsUntil(p)
	if now < restsUntil {
		p.slack = d.links().Period
	}
	return max(restsUntil, d.acksSufficeUntil(p))
}

// restsUntil returns until when a follower needs no heartbeat, because the pulses to its host show as much.
func (d *Driver) restsUntil(p *follower) time.Duration {
	c, until := d.core, d.sleep.RestsUntil(p.ID())
	switch {
	case d.awaitsHost(p):
		return max(until, p.HeartbeatSentAt()+c.ElectionTimeout())
	case d.allowance.IsBusy && c.Settings().Lease == 0 && !p.isHasty:
		return max(until, d.sleep.NextRareHeartbeat(d.asSleeper(p), d.links(), c.HeartbeatInterval()))
	default:
		return until
	}
}

// awaitsHost reports whether a busy host has not heard a follower's host since a heartbeat to it has failed. The pulses
// will show when it is back. Thousands of groups that each kept trying would leave no time for those that must elect.
func (d *Driver) awaitsHost(p *follower) bool {
	if !d.allowance.IsBusy || p.LastError() == "" {
		return false
	}
	link := d.links().To(p.ID())
	return (link.ID != 0 || link.IsAbsent) && link.HeardAt < p.HeartbeatSentAt() && p.Contact() < p.HeartbeatSentAt() && d.addresses.IsOnlyOneKnown(p.ID())
}

// idleUntil returns until when an idle leader has nothing to send, or 0.
func (d *Driver) idleUntil() time.Duration {
	until := d.sleep.NextOffer(d.core.HeartbeatInterval())
	if !d.allowance.IsBusy || until == 0 {
		return 0
	}
	for _, p := range d.followers {
		until = min(until, d.restsUntil(p))
	}
	return min(until, d.advancedAt+d.core.ElectionTimeout())
}

// acksSufficeUntil returns for how long a follower's acknowledgements show what a heartbeat would. Heartbeats say more than
// that, and do not queue behind entries, so there are still several in each election timeout.
func (d *Driver) acksSufficeUntil(p *follower) time.Duration {
	s := d.core.Settings()
	if !d.allowance.IsBusy || s.Lease > 0 || p.Answered() < p.Asked() || p.LastError() != "" || p.IsRemoved() || p.HasOtherIncarnation() {
		return 0
	}
	return min(p.LastAck()+2*s.HeartbeatInterval, p.HeartbeatSentAt()+s.ElectionTimeout*9/20-s.HeartbeatInterval+1)
}
