package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
	"github.com/raft/raft/placement"
)

// movesPerHost bounds the replicas that one host receives at once.
const movesPerHost = 32

func (s *step) planMoves() {
	active := map[raft.GroupID]*shard{}
	s.Slots, s.Views = map[raft.NodeID]int{}, map[raft.GroupID]*raft.GroupStatus{}
	for _, h := range s.hosts {
		s.Slots[h.id] = movesPerHost
	}
	isCalm := !slices.ContainsFunc(s.hosts, func(h *host) bool { return h.counts() && !h.isUp() })
	for _, g := range s.shards {
		if g.IsActive {
			active[g.Group] = g
		}
		if isMoving := g.leader != nil && g.leader.Promoting != ""; isMoving {
			s.Slots[g.leader.Promoting]--
			isCalm = false // it counts on both its hosts, so the loads are not known
		} else if !g.IsActive && g.wait == "" {
			isCalm = false
		}
	}
	goal := s.goal(isCalm)
	s.Premise = fmt.Sprint(s.Catalog.Paused, goal.Retire, slices.Sorted(maps.Keys(s.Reports)))
	s.Overviews = s.overviewsOf(active)
	plan := placement.Plan(s.Overviews, goal)
	planned := map[raft.GroupID]placement.Move{}
	for _, m := range slices.Backward(plan.Moves) {
		planned[m.Group] = m
	}
	for _, f := range plan.Obstacles {
		active[f.Group].wait = cmp.Or(active[f.Group].wait, f.Reason)
	}
	for _, g := range s.shards {
		if g.IsActive {
			s.planShard(g, planned[g.Group])
		}
	}
}

// goal balances only while all hosts answer, because a silent one would get its share back. If many are silent, the fault is
// more likely that of the network, and moves would make it worse.
func (s *step) goal(isCalm bool) placement.Goal {
	goal := placement.Goal{Balance: isCalm}
	if !s.isStorm {
		goal.Voters = s.wanted()
	}
	for _, h := range s.hosts {
		if h.Stage != catalog.Serving || h.isDead && !s.isStorm {
			goal.Retire = append(goal.Retire, h.id)
		}
	}
	return goal
}

// overviewsOf returns the reports with only these groups.
func (s *step) overviewsOf(groups map[raft.GroupID]*shard) (overviews []raft.HostOverview) {
	for _, h := range s.hosts {
		if !h.isUp() {
			continue
		}
		o := raft.HostOverview{Status: raft.HostStatus{ID: h.id, Draining: !h.accepts()}, Address: h.Address, Zone: h.zone()}
		o.Groups = slices.DeleteFunc(slices.Clone(h.report.Overview.Groups), func(g raft.GroupStatus) bool { return groups[g.Group] == nil })
		overviews = append(overviews, o)
	}
	return overviews
}

// planShard prefers a mend to the move of package placement, which may be the zero value.
func (s *step) planShard(g *shard, move placement.Move) {
	if g.leader == nil || s.isSplit(g) {
		return
	}
	var leftovers []placement.Leftover
	if g.isSettled() {
		leftovers = s.leftovers(g)
		if mend := s.mend(g); mend.Reason != "" && !s.isStorm {
			move = mend
		}
	}
	switch {
	case move.Reason == "" && len(leftovers) == 0:
	case s.Catalog.Paused:
		g.wait = "the fleet is paused, and " + cmp.Or(move.Reason, "an old replica is to be deleted")
	default:
		s.Views[g.Group], s.Round.Leftovers = g.leader.GroupStatus, append(s.Round.Leftovers, leftovers...)
		if from := s.byID[move.From]; from != nil && from.isDead && from.Stage == catalog.Serving {
			move.Reason = fmt.Sprint(from.id, " is dead")
		}
		if move.Group = g.Group; move.Reason != "" {
			s.Round.Moves = append(s.Round.Moves, move)
		}
	}
}

// isSplit reports whether some replica is from before a recovery of its group. Only an operator may choose between the two.
func (s *step) isSplit(g *shard) bool {
	for _, r := range g.replicas {
		if r.State != raft.GroupRemoved && !SameCluster(r.Fingerprint, r.Founding, g.leader.Fingerprint, g.leader.Founding) {
			g.wait = fmt.Sprintf("the replica on %s is of another cluster than that on %s: delete the wrong one", r.host.id, g.leader.host.id)
			return true
		}
	}
	return false
}

// SameCluster reports whether nothing shows that two replicas are of different clusters.
func SameCluster(fingerprintA, foundingA, fingerprintB, foundingB string) bool {
	agree := func(a, b string) bool { return a == "" || b == "" || a == b }
	return agree(fingerprintA, fingerprintB) && agree(foundingA, foundingB)
}

// leftovers returns the replicas that are no members. One that runs may be on its way back into a group that lacks it. Each
// host has the leader confirm its removal, before it deletes.
func (s *step) leftovers(g *shard) (found []placement.Leftover) {
	for _, r := range g.replicas {
		isOver := r.State == raft.GroupRemoved || r.hasFailed() || r.IsDamaged
		if slices.Contains(g.members(), r.host.id) {
			continue
		}
		if isOver || len(g.leader.Voters) >= s.wanted() && (r.mayHaveData() || s.persists("stray", g, r.host)) {
			found = append(found, placement.Leftover{Group: g.Group, Host: r.host.id, IsRemoved: true})
		}
	}
	return found
}

// persists reports whether a trouble has lasted for so long that the group will not end it by itself.
func (s *step) persists(trouble string, g *shard, h *host) bool {
	if s.lasted(trouble, g.Group, h.id) >= mendTimeouts*s.ElectionTimeout {
		return true
	}
	g.wait = cmp.Or(g.wait, fmt.Sprintf("its replica on %s is %s, which may pass", h.id, trouble))
	return false
}

// mend returns the change for a member that placement cannot deal with, or the zero value.
func (s *step) mend(g *shard) placement.Move {
	voters := s.hostsOf(g.leader.Voters)
	for _, h := range s.hostsOf(g.members()) {
		r, isLearner := g.replicaOn(h.id), !slices.Contains(voters, h)
		switch {
		case isLearner && (!h.isUp() || h.Stage != catalog.Serving || r != nil && r.hasFailed()):
			if s.persists("unable to catch up", g, h) {
				return placement.Move{From: h.id, Reason: fmt.Sprintf("its learner on %s cannot catch up", h.id)}
			}
		case r == nil:
			if !h.isUp() || h.Stage != catalog.Serving || !s.persists("missing", g, h) {
				continue
			}
			reason := fmt.Sprintf("%s has lost its replica", h.id)
			if h.accepts() {
				return placement.Move{To: h.member(), Reason: reason}
			} else if to := s.pick(g, voters); to != nil && g.leader.Promoting == "" {
				to.load++
				return placement.Move{From: h.id, To: to.member(), Reason: reason}
			}
		case isLearner:
			if g.leader.Promoting != "" || !s.persists("a learner", g, h) {
				continue
			} else if len(voters) < s.wanted() {
				return placement.Move{To: h.member(), Reason: fmt.Sprintf("its learner on %s is needed as a voter", h.id)}
			}
			return placement.Move{From: h.id, Reason: fmt.Sprintf("its learner on %s is not needed", h.id)}
		case (r.hasFailed() || r.IsDamaged) && g.leader.Promoting == "":
			if move := s.replace(g, r, voters); move.Reason != "" {
				return move
			}
		}
	}
	isSound := func(h *host) bool { r := g.replicaOn(h.id); return r != nil && r.State == raft.GroupHealthy }
	if len(voters) <= catalog.Replicas || len(g.leader.Learners) > 0 || slices.ContainsFunc(voters, func(h *host) bool { return !isSound(h) || h.Stage != catalog.Serving }) {
		return placement.Move{}
	}
	from := slices.MaxFunc(voters, func(a, b *host) int {
		return cmp.Or(cmp.Compare(a.sharing(voters), b.sharing(voters)), cmp.Compare(a.load, b.load))
	})
	from.load--
	return placement.Move{From: from.id, Reason: fmt.Sprintf("it has more than %d voters", catalog.Replicas)}
}

// replace moves a bad replica to another host. If there is none, the replica is removed, deleted and added again. A damaged
// one still votes, so for that the others must be sound.
func (s *step) replace(g *shard, bad *replica, voters []*host) placement.Move {
	trouble := "in a damaged database"
	if bad.hasFailed() {
		if trouble = "stopped or diverged"; !s.persists(trouble, g, bad.host) {
			return placement.Move{}
		}
	}
	move := placement.Move{From: bad.host.id, Reason: fmt.Sprintf("its replica on %s is %s", bad.host.id, trouble)}
	others := slices.DeleteFunc(slices.Clone(voters), func(h *host) bool { return h == bad.host })
	if to := s.pick(g, others); to != nil {
		to.load++
		move.To = to.member()
		return move
	}
	isUnfit := func(h *host) bool {
		r := g.replicaOn(h.id)
		return r == nil || r.hasFailed() || r.IsDamaged && !bad.hasFailed()
	}
	if len(others) < 2 || slices.ContainsFunc(others, isUnfit) || !bad.host.accepts() {
		g.wait = move.Reason + ", and the others cannot do without it: add a host"
		return placement.Move{}
	}
	return move
}
