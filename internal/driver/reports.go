package driver

import (
	"math"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Heartbeats and their answers carry reports that no rule of Raft needs. The driver writes them into what the core sends, and
// reads them once the core has accepted a message.

// writeReports completes the heartbeats and the answers that are about to leave.
func (d *Driver) writeReports() {
	t := &d.turn
	interval, timeout := uint64(t.HeartbeatInterval()), uint64(t.ElectionTimeout())
	for i := range t.Requests {
		if t.RetainedFrom() > 0 {
			d.feed.Offer(t, &t.Requests[i])
		}
		if beat, ok := t.Requests[i].Message.(*proto.Heartbeat); ok {
			beat.Interval, beat.Timeout = interval, timeout
			beat.CommonKind, beat.CommonVersion, _ = d.members.Support(beat.Configuration)
			beat.LeaderCommit, beat.OtherCluster, beat.DiffersAt = statedCommit(t), d.peers.SeesOther(), d.comparison.DiffersAt(t, beat.To)
			beat.OthersHaveSpace = d.room.AcceptsWithout(t, beat.To)
		}
	}
	for i := range t.Replies {
		if answer, ok := t.Replies[i].Response.(*proto.HeartbeatResponse); ok {
			answer.Interval, answer.Timeout = interval, timeout
			answer.LastKind, answer.Version = proto.LastKind, d.members.Version()
			answer.Handicap, answer.DiskFull, answer.Room, answer.RestoreRoom = uint8(t.Penalty), d.room.IsFull(), d.room.Stated(), d.room.StatedForRestore()
			answer.SaveWait, answer.ApplyWait = uint64(d.lag.SaveWait(t.Now)), uint64(d.lag.ApplyWait(t.Now))
			answer.TakesStreams, answer.LacksState = true, d.state.RestoresByItself(t)
			d.peers.Report(t, answer)
			if t.IsWitness() {
				d.witnessRoom().Write(answer)
			}
		}
	}
}

// statedCommit returns Heartbeat.LeaderCommit. A new leader's commit index may lie far behind the
// writes that were acknowledged, until it commits an entry of its term (§6.4).
func statedCommit(t *part.Turn) proto.Index {
	if !t.CommittedInTerm() {
		return core.BootstrapIndex
	}
	return t.Commit()
}

// readLeaderReport reads a heartbeat of this node's leader. answer is nil if the core has refused it.
func (d *Driver) readLeaderReport(beat *proto.Heartbeat, answer *proto.HeartbeatResponse) {
	if beat.LeaderCommit > core.BootstrapIndex {
		d.lag.Confirm(beat.LeaderCommit)
	}
	d.peers.NoteLeaderSeesOther(beat.OtherCluster)
	d.room.NoteLeaderReport(beat.OthersHaveSpace)
	d.members.ReadSupport(beat)
	d.comparison.NoteFinding(beat.From, beat.DiffersAt)
	if answer != nil {
		answer.DiffersAt = d.comparison.DiffersAt(&d.turn, beat.From)
	}
}

// readFollowerReport reads an answer to a heartbeat of this leader. answered is the last round that was answered before it.
func (d *Driver) readFollowerReport(p *part.Follower, beat *proto.Heartbeat, answer *proto.HeartbeatResponse, answered uint64) {
	t, handicap := &d.turn, fitness.Penalty(answer.Handicap)
	if answer.Round >= answered {
		d.comparison.NoteReport(t, p, handicap, answered == 0)
		noteFullness(t, p, answer.DiskFull)
		d.room.NoteFollowerReport(t, p, answer.Room)
		p.Handicap, p.MayHaveRestarted, p.CannotCall, p.RestoreRoom, p.Reach = handicap, false, answer.CannotCall, answer.RestoreRoom, durationOf(answer.Reach)
		p.SaveWait, p.ApplyWait = fitness.Past{Took: durationOf(answer.SaveWait), At: t.Now}, fitness.Past{Took: durationOf(answer.ApplyWait), At: t.Now}
		if m := &p.Machine; answer.Round > m.Round {
			m.IsKnown, m.IsLacking = true, answer.LacksState
			m.Applied.Read(t.Now, fitness.Report{Commit: beat.LeaderCommit, Penalty: handicap, Wait: p.ApplyWait.Took, Timeout: durationOf(answer.Timeout)})
		}
		if p.IsWitness() && !p.IsRemoved() {
			d.witness.NoteReport(answer)
		}
	}
	p.LastKind, p.Version, p.IsHasty, p.Slack = answer.LastKind, answer.Version, answer.Timeout < uint64(t.ElectionTimeout()), 0
	if !p.IsRemoved() {
		d.comparison.NoteFinding(p.ID(), answer.DiffersAt)
	}
	if t.IsAfterReads(answer.Round) {
		p.PausedUntil = 0
	}
}

func durationOf(nanoseconds uint64) time.Duration {
	return time.Duration(min(nanoseconds, math.MaxInt64))
}
