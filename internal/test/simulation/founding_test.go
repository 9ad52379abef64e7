package simulation

import (
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// A node that has met its cluster founds no other.

// loseFounders ends a life in which all nodes are started alike. All of Peers lose their disks, and hear from a
// member that has not. Then that one is stopped, as for a recovery. They must found no other cluster.
func (s *simulation) loseFounders(stop func() bool) {
	founders, leader := s.nodes[:s.settings.nodes], s.leader()
	if !s.settings.alike || s.random.IntN(2) == 0 || stop() || !s.isSettled() || slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.keptAway || n.isUnsound() }) {
		return
	}
	if spare := s.nodes[len(s.nodes)-1]; !spare.employed && spare.last == 0 {
		spare.employed = true
		spare.start()
		s.members.permit(spare.id, s.world.Now(), nil)
		leader.runProcedure(procedure.ForMemberCall(proto.ForwardAddVoter, proto.NewMemberCall(proto.Member{ID: spare.id, Address: spare.address})), 0, func(proto.Result, error) {})
		s.world.RunUntil(s.world.Now()+simElectionTimeout, stop)
	}
	if leader != s.leader() || s.toldAddresses { // then Peers list the survivors too
		return
	}
	members := leader.driver.Configuration()
	isSurvivor := func(n *simNode) bool {
		return !slices.Contains(founders, n) && members.IsVoter(n.id) && n.driver != nil
	}
	if !slices.ContainsFunc(s.nodes, isSurvivor) || slices.ContainsFunc(founders, func(n *simNode) bool { return n.moves > 0 }) {
		return
	}
	for _, n := range founders {
		n.lose()
		n.empty()
		n.employed, n.retired = true, false
		n.start()
	}
	s.members.hasMet = map[*simNode]bool{}
	s.world.RunUntil(s.world.Now()+3*simElectionTimeout, stop)
	for _, n := range s.nodes {
		n.retired = !slices.Contains(founders, n)
		if n.retired || s.random.IntN(2) == 0 {
			n.kill()
			n.start()
		}
	}
	s.world.RunUntil(s.world.Now()+25*simElectionTimeout, stop)
	if len(s.members.hasMet) > 0 {
		s.world.Count("founders that lost their disks and met a survivor")
	}
}

// judgeFounding is called when a node begins a cluster.
func (n *simNode) judgeFounding() {
	if n.lost && len(n.members.named[n.id]) == 0 { // the disk that it has lost never counted
		n.lost = false
		n.judge.SetAside(n.number, false)
	}
	if n.members.hasMet[n] {
		n.judge.Accuse("a node that has met its cluster founds no other", "%s does", n.id)
	}
	if n.members.hasMet != nil || n.committed() > core.FoundingIndex && len(n.members.recovered) > 0 { // it could not know
		n.members.divided = true
	}
}
