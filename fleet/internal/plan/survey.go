package plan

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/catalog"
)

// host is one that the catalog or some shard names.
type host struct {
	catalog.Host
	id        raft.NodeID
	report    *Report // nil: it is silent
	silentFor time.Duration
	isDead    bool

	role       raft.MemberRole // in the catalog; 0: none
	hasCatalog bool            // its replica of that follows a leader
	holds      int             // replicas of other groups
	load       int             // shards that have it as a member or a founder, with those that this step adds
	replicas   int             // shards that have it as a member
	leads      int
}

func (h *host) isUp() bool { return h.report != nil }

// counts reports whether the host is a part of the fleet. One that is dead and replaced is not.
func (h *host) counts() bool { return h.load > 0 || h.Stage != catalog.Retired && !h.isDead }

func (h *host) accepts() bool {
	return h.isUp() && h.Stage == catalog.Serving && h.hasCatalog && !h.report.Overview.Status.Draining
}

// zone is empty for a host that is a zone of its own.
func (h *host) zone() string {
	if h.report == nil {
		return ""
	}
	return h.report.Overview.Zone
}

func (h *host) member() raft.Member { return raft.Member{ID: h.id, Address: h.Address} }

// sharing counts the hosts of a list that are in the zone of this one.
func (h *host) sharing(hosts []*host) (count int) {
	for _, other := range hosts {
		if other != h && h.zone() != "" && other.zone() == h.zone() {
			count++
		}
	}
	return count
}

// replica is one that a host reports.
type replica struct {
	*raft.GroupStatus
	Replica
	host *host
}

// hasFailed reports whether the replica cannot serve any more.
func (r *replica) hasFailed() bool {
	return r.State == raft.GroupStopped || slices.Contains(r.Causes, raft.CauseDiverged)
}

// mayHaveData is false for one that a leader has opened and never filled.
func (r *replica) mayHaveData() bool {
	return r.State != raft.GroupRemoved && (r.AppliedIndex > 0 || len(r.Voters) > 0 || r.State == raft.GroupStopped || slices.Contains(r.Causes, raft.CauseStarting))
}

// shard is one of the catalog, with what the hosts report of it.
type shard struct {
	catalog.Shard
	place    catalog.Place
	stage    catalog.Stage // of its table
	replicas []*replica    // sorted by host
	leader   *replica      // of the latest term that has one; nil: none answers
	wait     string        // why it does not get what it needs
}

// stray is a group that the catalog does not know.
type stray struct {
	group raft.GroupID
	host  raft.NodeID
	table string
}

// isSettled reports whether the leader has reported members that are committed.
func (g *shard) isSettled() bool { return g.leader != nil && !g.leader.Changing }

// members returns those that the leader has, or else those that were last seen.
func (g *shard) members() []raft.NodeID {
	if g.leader == nil {
		return g.Hosts
	}
	return slices.Concat(g.leader.Voters, g.leader.Learners)
}

func (g *shard) replicaOn(id raft.NodeID) *replica {
	if i := slices.IndexFunc(g.replicas, func(r *replica) bool { return r.host.id == id }); i >= 0 {
		return g.replicas[i]
	}
	return nil
}

func (g *shard) mayHaveData() bool { return slices.ContainsFunc(g.replicas, (*replica).mayHaveData) }

func (g *shard) placement(hosts []raft.NodeID) catalog.Placement {
	return catalog.Placement{Place: g.place, Group: g.Group, Hosts: slices.Sorted(slices.Values(hosts))}
}

func (s *step) host(id raft.NodeID) *host {
	h := s.byID[id]
	if h == nil {
		h = &host{Host: s.Catalog.Hosts[id], id: id, report: s.Reports[id]}
		if !h.isUp() {
			h.silentFor = s.lasted("silent", 0, id)
			h.isDead = h.silentFor >= s.DeadAfter
		}
		s.byID[id] = h
	}
	return h
}

func (s *step) hostsOf(ids []raft.NodeID) (hosts []*host) {
	for _, id := range ids {
		hosts = append(hosts, s.host(id))
	}
	return hosts
}

func (s *step) survey() {
	for id := range s.Catalog.Hosts {
		s.host(id)
	}
	for _, m := range s.Leader.Members {
		h := s.host(m.ID)
		h.role, h.Address = m.Role, m.Address
	}
	byGroup := map[raft.GroupID]*shard{}
	for _, name := range slices.Sorted(maps.Keys(s.Catalog.Tables)) {
		t := s.Catalog.Tables[name]
		for i, listed := range t.Shards {
			g := &shard{Shard: listed, place: catalog.Place{Table: name, Shard: i}, stage: t.Stage}
			if s.shards = append(s.shards, g); g.Group != 0 {
				byGroup[g.Group] = g
			}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(s.Reports)) {
		s.surveyHost(s.host(id), byGroup)
	}
	slices.SortStableFunc(s.unknown, func(a, b stray) int { return cmp.Compare(a.group, b.group) })
	for _, g := range s.shards {
		for _, h := range s.hostsOf(g.members()) {
			if h.load++; g.IsActive {
				h.replicas++
			}
		}
		if g.leader != nil {
			g.leader.host.leads++
		}
	}
	s.hosts = slices.SortedFunc(maps.Values(s.byID), func(a, b *host) int { return cmp.Compare(a.id, b.id) })
	s.isStorm = 3*s.count(func(h *host) bool { return h.counts() && !h.isUp() }) > s.count((*host).counts)
	s.excuseStorm()
}

// excuseStorm does not count the time of a storm against a host that has replicas. The hosts return from a storm one by one,
// and the last ones would otherwise be dead as soon as the first have ended it.
func (s *step) excuseStorm() {
	for _, h := range s.hosts {
		if h.isUp() || h.load == 0 {
			continue
		}
		missed := s.lasted("missed", 0, h.id)
		if s.isStorm {
			missed = max(0, missed-(s.now-s.steppedAt))
			s.since[condition{"missed", 0, h.id}] = s.now - missed
		}
		h.isDead = missed >= s.DeadAfter
	}
}

func (s *step) surveyHost(h *host, byGroup map[raft.GroupID]*shard) {
	h.Address = h.report.Overview.Address
	for i := range h.report.Overview.Groups {
		status := &h.report.Overview.Groups[i]
		if status.Group == admin.FleetCatalog {
			h.hasCatalog = h.role != 0 && status.Leader != "" && !slices.Contains(status.Causes, raft.CauseLogBehind)
			continue
		}
		h.holds++
		r := &replica{status, h.report.Replicas[status.Group], h}
		switch g := byGroup[status.Group]; {
		case g != nil:
			g.replicas = append(g.replicas, r)
			if r.Leader == h.id && r.State != raft.GroupStopped && r.State != raft.GroupRemoved && (g.leader == nil || r.Term > g.leader.Term) {
				g.leader = r
			}
		case !s.Catalog.IsDeleted(status.Group): // its host deletes any other
			s.unknown = append(s.unknown, stray{status.Group, h.id, r.Table})
		}
	}
}

func (s *step) count(matches func(*host) bool) (count int) {
	for _, h := range s.hosts {
		if matches(h) {
			count++
		}
	}
	return count
}

// wanted returns how many replicas a shard should have.
func (s *step) wanted() int {
	return min(catalog.Replicas, s.count(func(h *host) bool { return h.Stage != catalog.Retired }))
}

// pick returns the best host for a further replica beside some others, or nil: in another zone, and then the emptiest. Ties go
// by the shard, so that a host shares shards with all others, and all can help to replace it.
func (s *step) pick(g *shard, beside []*host) (best *host) {
	turn := func(i int) uint64 {
		return (uint64(g.place.Shard)*0x9e3779b97f4a7c15 ^ uint64(i+1)*0xc2b2ae3d27d4eb4f) * 0xff51afd7ed558ccd
	}
	bestAt := 0
	for i, h := range s.hosts {
		if !h.accepts() || slices.Contains(beside, h) || g.IsActive && g.replicaOn(h.id) != nil {
			continue
		}
		if best == nil || cmp.Or(cmp.Compare(h.sharing(beside), best.sharing(beside)), cmp.Compare(h.load, best.load), cmp.Compare(turn(i), turn(bestAt))) < 0 {
			best, bestAt = h, i
		}
	}
	return best
}
