package driver

import (
	"errors"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The facts that decide whether a node is ready, as the driver gathers them.

// stallTimeouts is for how many election timeouts the applied index of a ready node may stand still.
const stallTimeouts = 40

// backlog follows the applied index on its way to the leader's commit index.
type backlog struct {
	first proto.Index // the leader's commit index when this node first learned it; 0 until then

	target       proto.Index   // a commit index that the state machine works towards; 0: none
	targetAt     time.Duration // when the leader had it
	currentUntil time.Duration // an election timeout after the leader had the last target that is applied

	applied proto.Index   // at the last check
	movedAt time.Duration // when that last grew, or had nothing to wait for

	question *proto.ForwardRequest // for the commit index of a leader of an earlier release; nil: none is under way
	askAt    time.Duration         // no further one before
}

// leaderCommit is what a follower knows about the commit index of its leaders.
type leaderCommit struct {
	index       proto.Index // the highest that any has stated since the start
	isConfirmed bool        // one of them had committed an entry of its term by then
	isOmitted   bool        // the last heartbeat stated none, so its sender runs an earlier release
}

func (l *leaderCommit) raise(index proto.Index) { l.index = max(l.index, index) }

// confirm records an index that covers all that was committed before this node started.
func (l *leaderCommit) confirm(index proto.Index) { l.index, l.isConfirmed = max(l.index, index), true }

// record records Heartbeat.LeaderCommit.
func (l *leaderCommit) record(stated proto.Index) {
	l.isOmitted = stated == 0
	if stated > core.FoundingIndex {
		l.confirm(stated)
	}
}

// statedCommit returns Heartbeat.LeaderCommit. A new leader's commit index may lie far behind the
// writes that were acknowledged, until it commits an entry of its term (§6.4).
func (d *Driver) statedCommit() proto.Index {
	c := d.core
	if !c.CommittedInTerm() {
		return core.FoundingIndex
	}
	return c.Commit()
}

// highestCommit returns the highest index that this node knows to be committed.
func (d *Driver) highestCommit() proto.Index { return max(d.core.Commit(), d.leaderCommit.index) }

// reachableCommit returns how far this node can expect to apply. Without a leader no entries arrive.
func (d *Driver) reachableCommit() proto.Index {
	c := d.core
	if c.Leader() == "" {
		return c.Commit()
	}
	return d.highestCommit()
}

// advanceReadiness updates the facts, and sets this node's penalty.
func (d *Driver) advanceReadiness(now time.Duration) {
	d.updateBacklog(now)
	d.advanceDivergence(now)
	d.updateDiverged()
	d.penalty = d.ownPenalty(now)
}

func (d *Driver) updateBacklog(now time.Duration) {
	c, b := d.core, &d.backlog
	commit := d.reachableCommit()
	if d.applied != b.applied || d.applied >= commit || d.isRestoring() {
		b.applied, b.movedAt = d.applied, now
	}
	if b.first == 0 && (d.leaderCommit.isConfirmed || c.Role() == proto.Leader && c.CommittedInTerm()) {
		b.first = d.highestCommit()
	}
	if c.Leader() == "" {
		return
	}
	statedAt := c.LeaderHeardAt()
	if c.Role() == proto.Leader {
		statedAt = now
	}
	switch timeout := c.ElectionTimeout(); {
	case d.applied >= commit:
		b.target, b.currentUntil = 0, statedAt+timeout
	case b.target == 0:
		b.target, b.targetAt = commit, statedAt
	case d.applied >= b.target:
		b.target, b.targetAt, b.currentUntil = commit, statedAt, b.targetAt+timeout
	}
}

// isRestoring reports whether a snapshot is arriving, or is replacing the log or the state, or a backup is being tried.
func (d *Driver) isRestoring() bool {
	return d.core.Incoming() != nil || d.core.IsInstalling() || d.compaction.restoring > 0 || d.compaction.isPartial || d.isTrying
}

// isCatchingUp reports whether the state machine may lack entries that were committed when this node started.
func (d *Driver) isCatchingUp(applied proto.Index) bool {
	c := d.core
	if d.backlog.first == 0 {
		return c.Leader() != "" || applied < c.Commit()
	}
	return applied < min(d.backlog.first, d.reachableCommit())
}

// isStalled reports whether committed entries have waited for long, and none was applied.
func (d *Driver) isStalled(now time.Duration) bool {
	return d.applied < d.reachableCommit() && now >= d.backlog.movedAt+stallTimeouts*d.core.ElectionTimeout()
}

// isSlow reports whether the state machine may lack entries that were committed an election timeout ago.
func (d *Driver) isSlow(now time.Duration) bool {
	return d.applied < d.reachableCommit() && now >= d.backlog.currentUntil
}

// ownPenalty rates this node as a leader. Under heavy load a healthy node lags by many entries for a
// moment, so that counts in full only if the node is slow too.
func (d *Driver) ownPenalty(now time.Duration) penalty {
	c := d.core
	own := proto.Condition{
		DiskStalled: d.diskHangs(now, c.ElectionTimeout()),
		Restoring:   d.isRestoring(),
		Lag:         proto.LagBetween(d.applied, d.highestCommit()),
		CatchingUp:  d.isCatchingUp(d.applied) && d.applied < d.highestCommit(),
		Stalled:     d.isStalled(now),
		Diverged:    c.IsDiverged(),
	}
	if c.Role() == proto.Leader {
		own.DiskStalled, own.Restoring = false, d.compaction.restoring > 0 // stalledDisk has its own limit
	}
	switch isSlow, isBehind := d.isSlow(now), own.IsBehind(0); {
	case own.Diverged:
		return penaltyDiverged
	case own.DiskStalled, own.Restoring, c.WithholdsNeededSnapshot(), now < d.consentWithheldUntil, d.asksForRepair, d.rebuild.retryAt > 0,
		d.room.isExhausted && d.isLongFull(now) && !d.sharesShortage(now),
		isSlow && (isBehind || d.wasElectedBehind()):
		return penaltyUnready
	case isSlow, isBehind, c.WithholdsState(), d.damage != nil, d.isLongFull(now):
		return penaltySlow
	case d.rescue.upTo > 0 && c.Role() != proto.Leader: // so that its leader does not count on this copy
		return penaltySlow
	case d.host.IsDraining && c.Settings().Group == 0: // its leader may get no pulses
		return penaltySlow
	default:
		return noPenalty
	}
}

// wasElectedBehind reports whether this node leads without having been named, and still applies the
// entries of earlier leaders. Until that ends it answers no caller.
func (d *Driver) wasElectedBehind() bool {
	c := d.core
	term, _ := c.Log().Term(d.applied + 1)
	return c.Role() == proto.Leader && !c.WasNamed() && term < c.Term()
}

// askForCommit asks a leader of an earlier release for its commit index, as a read does. Its
// heartbeats state no more than this node has acknowledged.
func (d *Driver) askForCommit(now time.Duration) {
	c, b := d.core, &d.backlog
	if !d.leaderCommit.isOmitted || c.Role() != proto.Follower || c.Leader() == "" || b.question != nil || now < b.askAt {
		return
	}
	b.question, b.askAt = d.readRequest(proto.ReadLinearizable), now+c.ElectionTimeout()
	d.work.Requests = append(d.work.Requests, core.Request{To: c.Leader(), Message: b.question, Term: c.Term()})
}

// handleCommitAnswer records the leader's commit index. After a loss or a refusal the question is
// repeated. If the transport cannot forward at all, this node's own index has to do.
func (d *Driver) handleCommitAnswer(e *core.ResponseReceived) {
	c := d.core
	d.backlog.question = nil
	var timeout interface{ Timeout() bool }
	switch r, ok := e.Response.(*proto.ForwardResponse); {
	case ok && r.Code == proto.CodeOK:
		d.leaderCommit.confirm(r.Index)
	case !ok && !proto.IsRetryable(e.Err) && !errors.As(e.Err, &timeout):
		d.leaderCommit.confirm(c.Commit())
	}
}

// awaitsPromotion reports whether this node is meant to vote, and no committed configuration has made
// its present disk a voter. Where the log states no intent, the node's own settings decide.
func (d *Driver) awaitsPromotion() bool {
	c, asks := d.core, d.settings.AsksToVote || d.settings.ReturnsAs == proto.Voter
	committed, own := c.ConfigurationAt(c.Commit()), c.Configuration().Origins[c.ID()]
	isUnnamed := own.Disk == 0 && own.Added > 0 && c.Configuration().Index >= d.reconfiguration.announced // by a leader of version 0.1.0
	switch s := committed.Slot(c.ID()); {
	case !c.Counts(c.Configuration()) && !isUnnamed:
		return asks
	case !s.IsMember(), s.Added != own.Added: // its addition is not committed yet
		latest := c.Configuration().Slot(c.ID())
		return asks || latest.Intent.Role == proto.Voter || own.Added > 0 && latest.Role == proto.Voter
	case committed.IsVoter(s.ID):
		return false
	case s.Intent.Role != 0:
		return s.Intent.Role == proto.Voter
	default:
		return asks && s.Added > 0 // a founder that does not vote was demoted
	}
}

// explainReadiness adds the reasons why the node is not ready to a status.
func (d *Driver) explainReadiness(now time.Duration, s *proto.Status) {
	if d.backlog.first > 0 {
		s.LeaderCommitIndex = d.highestCommit()
	}
	if d.isCatchingUp(s.AppliedIndex) {
		s.Addf(proto.CauseCatchingUp, "it is catching up after its start")
	}
	if d.isStalled(now) {
		s.Addf(proto.CauseApplyStalled, "entry %d is committed, and nothing has been applied for %v", d.applied+1,
			(now - d.backlog.movedAt).Round(time.Second))
	}
	if d.awaitsPromotion() {
		s.Addf(proto.CauseNotVoting, "it is meant to vote, and is not a voter yet")
	}
}
