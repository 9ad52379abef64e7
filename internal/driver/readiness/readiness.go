// Package readiness follows how far this node lags behind its leaders. That decides whether it is ready, and how fit it is to lead.
package readiness

import (
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Lag is what a node knows about that.
type Lag struct {
	backlog          fitness.Backlog
	saves, applies   fitness.Wait
	uncommittedSince time.Duration // see [Lag.awaitsFirstCommit]; 0: it does not
}

// Facts are what the lag is judged by.
type Facts struct {
	*part.Turn
	IsRestoring bool // a snapshot is arriving, or is replacing the log or the state, or a backup is being checked
}

func position(f Facts) fitness.Position {
	p := fitness.Position{
		Applied: f.Applied, Commit: f.Commit(), Last: f.Log().Last(), HasLeader: f.Leader() != "", LeaderHeardAt: f.LeaderHeardAt(),
		IsRestoring: f.IsRestoring, ElectionTimeout: f.ElectionTimeout(),
	}
	if f.Leads() {
		p.LeaderHeardAt, p.LeadsCommitted = f.Now, f.CommittedInTerm()
	}
	return p
}

// StartClock makes the waits count from now.
func (l *Lag) StartClock(now time.Duration) { l.backlog.Start(now) }

// Raise records a leader's commit index.
func (l *Lag) Raise(commit proto.Index) { l.backlog.Raise(commit) }

// Confirm records one that covers all that was committed before this node started.
func (l *Lag) Confirm(commit proto.Index) { l.backlog.Confirm(commit) }

// IsConfirmed reports whether one did.
func (l *Lag) IsConfirmed() bool { return l.backlog.IsConfirmed() }

// Reachable returns how far the node can expect to apply.
func (l *Lag) Reachable(t *part.Turn) proto.Index {
	return l.backlog.Reachable(fitness.Position{Commit: t.Commit(), HasLeader: t.Leader() != ""})
}

// Wake keeps a time without turns from counting as a lag.
func (l *Lag) Wake(f Facts) { l.backlog.Update(f.Now, position(f)) }

// Advance times the entries of this node. A follower waits for all that its leader has committed, even if it lacks some.
func (l *Lag) Advance(f Facts) {
	l.backlog.Update(f.Now, position(f))
	l.saves.Update(f.Now, f.Log().Durable(), f.Log().Last())
	l.applies.Update(f.Now, f.Applied, l.Reachable(f.Turn))
	if !l.awaitsFirstCommit(f.Turn) {
		l.uncommittedSince = 0
	} else if l.uncommittedSince == 0 {
		l.uncommittedSince = f.Now
	}
}

// SaveWait returns how long entries wait for the disk.
func (l *Lag) SaveWait(now time.Duration) time.Duration { return l.saves.Worst(now) }

// ApplyWait returns how long committed ones wait for the state machine.
func (l *Lag) ApplyWait(now time.Duration) time.Duration { return l.applies.Worst(now) }

// AppliedAt returns when the applied index last grew.
func (l *Lag) AppliedAt() time.Duration { return l.backlog.AppliedAt() }

// Penalty returns what the lag, the disk and the host count against this node as a leader.
func (l *Lag) Penalty(f Facts) fitness.Penalty {
	penalty := l.backlog.Penalty(f.Now, position(f), wasElectedBehind(f.Turn))
	switch {
	case f.WithholdsState():
		return fitness.Diverged
	case !f.Leads() && (f.DiskHangs(f.ElectionTimeout()) || f.IsRestoring): // a leader has a limit of its own
		return fitness.Unready
	case f.Host.IsDraining && f.Settings().Group == 0: // its leader may get no pulses
		return max(penalty, fitness.Slow)
	default:
		return penalty
	}
}

// awaitsFirstCommit reports whether the last entry known to be committed is of an earlier term. No leader confirms a read until
// that ends (§6.4).
func (l *Lag) awaitsFirstCommit(t *part.Turn) bool {
	term, isKnown := t.Log().Term(l.backlog.Reachable(fitness.Position{Commit: t.Commit(), HasLeader: true}))
	return isKnown && term < t.Term()
}

// wasElectedBehind reports whether this node leads without having been named, and still applies the
// entries of earlier leaders. Until that ends it answers no caller.
func wasElectedBehind(t *part.Turn) bool {
	term, _ := t.Log().Term(t.Applied + 1)
	return t.Leads() && !t.WasNamed() && term < t.Term()
}

// Explain adds the reasons why the node is not ready to a status.
func (l *Lag) Explain(f Facts, s *proto.Status) {
	at := position(f)
	s.LeaderCommitIndex = l.backlog.LeaderCommit(at)
	stall := l.backlog.Stall(f.Now, at)
	at.Applied = s.AppliedIndex
	if l.backlog.IsCatchingUp(at) {
		s.Addf(proto.CauseCatchingUp, "it is catching up after its start")
	}
	if stall > 0 {
		s.Addf(proto.CauseApplyStalled, "its applied index has stood still for %v", stall.Round(time.Second))
	}
	if l.backlog.IsLogStuck(f.Now, at) && !at.IsRestoring {
		s.Addf(proto.CauseLogBehind, "its log ends at entry %d, its leader has committed entry %d, and no entries arrive", at.Last, l.backlog.Reachable(at))
	}
	if s.Leader != "" && l.awaitsFirstCommit(f.Turn) && f.Now >= l.uncommittedSince+at.ElectionTimeout {
		s.Addf(proto.CauseNoCommit, "its leader has committed no entry of term %d, so reads wait", s.Term)
	}
}
