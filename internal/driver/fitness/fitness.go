// Package fitness says which member should lead: one that can serve, and among those one of the highest priority. These are
// preferences. They delay a candidacy or choose a successor, and never decide a vote.
package fitness

import (
	"cmp"

	proto "github.com/raft/raft/internal/proto"
)

// Penalty says how badly a member would serve as leader. The numbers are those of HeartbeatResponse.Handicap.
type Penalty uint8

// The penalties.
const (
	None     Penalty = 0
	Slow     Penalty = 1 // its first callers would wait
	Unready  Penalty = 2 // it cannot serve
	Silent   Penalty = 3 // it does not answer its leader
	Diverged Penalty = 4 // it would give wrong answers
)

// Member is what makes one member preferred to another that is as fit.
type Member struct {
	ID         proto.NodeID
	Priority   uint8
	IsDraining bool // its host is
}

// Successor is a voter as its leader sees it.
type Successor struct {
	Member
	Penalty   Penalty
	LosesVote bool // by the change under way
	Match     proto.Index
}

// Ranking orders the members of one group. Its comparisons are negative if the first should lead.
type Ranking struct {
	Group    proto.GroupID
	Balances bool // leadership goes to the voter with the first rank
}

// ComparePreferences compares by draining, then by priority, then by rank if the host balances its leaders.
func (r Ranking) ComparePreferences(one, other Member) int {
	order := cmp.Or(compareFlaws(one.IsDraining, other.IsDraining), cmp.Compare(other.Priority, one.Priority))
	if order == 0 && r.Balances {
		return CompareRanks(r.Group, one.ID, other.ID)
	}
	return order
}

// CompareSuccessors compares by the least penalty, then by keeping the vote, then by preference, then by the longest log,
// then by rank.
func (r Ranking) CompareSuccessors(one, other Successor) int {
	return cmp.Or(
		cmp.Compare(one.Penalty, other.Penalty),
		compareFlaws(one.LosesVote, other.LosesVote),
		r.ComparePreferences(one.Member, other.Member),
		cmp.Compare(other.Match, one.Match),
		CompareRanks(r.Group, one.ID, other.ID),
	)
}

func compareFlaws(one, other bool) int {
	return cmp.Compare(proto.BoolToUint(one), proto.BoolToUint(other))
}

// Ahead returns the members whose turn to campaign comes before that of one: by priority, then by rank.
func (r Ranking) Ahead(of Member, members []proto.Member) (ahead []proto.NodeID) {
	for _, m := range members {
		if m.Priority > of.Priority || m.Priority == of.Priority && CompareRanks(r.Group, m.ID, of.ID) < 0 {
			ahead = append(ahead, m.ID)
		}
	}
	return ahead
}

// rank is a hash of a group and a member. Each group so has its own order, and leaders spread over the hosts without a
// coordinator. Members of all releases must agree on it.
func rank(group proto.GroupID, id proto.NodeID) uint64 {
	const odd = 0x9e3779b97f4a7c15
	h := uint64(group) * odd
	for i := range len(id) {
		h = (h ^ h>>32 ^ uint64(id[i])) * odd
	}
	return (h ^ h>>32) * odd
}

// CompareRanks is negative if one comes before other. Group 0 may have plain nodes, which go by their IDs.
func CompareRanks(group proto.GroupID, one, other proto.NodeID) int {
	if group != 0 {
		return cmp.Or(cmp.Compare(rank(group, one), rank(group, other)), cmp.Compare(one, other))
	}
	return cmp.Compare(one, other)
}
