package fitness

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// StallTimeouts is for how many election timeouts the applied index of a ready node may stand still.
const StallTimeouts = 40

// Position is where a node stands in its log.
type Position struct {
	Applied, Commit proto.Index
	Last            proto.Index
	HasLeader       bool
	LeaderHeardAt   time.Duration // the present moment on a leader
	LeadsCommitted  bool          // it leads, and has committed an entry of its term
	IsRestoring     bool          // so it cannot apply entries
	ElectionTimeout time.Duration
}

// Backlog follows the applied index on its way to the commit index of the leaders.
type Backlog struct {
	stated      proto.Index // the highest commit index that any leader has stated since the start
	isConfirmed bool        // one of them had committed an entry of its term by then
	first       proto.Index // the leader's commit index when this node first learned it; 0 until then

	target       proto.Index   // a commit index that the state machine works towards; 0: none
	targetAt     time.Duration // when the leader had it
	currentUntil time.Duration // an election timeout after the leader had the last target that is applied

	applied   proto.Index   // at the last update
	movedAt   time.Duration // when that last grew, or had nothing to wait for
	appliedAt time.Duration // when it last grew

	last   proto.Index   // of the log, at the last update
	grewAt time.Duration // when that last grew, or the leader had committed no more
}

// Start makes the waits count from now.
func (b *Backlog) Start(now time.Duration) { b.movedAt, b.grewAt = now, now }

// Raise records a leader's commit index.
func (b *Backlog) Raise(commit proto.Index) { b.stated = max(b.stated, commit) }

// Confirm records one that covers all that was committed before this node started.
func (b *Backlog) Confirm(commit proto.Index) { b.stated, b.isConfirmed = max(b.stated, commit), true }

// IsConfirmed reports whether Confirm was called.
func (b *Backlog) IsConfirmed() bool { return b.isConfirmed }

// LeaderCommit returns Status.LeaderCommitIndex.
func (b *Backlog) LeaderCommit(p Position) proto.Index {
	if b.first == 0 {
		return 0
	}
	return b.highest(p)
}

// highest returns the highest index that the node knows to be committed.
func (b *Backlog) highest(p Position) proto.Index { return max(p.Commit, b.stated) }

// Reachable returns how far the node can expect to apply. Without a leader no entries arrive.
func (b *Backlog) Reachable(p Position) proto.Index {
	if !p.HasLeader {
		return p.Commit
	}
	return b.highest(p)
}

// Update records where the node stands.
func (b *Backlog) Update(now time.Duration, p Position) {
	commit := b.Reachable(p)
	if p.Applied != b.applied {
		b.appliedAt = now
	}
	if p.Last != b.last {
		b.last, b.grewAt = p.Last, now
	} else if p.HasLeader && p.Last >= commit {
		b.grewAt = max(b.grewAt, p.LeaderHeardAt)
	}
	if p.Applied != b.applied || p.Applied >= commit || p.IsRestoring {
		b.applied, b.movedAt = p.Applied, now
	}
	if b.first == 0 && (b.isConfirmed || p.LeadsCommitted) {
		b.first = b.highest(p)
	}
	switch {
	case !p.HasLeader:
	case p.Applied >= commit:
		b.target, b.currentUntil = 0, p.LeaderHeardAt+p.ElectionTimeout
	case b.target == 0:
		b.target, b.targetAt = commit, p.LeaderHeardAt
	case p.Applied >= b.target:
		b.target, b.targetAt, b.currentUntil = commit, p.LeaderHeardAt, b.targetAt+p.ElectionTimeout
	}
}

// IsCatchingUp reports whether the state machine may lack entries that were committed when the node started.
func (b *Backlog) IsCatchingUp(p Position) bool {
	if b.first == 0 {
		return p.HasLeader || p.Applied < p.Commit
	}
	return p.Applied < min(b.first, b.Reachable(p))
}

// Stall returns for how long committed entries have waited and none was applied, once that is long. Otherwise it returns 0.
func (b *Backlog) Stall(now time.Duration, p Position) time.Duration {
	if waited := now - b.movedAt; p.Applied < b.Reachable(p) && waited >= StallTimeouts*p.ElectionTimeout {
		return waited
	}
	return 0
}

// AppliedAt returns when the applied index last grew.
func (b *Backlog) AppliedAt() time.Duration { return b.appliedAt }

// IsLogStuck reports whether the log lacks committed entries, and has got none for four election timeouts. Its leader cannot
// count on it for a majority.
func (b *Backlog) IsLogStuck(now time.Duration, p Position) bool {
	return p.Last < b.Reachable(p) && now >= b.grewAt+4*p.ElectionTimeout
}

// Penalty returns what a node's backlog counts against it. Under heavy load a healthy node lags by many entries for a moment.
// So that counts in full only if the state machine may also lack entries that were committed an election timeout ago.
//
// isElectedBehind says that the node leads, and answers no caller until it has applied the entries of earlier leaders.
func (b *Backlog) Penalty(now time.Duration, p Position, isElectedBehind bool) Penalty {
	isBehind := b.Stall(now, p) > 0 || proto.LagBetween(p.Applied, b.highest(p)) > proto.DefaultMaxLag || b.IsCatchingUp(p) && p.Applied < b.highest(p)
	switch isSlow := p.Applied < b.Reachable(p) && now >= b.currentUntil; {
	case isSlow && (isBehind || isElectedBehind):
		return Unready
	case isSlow, isBehind:
		return Slow
	default:
		return None
	}
}
