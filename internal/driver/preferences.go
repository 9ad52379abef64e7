package driver

import (
	"cmp"
	"math"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/membership"
	"github.com/raft/raft/internal/driver/sleep"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
)

// All that the driver prefers reaches the core through this file.

// setConditions writes the preferences for the next step in place, because copying them would take longer than most steps.
func (d *Driver) setConditions() {
	t, c := &d.turn, d.core.Conditions()
	c.Obstacle = ""
	if t.DiskHangs(t.ElectionTimeout()) {
		c.Obstacle = t.DescribeStall()
	}
	c.Reluctance, c.Ahead = leading.Reluctance(t, d.peers.HasLostMajority()), d.leading.Ahead(t)
	c.IsLastResort, c.IsPostponed = d.findings().Bars(finding.Answers), t.Allowance.LacksElectionSlot
	c.DeclinesHandover = t.WithholdsState() && t.ServingLeader() != "" // the leader may have chosen before it knew of a divergence
	c.AsksForSnapshot = d.state.AsksForSnapshot(t)
	c.Strangers, c.HasListened = t.Host.Unasked, d.hasListened()

	c.HoldsHandover = false
	if h := t.Handover(); h != nil && h.IsNamed() {
		p := t.Follower(h.To())
		c.HoldsHandover = p != nil && p.MayHaveRestarted // its next answer says whether it can serve
	}
	c.HoldsJointPhase = len(t.Followers) > 0 && len(t.Configuration().Outgoing) > 0 && membership.HoldsJointPhase(d.memberFacts())
	c.AlignsHeartbeats = t.Host.Links != nil // the leaders of a host share their writes to a socket
	c.AnnouncedCommit, c.CommitsWait = d.pace.Announced(), d.pace.CommitsWait(t)
	c.MaxTransfers, c.CatchUpRate = math.MaxInt, cmp.Or(t.Allowance.SnapshotRate, d.settings.SnapshotRate)
	if t.IsHosted {
		c.MaxTransfers = int(proto.BoolToUint(t.Allowance.MaySend))
	}
}

// limitFollowers tells the core what it may send to each follower.
func (d *Driver) limitFollowers() {
	t := &d.turn
	for _, p := range t.Followers {
		limit, awaitsHost := d.pace.Limit(t, p), sleep.AwaitsHost(t, p)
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
