package plan

import (
	"fmt"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
)

// attemptsPerHost bounds the shards that are being founded. A host that is silent for a moment loses only its share of those.
const attemptsPerHost = 256

func (s *step) planTables() {
	s.spareAttempts = attemptsPerHost * len(s.hosts)
	for _, g := range s.shards {
		s.spareAttempts -= count(g.Group != 0 && g.leader == nil && g.stage != catalog.Dropping && s.Catalog.IsAttempt(g.Shard, s.Leader.AppliedIndex))
	}
	for rest := s.shards; len(rest) > 0; {
		shards := rest[:len(s.Catalog.Tables[rest[0].place.Table].Shards)]
		rest = rest[len(shards):]
		hasEnded := shards[0].stage == catalog.Dropping
		for _, g := range shards {
			if g.IsActive {
				s.record(g)
			} else if g.stage != catalog.Dropping {
				s.found(g)
			}
			if g.stage == catalog.Dropping && !s.hasEnded(g) {
				hasEnded = false
			}
		}
		if hasEnded {
			s.Command.Dropped = append(s.Command.Dropped, shards[0].placement(nil))
		}
	}
}

// record tells the routers where a shard is.
func (s *step) record(g *shard) {
	if g.isSettled() {
		if p := g.placement(g.leader.Voters); !slices.Equal(p.Hosts, g.Hosts) {
			s.Command.Seen = append(s.Command.Seen, p)
		}
	}
}

// found activates an attempt that has a leader, and otherwise begins one if there is none that may still succeed.
func (s *step) found(g *shard) {
	if i := slices.IndexFunc(s.unknown, func(u stray) bool { return u.table == g.place.Table }); i >= 0 {
		u := s.unknown[i]
		g.wait = fmt.Sprintf("group %d on %s has data of a table with this name: recover a newer catalog, or delete such replicas", u.group, u.host)
		return
	}
	if g.isSettled() && len(g.leader.Voters) >= min(2, len(g.Hosts)) {
		s.Command.Seen, s.foundedAt = append(s.Command.Seen, g.placement(g.leader.Voters)), s.now
		return
	}
	if !s.Catalog.IsAttempt(g.Shard, s.Leader.AppliedIndex) {
		g.wait = "it was being founded before the catalog was recovered, and may have data: start its hosts, or drop the table"
		return
	}
	if g.Group != 0 && s.maySucceed(g) || g.Group == 0 && s.spareAttempts <= 0 {
		s.IsUrgent = true
		return
	}
	var founders []*host
	var ids []raft.NodeID
	for h := s.pick(g, nil); h != nil && len(founders) < catalog.Replicas; h = s.pick(g, founders) {
		founders, ids = append(founders, h), append(ids, h.id)
	}
	if least := min(2, s.wanted()); len(founders) < least {
		g.wait = fmt.Sprintf("a new shard needs %d hosts that are up and take replicas, and there are %d", least, len(founders))
		return
	}
	for _, h := range s.hostsOf(g.Hosts) {
		h.load--
	}
	for _, h := range founders {
		h.load++
	}
	s.spareAttempts -= count(g.Group == 0)
	s.Command.Attempts = append(s.Command.Attempts, g.placement(ids))
}

func (s *step) maySucceed(g *shard) bool {
	idleFor := min(s.lasted("attempt", g.Group, ""), s.now-s.foundedAt)
	isGone := func(h *host) bool {
		return h.silentFor >= founderTimeouts*s.ElectionTimeout || h.Stage != catalog.Serving
	}
	return idleFor < attemptTimeouts*s.ElectionTimeout && !slices.ContainsFunc(s.hostsOf(g.Hosts), isGone)
}

// hasEnded reports whether a shard of a table that is being dropped is proven to take no command, and to have no event.
// One that has lost its majority cannot be closed, and need not be.
func (s *step) hasEnded(g *shard) bool {
	if !g.IsActive || slices.ContainsFunc(g.replicas, func(r *replica) bool { return r.HasEnded }) {
		return true
	}
	silent := slices.IndexFunc(s.hosts, func(h *host) bool { return !h.isUp() && h.Stage != catalog.Retired }) // one that retires may still serve it
	waiting := slices.IndexFunc(g.replicas, func(r *replica) bool { return r.EventBytes > 0 && r.State != raft.GroupRemoved })
	switch {
	case g.leader != nil && g.leader.EventBytes > 0:
		g.wait = fmt.Sprintf("events of %d bytes wait for Deliver on %s", g.leader.EventBytes, g.leader.host.id)
	case g.leader != nil:
		s.IsUrgent = true
	case silent >= 0:
		g.wait = fmt.Sprintf("it has no leader that could close it, and %s is silent: start that host, with an empty directory if its data is lost", s.hosts[silent].id)
	case g.mayElect():
		g.wait = "it has no leader that could close it"
	case waiting >= 0:
		g.wait = fmt.Sprintf("it has lost its majority, and %s has its events: recover it, or delete that replica", g.replicas[waiting].host.id)
	default:
		return true
	}
	return false
}

// mayElect reports whether the replicas that run with data may be a majority for one of them.
func (g *shard) mayElect() bool {
	running := slices.DeleteFunc(slices.Clone(g.replicas), func(r *replica) bool { return !r.mayHaveData() || r.State == raft.GroupStopped })
	return slices.ContainsFunc(running, func(r *replica) bool { return 2*len(running) > len(r.Voters) })
}
