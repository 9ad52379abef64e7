package plan

import (
	"cmp"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/fleet/internal/catalog"
)

// recordHosts lists the members of the catalog, so that they are known after they have left it.
func (s *step) recordHosts() {
	for _, h := range s.hosts {
		if h.role != 0 && h.Address != s.Catalog.Hosts[h.id].Address {
			if s.Command.Addresses == nil {
				s.Command.Addresses = map[raft.NodeID]string{}
			}
			s.Command.Addresses[h.id] = h.Address
		}
	}
}

// planRoles keeps every host in the catalog, and gives three of them a vote, or five from five hosts on.
func (s *step) planRoles() {
	for _, h := range s.hosts {
		if h.role == 0 && h.isUp() && h.Stage != catalog.Retired && s.lasted("outside", 0, h.id) >= mendTimeouts*s.ElectionTimeout {
			s.Add = append(s.Add, raft.Member{ID: h.id, Address: h.Address, Role: raft.Learner})
		}
	}
	if s.Catalog.Paused || s.Leader.Joint {
		return
	}
	voters := s.chooseVoters()
	for _, m := range s.Leader.Members {
		role := raft.Learner
		if slices.Contains(voters, s.byID[m.ID]) {
			role = raft.Voter
		}
		if s.byID[m.ID].Stage == catalog.Retired && m.Role == raft.Learner {
			s.Roles = append(s.Roles, raft.MemberChange{Kind: raft.ChangeRemove, Member: m})
		} else if address := s.byID[m.ID].Address; m.Role != role || m.Address != address { // all hosts find each other by these
			m.Role, m.Address = role, address
			s.Roles = append(s.Roles, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		}
	}
}

// chooseVoters spreads them over the zones, and otherwise keeps those that there are. One that is dead or retires keeps its
// vote only while no other host can take it. Zones count only while all voters answer, because only then are they known.
func (s *step) chooseVoters() (voters []*host) {
	isFit := func(h *host) bool { return h.Stage == catalog.Serving && (!h.isDead || s.isStorm) }
	candidates := slices.DeleteFunc(slices.Clone(s.hosts), func(h *host) bool {
		return h.role != raft.Voter && !(h.hasCatalog && isFit(h))
	})
	want := catalog.Replicas
	if s.count(func(h *host) bool { return h.role != 0 && isFit(h) }) >= 5 && len(candidates) >= 5 {
		want = 5
	}
	knowsZones := !slices.ContainsFunc(candidates, func(h *host) bool { return isFit(h) && !h.isUp() })
	rank := func(h *host) [3]int {
		return [3]int{count(!isFit(h)), count(knowsZones) * h.sharing(voters), count(h.role != raft.Voter) + count(h.id != s.Leader.ID)}
	}
	for len(voters) < want && len(candidates) > 0 {
		best := slices.MinFunc(candidates, func(a, b *host) int {
			x, y := rank(a), rank(b)
			return cmp.Or(slices.Compare(x[:], y[:]), cmp.Compare(count(!a.isUp()), count(!b.isUp())))
		})
		voters, candidates = append(voters, best), slices.DeleteFunc(candidates, func(h *host) bool { return h == best })
	}
	return voters
}

func count(b bool) int {
	if b {
		return 1
	}
	return 0
}

// planRetirements needs proof that nothing counts on a host. For a shard without a leader, only the host itself can give that.
func (s *step) planRetirements() {
	for _, h := range s.hosts {
		needs := func(g *shard) bool {
			if g.isSettled() || s.Catalog.IsAttempt(g.Shard, s.Leader.AppliedIndex) {
				return slices.Contains(g.members(), h.id)
			}
			return !h.isUp() || g.leader != nil && slices.Contains(g.members(), h.id)
		}
		if h.Stage == catalog.Retiring && h.holds == 0 && (h.role == 0 || h.role == raft.Learner) && !s.Leader.Joint && !slices.ContainsFunc(s.shards, needs) {
			s.Command.Retired = append(s.Command.Retired, h.id)
		}
	}
}
