package simulation

import (
	"errors"
	"fmt"
	"slices"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// checkAbsence has a machine lose its place while it is away for longer than any leader tells it so. It must find out
// by itself, and all must be ready afterwards.
func (w *ward) checkAbsence() error {
	g := pick(w.random, w.groups...)
	leader := g.leader()
	if leader == nil {
		return nil
	}
	n, call, counted := w.chooseAbsentee(g, leader)
	if n == nil {
		return nil
	}
	isOver := false
	leader.runProcedure(call, 2*electionTimeout, func(proto.Result, error) { isOver = true })
	hasStarted := func() bool { return n.isMember() || n.driver != nil && leader.driver != nil && g.mayBelong(n) }
	if n.isMember() && w.random.IntN(2) == 0 { // it gets the entry, and misses the commit
		hasStarted = func() bool { return n.driver == nil || n.driver.Configuration().Slot(n.id).ID == "" }
	}
	w.world.RunUntil(w.world.Now()+electionTimeout, func() bool { return w.stop() || hasStarted() })
	w.world.Log(sim.Line{Kind: "goes away", Node: n.number, Peer: -1, Text: g.name})
	w.isolate(n.number)
	isOut := w.within(recoveryTime, func() bool { return isOver && !g.mayBelong(n) })
	w.pass(12 * electionTimeout)
	if n.replica != nil && (n.host != nil || !n.joins) && w.random.IntN(2) == 0 { // a node with Join would wait to be added again
		n.kill()
	}
	w.cure()
	if isOut && !w.within(recoveryTime, n.hasLeft) {
		return fmt.Errorf("a removed member finds out: %s does not: %s", n.id, g)
	}
	if isOut {
		w.world.Count(counted)
	}
	return w.awaitReadiness()
}

// chooseAbsentee returns a member with the call that removes it, or a host with the call that fails to add it.
func (w *ward) chooseAbsentee(g *simulation, leader *node) (_ *node, call procedure.Procedure, counted string) {
	n := pick(w.random, slices.DeleteFunc(slices.Clone(g.nodes), func(n *node) bool { return n == leader && len(g.nodes) > 1 })...)
	isOther := func(other *node) bool { return other != n }
	switch {
	case n == leader || !g.isQuorum(g.members.committed, isOther):
		return nil, nil, ""
	case n.isMember():
		return n, procedure.NewRemoveMember(n.id, 0), "members that missed their removal and found out"
	case n.host != nil && n.tenant == nil && !slices.ContainsFunc(g.nodes, func(other *node) bool { return other.host == nil }):
		g.members.permit(n.id, w.world.Now()+recoveryTime, nil)
		addition := proto.NewMemberCall(proto.Member{ID: n.id, Address: n.address})
		return n, procedure.ForMemberCall(proto.ForwardAddVoter, addition), "newcomers that found out that their addition failed"
	default:
		return nil, nil, ""
	}
}

// hasLeft reports whether a node has stopped as removed, or has got a place again.
func (n *node) hasLeft() bool {
	if n.host == nil || n.mayBelong(n) {
		return n.replica == nil || n.mayBelong(n)
	}
	t := n.host.shared.Tenant(n.group)
	if t == nil {
		return true
	}
	_, cause := t.Ended()
	return errors.Is(cause, proto.ErrRemoved)
}
