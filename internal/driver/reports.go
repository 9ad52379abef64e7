package driver

import (
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/witness"
	proto "github.com/raft/raft/internal/proto"
)

// Heartbeats and their answers carry reports that no rule of Raft needs. The driver writes them into what the core sends, and
// reads them once the core has accepted a message.

// writeReports completes the heartbeats and the answers that are about to leave.
func (d *Driver) writeReports(now time.Duration, m *core.Messages) {
	c := d.core
	interval, timeout := uint64(c.HeartbeatInterval()), uint64(c.ElectionTimeout())
	for i := range m.Requests {
		if beat, ok := m.Requests[i].Message.(*proto.Heartbeat); ok {
			common := d.supported.of(beat.Configuration)
			beat.Interval, beat.Timeout = interval, timeout
			beat.CommonKind, beat.CommonVersion = uint64(common.kind), uint64(common.version)
			beat.LeaderCommit, beat.OtherCluster, beat.DiffersAt = d.statedCommit(), d.survey.leaderSeesOther, d.differsAt(beat.To)
			beat.OthersHaveSpace = d.acceptsCommandsWithout(now, beat.To)
		}
	}
	for i := range m.Replies {
		if answer, ok := m.Replies[i].Response.(*proto.HeartbeatResponse); ok {
			answer.Interval, answer.Timeout = interval, timeout
			answer.LastKind, answer.Version = proto.LastKind, uint64(d.version)
			answer.Handicap, answer.DiskFull, answer.Room = uint8(d.penalty), d.space.IsFull(), d.space.Stated()
			answer.RestoreRoom = d.space.StatedForRestore()
			delay := d.reachDelay()
			answer.Reach, answer.SaveWait, answer.ApplyWait = uint64(delay), uint64(d.saves.Worst(now)), uint64(d.applies.Worst(now))
			d.toldOfLinks = d.linkReport(delay)
			answer.CannotCall, answer.TakesStreams, answer.LacksState = d.toldOfLinks.hasLostLeader, true, d.restoresByItself()
			if c.IsWitness() {
				d.witnessRoom().Write(answer)
			}
		}
	}
}

// readLeaderReport reads a heartbeat of this node's leader. answer is nil if the core has refused it.
func (d *Driver) readLeaderReport(beat *proto.Heartbeat, answer *proto.HeartbeatResponse) {
	if beat.LeaderCommit > core.BootstrapIndex {
		d.backlog.Confirm(beat.LeaderCommit)
	}
	d.survey.leaderSeesOther, d.shortage.isOwn = beat.OtherCluster, beat.OthersHaveSpace
	d.supported = supportReportIn(beat)
	d.recordDivergenceReport(beat.From, beat.DiffersAt)
	if answer != nil {
		answer.DiffersAt = d.differsAt(beat.From)
	}
}

// readFollowerReport reads an answer to a heartbeat of this leader. answered is the last round that was answered before it.
func (d *Driver) readFollowerReport(now time.Duration, p *follower, beat *proto.Heartbeat, answer *proto.HeartbeatResponse, answered uint64) {
	if answer.Round >= answered {
		d.recordPenalty(p, fitness.Penalty(answer.Handicap), answered == 0)
		d.recordFullness(now, p, answer.DiskFull)
		p.space, p.cannotCall = answer.Room, answer.CannotCall
		p.restoreSpace = answer.RestoreRoom
		p.state.read(now, beat, answer)
		if p.IsWitness() && !p.IsRemoved() {
			d.care.marks.Room = witness.RoomIn(answer)
		}
		p.pace = pace{durationOf(answer.Reach), fitness.Past{Took: durationOf(answer.SaveWait), At: now}, fitness.Past{Took: durationOf(answer.ApplyWait), At: now}}
	}
	p.lastKind, p.version = answer.LastKind, versionDigest(answer.Version)
	p.isHasty, p.slack = answer.Timeout < uint64(d.core.ElectionTimeout()), 0
	if !p.IsRemoved() {
		d.recordDivergenceReport(p.ID(), answer.DiffersAt)
	}
	if d.core.IsAfterReads(answer.Round) {
		p.pausedUntil = 0
	}
}

func durationOf(nanoseconds uint64) time.Duration {
	return time.Duration(min(nanoseconds, math.MaxInt64))
}

// statedCommit returns Heartbeat.LeaderCommit. A new leader's commit index may lie far behind the
// writes that were acknowledged, until it commits an entry of its term (§6.4).
func (d *Driver) statedCommit() proto.Index {
	c := d.core
	if !c.CommittedInTerm() {
		return core.BootstrapIndex
	}
	return c.Commit()
}
