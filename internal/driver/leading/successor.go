package leading

import (
	"cmp"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/reach"
)

// Which member is preferred as leader. Package fitness has the order.

// order is what follows from the priorities in one configuration.
type order struct {
	ahead         []proto.NodeID // the members whose turn to campaign comes before this node's
	hasPriorities bool
	builtFor      uint64 // see [core.State.Reconfigured]
}

func (l *Leadership) currentOrder(t *part.Turn) *order {
	if l.order.builtFor != t.Reconfigured() {
		members := t.Configuration().Members
		l.order = order{
			ahead:         part.Without(l.ranking(t).Ahead(asMember(t, t.ID()), members), t.Witness),
			hasPriorities: slices.ContainsFunc(members, func(m proto.Member) bool { return m.Priority > 0 }),
			builtFor:      t.Reconfigured(),
		}
	}
	return &l.order
}

// Ahead returns [core.Conditions.Ahead].
func (l *Leadership) Ahead(t *part.Turn) []proto.NodeID { return l.currentOrder(t).ahead }

// HasFirstTurn reports whether this node is the initial member with the first rank, and campaigns as soon as it has entry 1.
func (l *Leadership) HasFirstTurn(t *part.Turn) bool {
	return t.Configuration().Index == core.BootstrapIndex && t.MayLead() && !t.IsWitness() && !t.Host.IsDraining &&
		!slices.ContainsFunc(l.Ahead(t), t.Configuration().Votes)
}

// Reluctance returns [core.Conditions.Reluctance]. A replica on a draining host campaigns after those that are as fit. So does one
// that cannot call a majority. A witness comes after every data member.
func Reluctance(t *part.Turn, hasLostMajority bool) int {
	if t.IsWitness() {
		return int(fitness.Diverged) + 2
	}
	return int(t.Penalty) + int(proto.BoolToUint(t.Host.IsDraining || hasLostMajority))
}

func (l *Leadership) ranking(t *part.Turn) fitness.Ranking {
	return fitness.Ranking{Group: t.Settings().Group, Balances: l.settings.Balances}
}

func asMember(t *part.Turn, id proto.NodeID) fitness.Member {
	logged, _ := t.Configuration().Member(id)
	m := fitness.Member{ID: id, Priority: logged.Priority, IsDraining: t.Host.IsDraining}
	if id != t.ID() {
		m.IsDraining = t.Links().To(id).IsDraining
	}
	return m
}

// isPreferredToSelf reports whether another member should lead instead of this node, if it is as fit.
func (l *Leadership) isPreferredToSelf(t *part.Turn, id proto.NodeID) bool {
	return id != t.Witness && l.ranking(t).ComparePreferences(asMember(t, id), asMember(t, t.ID())) < 0
}

// isOutranked reports whether another voter is preferred to this leader. That counts once the configuration is committed,
// so that the call which states it gets its result first.
func (l *Leadership) isOutranked(t *part.Turn) bool {
	if !l.currentOrder(t).hasPriorities && !l.settings.Balances && !t.Host.IsDraining {
		return false
	}
	return t.IsConfigurationFinal() && slices.ContainsFunc(t.Configuration().Incoming, func(id proto.NodeID) bool { return l.isPreferredToSelf(t, id) })
}

// absence is what a leader remembers of the silences of a follower.
type absence struct{ isAbsent, hasReturned bool }

// noteAbsences puts a follower on probation that returns from its second silence under this leader. The first may be a restart.
func (l *Leadership) noteAbsences(t *part.Turn) {
	for _, p := range t.Followers {
		a, isAbsent := l.absences.Of(p), t.Now >= p.Contact()+t.ElectionTimeout()+p.Slack
		if a.isAbsent && !isAbsent {
			if a.hasReturned {
				l.record.Add(t.Now, p.ID(), fitness.Minor, t.ElectionTimeout())
			}
			a.hasReturned = true
		}
		a.isAbsent = isAbsent
	}
}

// penaltyOf adds what a leader sees of a follower to what the follower has reported.
func penaltyOf(t *part.Turn, p *part.Follower) fitness.Penalty {
	seen := fitness.None
	isOverdue := p.Waited(t.Now) >= t.ElectionTimeout()/2
	switch {
	case p.LastError() != "" || !t.IsHeard(p):
		seen = fitness.Silent
	case t.LacksCompacted(p), p.Reach == reach.Never:
		seen = fitness.Unready
	case p.MayHaveRestarted, p.Match() < t.Commit() && (isOverdue || p.IsProbing() || p.Next() < t.Log().CachedFrom()):
		seen = fitness.Slow
	}
	return max(seen, t.KnownPenalty(p))
}

// MaySucceed reports whether a follower may be handed leadership.
func MaySucceed(t *part.Turn, p *part.Follower) bool { return t.MaySucceed(p.ID()) && !p.IsWitness() }

// bestSuccessor returns the best voter in contact that has acknowledged entries or voted for this leader, or "" if there is none.
func (l *Leadership) bestSuccessor(t *part.Turn) proto.NodeID {
	return l.bestSuccessorAmong(t, func(*part.Follower) bool { return true })
}

func (l *Leadership) bestSuccessorAmong(t *part.Turn, accepts func(*part.Follower) bool) proto.NodeID {
	isFit := func(p *part.Follower) bool {
		return MaySucceed(t, p) && !p.HasOtherIncarnation() && t.IsInContact(p) && (p.Match() > 0 || p.HasVoted()) && accepts(p)
	}
	return firstFollower(t, isFit, func(p, q *part.Follower) int { return l.compareSuccessors(t, p, q) })
}

// longestLogAmong returns the successor of a leader that may be unable to send more: the one that the others would vote for.
func (l *Leadership) longestLogAmong(t *part.Turn, accepts func(*part.Follower) bool) proto.NodeID {
	return firstFollower(t, accepts, func(p, q *part.Follower) int {
		return cmp.Or(cmp.Compare(q.Match(), p.Match()), l.compareSuccessors(t, p, q))
	})
}

// firstFollower returns the first of the accepted followers in an order, or "".
func firstFollower(t *part.Turn, accepts func(*part.Follower) bool, compare func(p, q *part.Follower) int) proto.NodeID {
	var best *part.Follower
	for _, p := range t.Followers {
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
func (l *Leadership) compareSuccessors(t *part.Turn, p, q *part.Follower) int {
	asSuccessor := func(p *part.Follower) fitness.Successor {
		return fitness.Successor{Member: asMember(t, p.ID()), Penalty: penaltyOf(t, p), LosesVote: !t.KeepsVote(p.ID()), Match: p.Match()}
	}
	return l.ranking(t).CompareSuccessors(asSuccessor(p), asSuccessor(q))
}
