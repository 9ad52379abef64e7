package driver

import (
	"cmp"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Which member should lead: one that can serve, and among those one of the highest priority. These
// are preferences. They delay a candidacy or choose a successor, and never decide a vote.

// penalty says how badly a member would serve as leader. The numbers are those of HeartbeatResponse.Handicap.
type penalty uint8

const (
	noPenalty       penalty = 0
	penaltySlow     penalty = 1 // its first callers would wait
	penaltyUnready  penalty = 2 // it cannot serve
	penaltySilent   penalty = 3 // it does not answer its leader
	penaltyDiverged penalty = 4 // it would give wrong answers
)

// recordPenalty records what a follower reports.
func (d *Driver) recordPenalty(p *follower, reported penalty) {
	isNamed, saysSo := slices.Contains(d.diverged, p.ID()), reported == penaltyDiverged
	if p.mayHaveRestarted && (isNamed || saysSo) || saysSo && !isNamed && p.Answered() == 0 { // the latter after an election
		d.recompare = true
	}
	d.hasNewState = d.hasNewState || p.mayHaveRestarted
	p.penalty, p.mayHaveRestarted = reported, false
}

// differsAt returns the last entry at which a member was found to differ, or 0 if it is not known to
// differ. A finding from before the member was added is about another disk.
func (d *Driver) differsAt(id proto.NodeID) proto.Index {
	c := d.core
	if at := d.findings[id]; at >= c.Configuration().Origins[id].Added && slices.Contains(d.diverged, id) {
		return at
	}
	return 0
}

// knownPenalty returns what a follower has reported, unless a comparison has found worse.
func (d *Driver) knownPenalty(p *follower) penalty {
	if slices.Contains(d.diverged, p.ID()) {
		return penaltyDiverged
	}
	return p.penalty
}

// isWorse reports whether a follower is known to be unable to serve, and is worse than this leader.
func (d *Driver) isWorse(id proto.NodeID) bool {
	p := d.follower(id)
	return p != nil && d.knownPenalty(p) > max(d.penalty, penaltySlow)
}

// penaltyOf adds what a leader sees of a follower to what the follower has reported. Earlier releases
// report nothing.
func (d *Driver) penaltyOf(now time.Duration, p *follower) penalty {
	c := d.core
	seen, interval := noPenalty, c.HeartbeatInterval()
	isOverdue := p.Waited(now) >= c.ElectionTimeout()/2
	switch {
	case p.LastError() != "" || now >= p.Contact()+2*interval+p.slack:
		seen = penaltySilent
	case d.lacksCompacted(p):
		seen = penaltyUnready
	case p.mayHaveRestarted, p.Match() < c.Commit() && (isOverdue || p.IsProbing() || p.Next() < c.Log().CachedFrom()):
		seen = penaltySlow
	}
	return max(seen, d.knownPenalty(p))
}

// bestSuccessor returns the best voter in contact that has acknowledged entries or voted for this leader,
// or "" if there is none.
func (d *Driver) bestSuccessor(now time.Duration) proto.NodeID {
	return d.bestSuccessorAmong(now, func(*follower) bool { return true })
}

func (d *Driver) bestSuccessorAmong(now time.Duration, accepts func(*follower) bool) proto.NodeID {
	c := d.core
	var best *follower
	for _, p := range d.followers {
		isInContact := !p.HasOtherDisk() && now < p.Contact()+c.ElectionTimeout() && (p.Match() > 0 || p.HasVoted())
		if c.MaySucceed(p.ID()) && isInContact && accepts(p) && (best == nil || d.compareSuccessors(now, p, best) < 0) {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.ID()
}

// compareSuccessors is negative if p is the better successor: by the least penalty, then by keeping its
// vote, then by preference, then by the longest log, then by rank.
func (d *Driver) compareSuccessors(now time.Duration, p, q *follower) int {
	c := d.core
	return cmp.Or(
		cmp.Compare(d.penaltyOf(now, p), d.penaltyOf(now, q)),
		cmp.Compare(proto.BoolToUint(d.keepsVote(q.ID())), proto.BoolToUint(d.keepsVote(p.ID()))),
		d.comparePreferences(p.ID(), q.ID()),
		cmp.Compare(q.Match(), p.Match()),
		CompareRanks(c.Settings().Group, p.ID(), q.ID()),
	)
}

// keepsVote reports whether a member is a voter, also once the change under way has ended.
func (d *Driver) keepsVote(id proto.NodeID) bool {
	return slices.Contains(d.core.Configuration().Incoming, id)
}

func (d *Driver) priorityOf(id proto.NodeID) uint8 {
	c := d.core
	m, _ := c.Configuration().Member(id)
	return m.Priority
}
