package driver

import (
	"cmp"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// recordPenalty records what a follower reports. isFirst says that it has not answered this leader before.
func (d *Driver) recordPenalty(p *follower, reported fitness.Penalty, isFirst bool) {
	isNamed, saysSo := slices.Contains(d.comparison.diverged, p.ID()), reported == fitness.Diverged
	if p.mayHaveRestarted && (isNamed || saysSo) || saysSo && !isNamed && isFirst {
		d.recompare = true
	}
	d.hasNewState = d.hasNewState || p.mayHaveRestarted
	p.penalty, p.mayHaveRestarted = reported, false
}

// knownPenalty returns what a follower has reported, unless a comparison has found worse.
func (d *Driver) knownPenalty(p *follower) fitness.Penalty {
	if slices.Contains(d.comparison.diverged, p.ID()) {
		return fitness.Diverged
	}
	return p.penalty
}

// isWorse reports whether a follower is known to be unable to serve, and is worse than this leader.
func (d *Driver) isWorse(id proto.NodeID) bool {
	p := d.follower(id)
	return p != nil && d.knownPenalty(p) > max(d.penalty, fitness.Slow)
}

// isHeard reports whether a follower has answered just now, so that its reports are current.
func (d *Driver) isHeard(now time.Duration, p *follower) bool {
	return now < p.Contact()+2*d.core.HeartbeatInterval()+p.slack
}

// noteLeader puts the last leader on probation, because it has not handed over to this one.
func (d *Driver) noteLeader(now time.Duration, leader proto.NodeID) {
	if d.followed != "" && d.followed != d.core.ID() {
		d.record.Add(now, d.followed, fitness.Minor, d.core.ElectionTimeout())
	}
	d.followed = leader
}

// noteAbsences puts a follower on probation that returns from its second silence under this leader. The first may be a restart.
func (d *Driver) noteAbsences(now time.Duration) {
	for _, p := range d.followers {
		isAbsent := now >= p.Contact()+d.core.ElectionTimeout()+p.slack
		if p.isAbsent && !isAbsent {
			if p.hasReturned {
				d.record.Add(now, p.ID(), fitness.Minor, d.core.ElectionTimeout())
			}
			p.hasReturned = true
		}
		p.isAbsent = isAbsent
	}
}

// penaltyOf adds what a leader sees of a follower to what the follower has reported.
func (d *Driver) penaltyOf(now time.Duration, p *follower) fitness.Penalty {
	c := d.core
	seen := fitness.None
	isOverdue := p.Waited(now) >= c.ElectionTimeout()/2
	switch {
	case p.LastError() != "" || !d.isHeard(now, p):
		seen = fitness.Silent
	case d.lacksCompacted(p), p.pace.reach == reach.Never:
		seen = fitness.Unready
	case p.mayHaveRestarted, p.Match() < c.Commit() && (isOverdue || p.IsProbing() || p.Next() < c.Log().CachedFrom()):
		seen = fitness.Slow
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
	isFit := func(p *follower) bool {
		isInContact := !p.HasOtherIncarnation() && now < p.Contact()+c.ElectionTimeout() && (p.Match() > 0 || p.HasVoted())
		return d.maySucceed(p) && isInContact && accepts(p)
	}
	return d.firstFollower(isFit, func(p, q *follower) int { return d.compareSuccessors(now, p, q) })
}

// maySucceed reports whether a follower may be handed leadership.
func (d *Driver) maySucceed(p *follower) bool { return d.core.MaySucceed(p.ID()) && !p.IsWitness() }

// longestLogAmong returns the successor of a leader that may be unable to send more: the one that the others would vote for.
func (d *Driver) longestLogAmong(now time.Duration, accepts func(*follower) bool) proto.NodeID {
	return d.firstFollower(accepts, func(p, q *follower) int {
		return cmp.Or(cmp.Compare(q.Match(), p.Match()), d.compareSuccessors(now, p, q))
	})
}

// firstFollower returns the first of the accepted followers in an order, or "".
func (d *Driver) firstFollower(accepts func(*follower) bool, compare func(p, q *follower) int) proto.NodeID {
	var best *follower
	for _, p := range d.followers {
		if accepts(p) && (best == nil || compare(p, best) < 0) {
			best = p
		}
	}
	if best == nil {
		return ""
	}
	return best.ID()
}

// compareSuccessors is negative if p is the better successor.
func (d *Driver) compareSuccessors(now time.Duration, p, q *follower) int {
	return d.ranking().CompareSuccessors(d.asSuccessor(now, p), d.asSuccessor(now, q))
}

func (d *Driver) asSuccessor(now time.Duration, p *follower) fitness.Successor {
	return fitness.Successor{Member: d.asMember(p.ID()), Penalty: d.penaltyOf(now, p), LosesVote: !d.keepsVote(p.ID()), Match: p.Match()}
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
