package driver

import (
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// The facts that decide whether a node is ready, as the driver gathers them.

// advanceReadiness updates the facts, and sets this node's penalty.
func (d *Driver) advanceReadiness(now time.Duration) {
	position := d.position(now)
	d.backlog.Update(now, position)
	d.advanceWaits(now, position)
	if !d.awaitsFirstCommit() {
		d.uncommittedSince = 0
	} else if d.uncommittedSince == 0 {
		d.uncommittedSince = now
	}
	d.advanceDivergence(now)
	d.updateDiverged()
	d.penalty = max(d.backlog.Penalty(now, position, d.wasElectedBehind()), d.penaltyForTrouble(now))
}

func (d *Driver) position(now time.Duration) fitness.Position {
	c := d.core
	p := fitness.Position{
		Applied: d.applied, Commit: c.Commit(), Last: c.Log().Last(), HasLeader: c.Leader() != "", LeaderHeardAt: c.LeaderHeardAt(),
		IsRestoring: d.isRestoring(), ElectionTimeout: c.ElectionTimeout(),
	}
	if c.Role() == proto.Leader {
		p.LeaderHeardAt, p.LeadsCommitted = now, c.CommittedInTerm()
	}
	return p
}

// isRestoring reports whether a snapshot is arriving, or is replacing the log or the state, or a backup is being checked.
func (d *Driver) isRestoring() bool {
	return d.core.Incoming() != nil || d.core.IsInstalling() || d.compaction.restoring > 0 || d.compaction.isPartial || d.isChecking
}

// penaltyForTrouble returns this node's penalty as a leader for everything but its backlog.
func (d *Driver) penaltyForTrouble(now time.Duration) fitness.Penalty {
	c := d.core
	isLeader := c.Role() == proto.Leader
	switch {
	case c.WithholdsState():
		return fitness.Diverged
	case !isLeader && (d.diskHangs(now, c.ElectionTimeout()) || d.isRestoring()), // stalledDisk has the limit of a leader
		d.compaction.restoring > 0, d.asksForRepair, d.rebuild.retryAt > 0,
		d.space.IsExhausted() && d.isLongFull(now) && !d.sharesShortage(now) && !d.hasRestoreCaller():
		return fitness.Unready
	case d.damage != nil, d.isLongFull(now):
		return fitness.Slow
	case d.rescue.upTo > 0 && !isLeader: // so that its leader does not count on this copy
		return fitness.Slow
	case d.host.IsDraining && c.Settings().Group == 0: // its leader may get no pulses
		return fitness.Slow
	default:
		return fitness.None
	}
}

// awaitsFirstCommit reports whether the last entry known to be committed is of an earlier term. No leader confirms a read until
// that ends (§6.4).
func (d *Driver) awaitsFirstCommit() bool {
	c := d.core
	term, isKnown := c.Log().Term(d.backlog.Reachable(fitness.Position{Commit: c.Commit(), HasLeader: true}))
	return isKnown && term < c.Term()
}

// wasElectedBehind reports whether this node leads without having been named, and still applies the
// entries of earlier leaders. Until that ends it answers no caller.
func (d *Driver) wasElectedBehind() bool {
	c := d.core
	term, _ := c.Log().Term(d.applied + 1)
	return c.Role() == proto.Leader && !c.WasNamed() && term < c.Term()
}

// awaitsPromotion reports whether this node is meant to vote, and no committed configuration has made
// its present incarnation a voter. Where the log states no intent, the node's own settings decide, for as long as it asks.
func (d *Driver) awaitsPromotion() bool {
	c, asks := d.core, d.settings.AsksToVote || proto.Votes(d.settings.ReturnsAs)
	committed, own := c.ConfigurationAt(c.Commit()), c.Configuration().Origins[c.ID()]
	switch s := committed.Slot(c.ID()); {
	case !c.Counts(c.Configuration()):
		return asks
	case !s.IsMember(), s.Added != own.Added: // its addition is not committed yet
		latest := c.Configuration().Slot(c.ID())
		return asks || proto.Votes(latest.Intent.Role) || own.Added > 0 && proto.Votes(latest.Role)
	case committed.Votes(s.ID):
		return false
	case s.Intent.Role != 0:
		return proto.Votes(s.Intent.Role)
	default: // the log overrides a ticket, and an initial member that does not vote was demoted
		return d.settings.AsksToVote && s.Added > 0 && !d.reconfiguration.hasJoined
	}
}

// explainReadiness adds the reasons why the node is not ready to a status.
func (d *Driver) explainReadiness(now time.Duration, s *proto.Status) {
	position := d.position(now)
	s.LeaderCommitIndex = d.backlog.LeaderCommit(position)
	stall := d.backlog.Stall(now, position)
	position.Applied = s.AppliedIndex
	if d.backlog.IsCatchingUp(position) {
		s.Addf(proto.CauseCatchingUp, "it is catching up after its start")
	}
	if stall > 0 {
		s.Addf(proto.CauseApplyStalled, "entry %d is committed, and nothing has been applied for %v", d.applied+1, stall.Round(time.Second))
	}
	if d.backlog.IsLogStuck(now, position) && !position.IsRestoring {
		s.Addf(proto.CauseLogBehind, "its log ends at entry %d, its leader has committed entry %d, and no entries arrive", position.Last, d.backlog.Reachable(position))
	}
	if s.Leader != "" && d.awaitsFirstCommit() && now >= d.uncommittedSince+position.ElectionTimeout {
		s.Addf(proto.CauseNoCommit, "its leader has committed no entry of term %d, so reads wait", s.Term)
	}
	s.AddReason(proto.CauseDiverged, d.describeDivergence())
	s.AddReason(proto.CauseCutOff, d.cutOff())
	if d.awaitsPromotion() {
		s.Addf(proto.CauseNotVoting, "it is meant to vote, and is not a voter yet")
	}
}
