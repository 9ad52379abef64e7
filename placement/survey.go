package placement

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
	"github.com/raft/raft/internal/proto/finding"
)

// host is one that answers, or is only named as a member.
type host struct {
	id      raft.NodeID
	zone    string // empty: a zone of its own
	address string
	isUp    bool
	retires bool
	accepts bool
	load    int // its members, with the moves so far

	witnesses, dataReplicas int // as it reports them
}

// group is what the hosts report of one, with the moves so far.
type group struct {
	id               raft.GroupID
	voters, learners []*host
	promoting        *host // a learner that waits for its vote; nil: none
	witness          *host // the member that is one, or that is expected to be; nil: none
	replicas         map[*host]*raft.GroupStatus
	view             *raft.GroupStatus // of the replica that knows most
	isLeaders        bool              // that is the leader
	blocked          Finding           // why it cannot change; without a Reason it can

	moves    []Move
	obstacle Finding
}

func (g *group) has(h *host) bool {
	return slices.Contains(g.voters, h) || slices.Contains(g.learners, h)
}

// hasApplicant reports whether a replica waits to be added, so that the members may be about to change anyway.
func (g *group) hasApplicant() bool {
	for h, r := range g.replicas {
		if r.State == raft.GroupJoining && !g.has(h) {
			return true
		}
	}
	return false
}

// holders returns the hosts that report a replica, sorted.
func (g *group) holders() []*host { return slices.SortedFunc(maps.Keys(g.replicas), byID) }

// isSettled reports whether the leader has reported the members, and nothing puts them in doubt.
func (g *group) isSettled() bool { return g.isLeaders && g.blocked.Reason == "" }

func isMember(view *raft.GroupStatus, id raft.NodeID) bool {
	return slices.Contains(view.Voters, id) || slices.Contains(view.Learners, id)
}

// planner is one call of Plan.
type planner struct {
	goal   Goal
	byID   map[raft.NodeID]*host
	hosts  []*host  // sorted
	groups []*group // sorted
}

func newPlanner(overviews []raft.HostOverview, goal Goal) *planner {
	p, groups := &planner{goal: goal, byID: map[raft.NodeID]*host{}}, map[raft.GroupID]*group{}
	for _, o := range overviews {
		h := p.host(o.Status.ID)
		h.isUp, h.address, h.zone = len(o.Readiness) == 0 || o.Readiness[0].Failure == "", o.Address, o.Zone
		h.accepts = h.isUp && !h.retires && !o.Status.Draining && o.Address != ""
		for i, replica := range o.Groups {
			if groups[replica.Group] == nil {
				groups[replica.Group] = &group{id: replica.Group, replicas: map[*host]*raft.GroupStatus{}}
			}
			groups[replica.Group].replicas[h] = &o.Groups[i]
			if replica.Witness == h.id {
				h.witnesses++
			} else {
				h.dataReplicas++
			}
		}
	}
	p.groups = slices.SortedFunc(maps.Values(groups), func(a, b *group) int { return cmp.Compare(a.id, b.id) })
	for _, g := range p.groups {
		p.survey(g)
	}
	p.hosts = slices.SortedFunc(maps.Values(p.byID), byID)
	return p
}

func byID(a, b *host) int { return cmp.Compare(a.id, b.id) }

func (p *planner) host(id raft.NodeID) *host {
	if p.byID[id] == nil {
		p.byID[id] = &host{id: id, retires: slices.Contains(p.goal.Retire, id)}
	}
	return p.byID[id]
}

// survey takes the members of a group from the replica that knows most.
func (p *planner) survey(g *group) {
	holders := g.holders()
	best := slices.MaxFunc(holders, func(a, b *host) int {
		x, y := g.replicas[a], g.replicas[b]
		return cmp.Or(compareBool(len(x.Voters) > 0, len(y.Voters) > 0), compareBool(x.Leader != "", y.Leader != ""), cmp.Compare(x.Term, y.Term),
			compareBool(x.Leader == a.id, y.Leader == b.id), cmp.Compare(x.AppliedIndex, y.AppliedIndex))
	})
	g.view, g.isLeaders = g.replicas[best], g.replicas[best].Leader == best.id
	members := func(ids []raft.NodeID) (hosts []*host) {
		for _, id := range ids {
			hosts = append(hosts, p.host(id))
			p.host(id).load++
		}
		return hosts
	}
	g.voters, g.learners = members(g.view.Voters), members(g.view.Learners)
	if i := slices.Index(g.view.Learners, g.view.Promoting); i >= 0 {
		g.promoting = g.learners[i]
	}
	if h := p.byID[g.view.Witness]; h != nil && g.has(h) {
		g.witness = h
	}
	g.blocked = g.whyBlocked(holders)
}

func (g *group) whyBlocked(holders []*host) Finding {
	isOld := func(h *host) bool { return h.address == "" }
	f := Finding{Group: g.id}
	switch {
	case slices.ContainsFunc(holders, isOld):
		f.Reason = fmt.Sprintf("%s does not report its members: upgrade it", holders[slices.IndexFunc(holders, isOld)].id)
	case g.isSplit():
		f.Reason = "two clusters have its number: delete the replicas of one"
	case len(g.voters) == 0:
		f.Reason, f.Passes = "no host knows its members", g.view.State != raft.GroupStopped
	case g.view.Leader == "":
		f.Reason, f.Passes = "it has no leader", g.working(g.voters) > len(g.voters)/2
	case g.promoting != nil && g.lacksReplica(g.promoting):
		f = g.missingReplica(g.promoting)
	case g.view.Changing || g.promoting != nil && g.working(g.voters) == len(g.voters): // beside a dead voter it may wait for ever
		f.Reason, f.Passes = "its members are changing", true
	}
	return f
}

// lacksReplica reports whether a host that stays is a member, and has no replica.
func (g *group) lacksReplica(h *host) bool { return h.isUp && !h.retires && g.replicas[h] == nil }

// missingReplica passes if the host is about to open the replica. One that it has deleted does not return by itself.
func (g *group) missingReplica(h *host) Finding {
	return Finding{Group: g.id, Reason: fmt.Sprintf("its member %s has no replica: add that member again", h.id), Passes: true}
}

// isSplit reports whether two clusters have the number of the group.
func (g *group) isSplit() bool {
	for _, r := range g.replicas {
		if r.State != raft.GroupRemoved && (differ(r.Fingerprint, g.view.Fingerprint) || differ(r.Founding, g.view.Founding)) {
			return true
		}
	}
	return false
}

// barredFromMoves returns why no move may rely on a replica, or nil.
func barredFromMoves(r *raft.GroupStatus) error { return health.GroupFindings(*r).Check(finding.Moves) }

// working counts the voters that run with a sound state, or that are yet to be added.
func (g *group) working(voters []*host) (count int) {
	for _, h := range voters {
		if r := g.replicas[h]; h.isUp && (!slices.Contains(g.view.Voters, h.id) || r != nil && barredFromMoves(r) == nil) {
			count++
		}
	}
	return count
}

// differ reports whether two values are both known, and not the same.
func differ(a, b string) bool { return a != "" && b != "" && a != b }

func compareBool(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	default:
		return -1
	}
}

func (p *planner) result() Result {
	r := Result{Moves: []Move{}, Obstacles: []Finding{}, Risks: []Finding{}, Leftovers: []Leftover{}, Replicas: map[raft.NodeID]int{}}
	for _, h := range p.hosts {
		r.Replicas[h.id] = h.load
	}
	for _, g := range p.groups {
		r.Moves = append(r.Moves, g.moves...)
		if g.obstacle.Reason != "" {
			r.Obstacles = append(r.Obstacles, g.obstacle)
		} else if zone := crowdedZone(g.voters); zone != "" && (p.goal.Balance || len(g.moves) > 0) {
			r.Risks = append(r.Risks, Finding{Group: g.id, Reason: fmt.Sprintf("the zone %q keeps its majority, because no host elsewhere can take a replica", zone)})
		}
		if g.isSettled() {
			r.Leftovers = append(r.Leftovers, g.leftovers()...)
		}
	}
	return r
}

// leftovers omits the replicas that wait to be added.
func (g *group) leftovers() (found []Leftover) {
	for _, h := range g.holders() {
		r := g.replicas[h]
		if !isMember(g.view, h.id) && !g.has(h) && (r.State != raft.GroupJoining || r.AppliedIndex > 0) {
			found = append(found, Leftover{g.id, h.id, r.State == raft.GroupRemoved})
		}
	}
	return found
}
