package simulation

import (
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// loseFounders checks that a node which has heard from its cluster founds no other. It ends a run in which all
// nodes start with the same settings. All founders lose their disks, and hear from a member that has not. Then
// that member is stopped, as for a recovery.
func (s *simulation) loseFounders(stop func() bool) {
	founders, leader := s.nodes[:s.settings.nodes], s.leader()
	if !s.settings.allJoin || s.random.IntN(2) == 0 || stop() || !s.isStable() ||
		slices.ContainsFunc(s.nodes, func(n *node) bool { return n.keptAway || n.isUnsound() }) {
		return
	}
	if spare := s.nodes[len(s.nodes)-1]; !spare.inUse && spare.last == 0 {
		spare.inUse = true
		spare.start()
		s.members.permit(spare.id, s.world.Now(), nil)
		call := proto.NewMemberCall(proto.Member{ID: spare.id, Address: spare.address})
		leader.runProcedure(procedure.ForMemberCall(proto.ForwardAddVoter, call), 0, func(proto.Result, error) {})
		s.world.RunUntil(s.world.Now()+electionTimeout, stop)
	}
	if leader != s.leader() || s.hasNewAddresses { // then Peers list the survivors too
		return
	}
	members := leader.driver.Configuration()
	isSurvivor := func(n *node) bool {
		return !slices.Contains(founders, n) && members.Votes(n.id) && n.driver != nil
	}
	if !slices.ContainsFunc(s.nodes, isSurvivor) || slices.ContainsFunc(founders, func(n *node) bool { return n.moves > 0 }) {
		return
	}
	for _, n := range founders {
		n.markLost()
		n.eraseDisk()
		n.inUse, n.retired = true, false
		n.start()
	}
	s.members.heardFromCluster = map[*node]bool{}
	s.world.RunUntil(s.world.Now()+3*electionTimeout, stop)
	for _, n := range s.nodes {
		n.retired = !slices.Contains(founders, n)
		if n.retired || s.random.IntN(2) == 0 {
			n.kill()
			n.start()
		}
	}
	s.world.RunUntil(s.world.Now()+25*electionTimeout, stop)
	if len(s.members.heardFromCluster) > 0 {
		s.world.Count("founders that lost their disks and heard from a survivor")
	}
}

// checkFounding is called when a node founds a cluster.
func (n *node) checkFounding() {
	n.foundsWith = n.durable.Incarnation
	if n.members.heardFromCluster[n] {
		n.judge.Failf("a node that has heard from its cluster founds no other", "%s does", n.id)
	}
	isAloneAgain := n.settings.nodes == 1 && n.host == nil && n.emptied && n.hasBegun() && n.calledIn != n.epoch
	if n.members.heardFromCluster != nil || isAloneAgain || n.committed() > core.BootstrapIndex && len(n.members.recovered) > 0 { // it could not know
		n.members.foundedTwice = n.excuse(secondCluster, true)
	}
	own := n.driver.Configuration().Founding
	if first := n.driver.Configuration(); own != 0 && first.Index == core.BootstrapIndex {
		if known, ok := n.members.firstEntries[own]; ok && known != string(first.Data) {
			n.judge.Failf("a bootstrap has one first entry", "%s has another", n.id)
		}
		n.members.firstEntries[own] = string(first.Data)
	}
	for _, other := range n.nodes {
		if !n.members.foundedTwice && len(n.members.recovered) == 0 && other.driver != nil && !core.IsSameBootstrap(own, other.driver.Configuration().Founding) {
			n.judge.Failf("there is one bootstrap", "%s begins another than %s", n.id, other.id)
		}
	}
}

// recordFounding lets a founder count again once its first entry is durable. If that write is lost, it must be added.
func (n *node) recordFounding() {
	if n.last == 0 || n.foundsWith != n.durable.Incarnation {
		return
	}
	n.foundsWith = 0
	if n.lost && !n.hasBegun() { // its lost disk never counted
		n.lost = false
		n.judge.Exclude(n.number, false)
	}
}

// foundWithout is the operator who calls Found with the other initial members, because one has not come. A call that is slow races
// with that member's own attempt.
func (s *simulation) foundWithout(late *node) {
	var members []proto.Member
	for _, n := range s.nodes[:s.settings.nodes] {
		if n != late {
			members = append(members, proto.Member{ID: s.settings.firstID(n.number)})
		}
	}
	caller := s.nodes[(late.number+1)%s.settings.nodes]
	if len(members) < 2 || caller.driver == nil || caller.joins && !s.settings.allJoin || s.random.IntN(4) == 0 {
		return
	}
	caller.runProcedure(procedure.NewFound(members, true), 6*electionTimeout, func(_ proto.Result, err error) {
		caller.count(err, "calls of Found with a majority that succeeded", "calls of Found with a majority that failed")
	})
}

// emptyMisledFounders does what their status advises for initial members that the other cluster has contacted before their own began.
func (s *simulation) emptyMisledFounders() {
	if s.twin == nil || s.hasBegun() {
		return
	}
	founders := s.nodes[:s.settings.nodes]
	isAnyMisled := s.excuse(twinCluster, slices.ContainsFunc(founders, (*node).isMisled))
	for _, n := range founders {
		if n.isMisled() || isAnyMisled && n.last > 0 { // its first entry names a disk that goes now
			n.eraseDisk()
			n.joins = false
			n.start()
		}
	}
	s.world.After(electionTimeout, s.emptyMisledFounders)
}

// isMisled reports whether an initial member knows a member of the other cluster, or is in a term for which none of its own has campaigned.
func (n *node) isMisled() bool {
	if n.driver == nil {
		return false
	}
	if n.driver.IsNew() {
		return slices.ContainsFunc(n.driver.Learned().KnownMembers, func(m proto.Contact) bool { return n.simulation.peers[m.ID] == "" })
	}
	return n.driver.Term() > core.BootstrapTerm && !slices.ContainsFunc(n.nodes, func(own *node) bool {
		if own.driver == nil {
			return own.durable.Term >= n.driver.Term() && own.durable.VotedFor == own.id
		}
		return own.driver.Term() >= n.driver.Term() && own.driver.VotedFor() == own.id
	})
}
