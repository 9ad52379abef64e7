package driver

import (
	"cmp"
	"math"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/sleep"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// All that the driver prefers reaches the core through this file.

// conditions returns the preferences for the next step.
func (d *Driver) conditions() core.Conditions {
	t := &d.turn
	conditions := core.Conditions{
		Reluctance:   leading.Reluctance(t, d.peers.HasLostMajority()),
		IsLastResort: d.findings().Bars(finding.Answers),
		IsPostponed:  t.Allowance.LacksElectionSlot,
		Ahead:        d.leading.Ahead(t),
		Strangers:    t.Host.Unasked,
		HasListened:  d.hasListened(),

		// The leader may have chosen before it knew of a divergence.
		DeclinesHandover: t.WithholdsState() && t.ServingLeader() != "",

		AsksForSnapshot: d.state.AsksForSnapshot(t),

		AlignsHeartbeats: t.Host.Links != nil, // the leaders of a host share their writes to a socket
		HoldsJointPhase:  len(t.Followers) > 0 && t.Configuration().IsJoint() && membership.HoldsJointPhase(d.memberFacts()),
		AnnouncedCommit:  d.pace.Announced(),
		MaxTransfers:     math.MaxInt,
		CatchUpRate:      cmp.Or(t.Allowance.SnapshotRate, d.settings.SnapshotRate),
	}
	if t.DiskHangs(t.ElectionTimeout()) {
		conditions.Obstacle = t.DescribeStall()
	}
	if h := t.Handover(); h != nil && h.IsNamed() {
		p := t.Follower(h.To())
		conditions.HoldsHandover = p != nil && p.MayHaveRestarted // its next answer says whether it can serve
	}
	if t.IsHosted {
		conditions.MaxTransfers = int(proto.BoolToUint(t.Allowance.MaySend))
	}
	return conditions
}

// limitFollowers tells the core what it may send to each follower.
func (d *Driver) limitFollowers() {
	t := &d.turn
	for _, p := range t.Followers {
		limit, awaitsHost := d.pace.Limit(t, p), d.awaitsHost(p)
		if d.sleep.RestsUntil(p.ID()) > 0 || awaitsHost {
			limit.SendAt = core.Never
		}
		limit.SkipsTo, limit.MayStream = d.catchUp.Limit(t, p)
		limit.MayStream = limit.MayStream && d.state.MayStream(d.stateFacts())
		if t.Now >= t.HeartbeatDue() {
			restsUntil := d.sleep.PulsesSufficeUntil(t, p, awaitsHost)
			if t.Now < restsUntil {
				p.Slack = t.Links().Period
			}
			limit.HeartbeatAt = max(restsUntil, sleep.AcksSufficeUntil(t, p))
		}
		d.core.SetLimit(p.Progress, limit)
	}
}

func (d *Driver) awaitsHost(p *part.Follower) bool {
	return sleep.AwaitsHost(&d.turn, p) && d.peers.Whereabouts(p.ID()).HasOneAddress
}
