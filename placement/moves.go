package placement

import (
	"cmp"
	"fmt"
	"math"
	"math/bits"
	"slices"

	"github.com/raft/raft"
)

// keptVoters is Goal.Voters for a removal, if that is 0.
const keptVoters = 3

// largestZone returns the zone with the most voters, and their number. It ignores hosts without a zone.
func largestZone(voters []*host) (zone string, size int) {
	for _, h := range voters {
		count := 0
		for _, other := range voters {
			if h.zone != "" && other.zone == h.zone {
				count++
			}
		}
		if count > size {
			zone, size = h.zone, count
		}
	}
	return zone, size
}

// excess returns how many voters must leave their zone so that none has a majority. A lone voter has nowhere better to be.
func excess(voters []*host) int {
	_, size := largestZone(voters)
	return max(0, size-max(1, len(voters)/2))
}

// crowdedZone returns the zone that has the majority of the voters, or "".
func crowdedZone(voters []*host) string {
	if zone, _ := largestZone(voters); excess(voters) > 0 {
		return zone
	}
	return ""
}

// votersAfter returns the voters after a move. from or to may be nil.
func (g *group) votersAfter(from, to *host) []*host {
	if slices.Contains(g.learners, from) {
		return g.voters
	}
	voters := slices.DeleteFunc(slices.Clone(g.voters), func(h *host) bool { return h == from })
	if to != nil {
		voters = append(voters, to)
	}
	return voters
}

// mayGoTo reports whether a host can take a replica of the group. Only an operator starts one that has stopped, or deletes one that has diverged.
// from is nil for a further voter.
func (g *group) mayGoTo(from, h *host) bool {
	r := g.replicas[h]
	return h.accepts && !g.has(h) && g.suits(from, h) && (r == nil || barredFromMoves(r) == nil) &&
		!slices.ContainsFunc(g.moves, func(m Move) bool { return m.From == h.id })
}

// refusal says why the leader would refuse a move, if it would. A majority must run afterwards. It takes no new voter beside a
// dead one, unless the group can spare one more.
func (g *group) refusal(from, to *host) string {
	after := g.votersAfter(from, to)
	working := g.working(after)
	spare := working - (len(after)/2 + 1)
	if slices.Contains(g.learners, from) || working == len(after) || spare > 0 || spare == 0 && to == nil {
		return ""
	}
	dead := after[slices.IndexFunc(after, func(h *host) bool { return g.working([]*host{h}) == 0 })]
	if r := g.replicas[dead]; r != nil && r.State != raft.GroupStopped && dead.isUp {
		return fmt.Sprintf("its voter %s %v: replace that first", dead.id, barredFromMoves(r))
	}
	return fmt.Sprintf("its voter %s does not run: start or retire that first", dead.id)
}

// target returns the best host to take a replica, or nil. from is nil for a further voter.
func (p *planner) target(g *group, from *host) (best *host) {
	if h := g.promoting; h != nil && h.accepts && !slices.Contains(g.learners, from) && (from == nil || h != g.witness) {
		return h
	}
	for _, h := range p.hosts {
		if g.mayGoTo(from, h) && (best == nil || g.compareTargets(from, h, best) < 0) {
			best = h
		}
	}
	return best
}

func (g *group) compareTargets(from, a, b *host) int {
	withA, withB := g.votersAfter(from, a), g.votersAfter(from, b)
	if from == nil { // further voters may follow, which cannot undo a second one in a zone
		_, sizeA := largestZone(withA)
		_, sizeB := largestZone(withB)
		return cmp.Or(compareBool(g.opensWitness(a), g.opensWitness(b)), cmp.Compare(max(1, sizeA), max(1, sizeB)), cmp.Compare(a.load, b.load))
	}
	return cmp.Or(cmp.Compare(excess(withA), excess(withB)), cmp.Compare(a.load, b.load))
}

// move adds a move to the plan, or records why the group cannot make it. from or to may be nil.
func (g *group) move(from, to *host, reason string) bool {
	if refusal := g.refusal(from, to); refusal != "" {
		return g.fail(refusal)
	}
	m := Move{Group: g.id, Reason: reason}
	g.voters = g.votersAfter(from, to)
	if i := slices.Index(g.learners, from); i >= 0 && to != nil {
		g.learners[i] = to
	} else if i >= 0 {
		g.learners = slices.Delete(g.learners, i, i+1)
	}
	if to != nil && to == g.promoting {
		g.learners, g.promoting = slices.DeleteFunc(g.learners, func(h *host) bool { return h == to }), nil
		to.load--
	}
	if from != nil {
		m.From = from.id
		from.load--
	}
	if from != nil && from == g.witness {
		g.witness = nil
	} else if to != nil && g.opensWitness(to) {
		g.witness = to
	}
	if to != nil {
		m.To, m.Bytes = raft.Member{ID: to.id, Address: to.address}, g.view.SizeBytes
		to.load++
	}
	g.moves = append(g.moves, m)
	return true
}

// fail records the first obstacle, and returns false.
func (g *group) fail(reason string) bool {
	g.obstacle = cmp.Or(g.obstacle, Finding{Group: g.id, Reason: reason})
	return false
}

// mayChange is for a group that has to change. If it cannot, that is its obstacle.
func (g *group) mayChange() bool {
	if g.blocked.Reason != "" {
		g.obstacle = g.blocked
	}
	return g.obstacle.Reason == ""
}

// requireMembers records the obstacle of a group whose members are unknown, disputed or not committed, because it may be one
// that has to change. A move that is under way counts on both its hosts, so no balance is known either.
func (p *planner) requireMembers(g *group) {
	if g.isSplit() || g.view.Changing || p.goal.Balance && g.promoting != nil {
		g.mayChange()
	}
	for _, replica := range g.replicas {
		if len(g.voters) == 0 && replica.State != raft.GroupRemoved && replica.State != raft.GroupJoining {
			g.mayChange()
		}
	}
}

// retire moves the members away that have to go, first those that do not run. A witness comes last, so that its obstacle holds up
// no other move.
func (p *planner) retire(g *group) {
	leaving := slices.DeleteFunc(slices.Concat(g.voters, g.learners), func(h *host) bool { return !h.retires })
	slices.SortStableFunc(leaving, func(a, b *host) int {
		return cmp.Or(cmp.Compare(g.working([]*host{a}), g.working([]*host{b})), compareBool(a == g.witness, b == g.witness))
	})
	for _, from := range leaving {
		to, least := p.target(g, from), cmp.Or(p.goal.Voters, keptVoters)
		switch {
		case !g.mayChange():
		case from == g.witness:
			g.retireWitness(least)
		case to == nil && g.needsStateOf(from, least):
			g.fail("no other host can take its replica, and its witness has no state: add a host for data replicas")
		case to != nil || len(g.voters) > least || slices.Contains(g.learners, from):
			g.move(from, to, fmt.Sprint(from.id, " retires"))
		default:
			g.fail(fmt.Sprintf("no other host can take its replica, and it would have fewer than %d voters: add a host, or ask for fewer voters", least))
		}
	}
}

// grow adds the voters that a group lacks.
func (p *planner) grow(g *group) {
	for len(g.voters) > 0 && len(g.voters) < p.goal.Voters && g.mayChange() {
		if to := p.target(g, nil); to != nil {
			g.move(nil, to, fmt.Sprintf("it has fewer than %d voters", p.goal.Voters))
		} else {
			g.fail(fmt.Sprintf("no further host can take a replica, so it has fewer than %d voters", p.goal.Voters))
		}
	}
}

// mayGive reports whether a replica may move for the sake of balance. Hosts that are down or draining keep theirs, and a witness stays.
func (g *group) mayGive(h *host) bool {
	return h.accepts && g.has(h) && h != g.witness && !slices.ContainsFunc(g.moves, func(m Move) bool { return m.To.ID == h.id })
}

// spread moves voters out of a zone that has the majority, as far as that helps.
func (p *planner) spread(g *group) {
	for zone := crowdedZone(g.voters); zone != ""; zone = crowdedZone(g.voters) {
		inZone := slices.DeleteFunc(slices.Clone(g.voters), func(h *host) bool { return h.zone != zone || !g.mayGive(h) })
		if len(inZone) == 0 {
			return
		}
		from := slices.MaxFunc(inZone, func(a, b *host) int { return cmp.Compare(a.load, b.load) })
		to := p.target(g, from)
		if to == nil || excess(g.votersAfter(from, to)) >= excess(g.voters) || !g.mayChange() || !g.move(from, to, fmt.Sprintf("the zone %q has its majority", zone)) {
			return
		}
	}
}

// balance moves one replica at a time, from the fullest host that can give one to the emptiest that can take it. Each move
// brings two loads closer, so it ends.
func (p *planner) balance() {
	groups := slices.Clone(p.groups)
	// The classes are coarse, so that writes do not change a plan. A size that is not known may be any.
	sizeClass := func(g *group) int { return bits.Len64(cmp.Or(g.view.SizeBytes, math.MaxUint64) >> 20) }
	slices.SortStableFunc(groups, func(a, b *group) int {
		return cmp.Or(compareBool(a.hasApplicant(), b.hasApplicant()), cmp.Compare(sizeClass(a), sizeClass(b)))
	})
	hosts := slices.DeleteFunc(slices.Clone(p.hosts), func(h *host) bool { return !h.accepts })
	given := map[*host][]*group{}
	for _, g := range groups {
		for _, h := range slices.Concat(g.voters, g.learners) {
			given[h] = append(given[h], g)
		}
	}
	tried := map[[2]*host]int{} // how many groups of the first host cannot go to the second
	for hasMoved := true; hasMoved; {
		hasMoved = false
		slices.SortFunc(hosts, func(a, b *host) int { return cmp.Or(cmp.Compare(a.load, b.load), byID(a, b)) })
		for i := len(hosts) - 1; i > 0 && !hasMoved; i-- {
			for k := 0; hosts[k].load+1 < hosts[i].load && !hasMoved; k++ {
				pair := [2]*host{hosts[i], hosts[k]}
				for ; tried[pair] < len(given[pair[0]]) && !hasMoved; tried[pair]++ {
					hasMoved = given[pair[0]][tried[pair]].level(pair[0], pair[1])
				}
			}
		}
	}
}

// level makes a move for the sake of balance, if nothing is against it. Another group may make it, so that is no obstacle.
func (g *group) level(from, to *host) bool {
	isFree := g.blocked.Reason == "" && g.obstacle.Reason == "" && g.mayGive(from) && g.mayGoTo(from, to) && g.refusal(from, to) == ""
	return isFree && excess(g.votersAfter(from, to)) <= excess(g.voters) && g.move(from, to, fmt.Sprintf("%s has more replicas than %s", from.id, to.id))
}

// explainImbalance names the groups that cannot move now, and so keep a host fuller than another, or that only seem to be on one.
func (p *planner) explainImbalance() {
	for _, g := range p.groups {
		for _, from := range slices.Concat(g.voters, g.learners) {
			if len(g.moves) == 0 && g.lacksReplica(from) {
				g.obstacle = cmp.Or(g.obstacle, g.missingReplica(from))
			}
			i := slices.IndexFunc(p.hosts, func(to *host) bool {
				return to.load+1 < from.load && g.mayGive(from) && g.mayGoTo(from, to) && excess(g.votersAfter(from, to)) <= excess(g.voters)
			})
			if i >= 0 && g.mayChange() && g.refusal(from, p.hosts[i]) != "" {
				g.fail(g.refusal(from, p.hosts[i]))
			}
		}
	}
}
