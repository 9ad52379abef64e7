package simulation

import (
	"errors"
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// The rules of a witness. It gets no state machine, as in a program, so it stops over any attempt to apply or to capture.

// witnessRecords is what a simulation knows about the witnesses of its cluster.
type witnessRecords struct {
	checked [2]proto.Index // the compacted entry and the committed configuration, when the copies were last counted
	ledIn   proto.Term     // the last term that a witness has led
}

// checkWitnessRules is called after each turn of any node.
func (n *node) checkWitnessRules() {
	if n.settings.witnessBytes == 0 {
		return
	}
	c := n.driver
	witnesses := 0
	for _, m := range c.Configuration().Members {
		witnesses += int(proto.BoolToUint(m.Witness))
	}
	if witnesses > 1 || witnesses == 1 && len(c.Configuration().DataVoters()) == 0 {
		n.judge.Failf("one witness, beside a data voter", "%s has %v", n.id, c.Configuration())
	}
	if n.isWitness && (n.newestSnapshot() != "" || n.task != nil) {
		n.judge.Failf("a witness has no state", "%s has the file %q, and the task %+v", n.id, n.newestSnapshot(), n.task)
	}
	if n.isWitness && c.Role() == proto.Leader && c.Term() != n.witnesses.ledIn {
		n.witnesses.ledIn = c.Term()
		n.world.Count("witnesses that led")
		n.disturbLeadingWitness()
	}
	n.checkCopies()
}

// checkCopies requires that every majority has a data member with all that a voting witness has forgotten. Members that have
// lost their disks since count as having it, because they use up what the cluster can spare.
func (s *simulation) checkCopies() {
	w := s.witnessOf(s.members.committed)
	if w == nil || w.lost || s.members.committed.Incarnation(w.id) != w.durable.Incarnation {
		return
	}
	state := [2]proto.Index{w.compacted, s.members.committedIndex}
	if state == s.witnesses.checked {
		return
	}
	s.witnesses.checked = state
	isSafe := func(one proto.Configuration) bool {
		lacks := func(n *node) bool { return n == w || !n.lost && !s.judge.Holds(n.number, uint64(w.compacted)) }
		return !one.Votes(w.id) || !s.isQuorum(one, lacks)
	}
	if !slices.ContainsFunc(append(s.inForce(), s.members.committed), isSafe) {
		s.judge.Failf("a witness forgets only what a data quorum has", "%s has compacted entry %d: %s", w.id, w.compacted, s)
	}
	s.world.Count("compactions of witnesses checked")
}

// checkStub requires that witnesses get only stubs and send nothing, and that no data member takes a stub.
func (n *node) checkStub(chunk *proto.InstallSnapshot) {
	to, _ := n.driver.Configuration().Member(chunk.To)
	if n.isWitness || to.ID != "" && to.Witness != proto.IsStub(chunk) {
		n.judge.Failf("stubs are for witnesses", "%s sends a chunk to %+v; it is a stub: %t", n.id, to, proto.IsStub(chunk))
	}
}

// checkShownLeader requires that the leader which a caller is told of is no witness.
func (n *node) checkShownLeader(id proto.NodeID, term proto.Term) {
	if id != "" && term == n.witnesses.ledIn && n.driver != nil && !n.excusesShownWitness(id) {
		n.judge.Failf("callers see no witness lead", "%s shows %s in term %d", n.id, id, term)
	}
}

// checkServed requires that a call which needs a state fails on a witness, and that no other member gives that reason.
func (n *node) checkServed(wasWitness bool, call string, err error) {
	switch isRefused := errors.Is(err, proto.ErrWitness); {
	case wasWitness && err == nil, !wasWitness && isRefused:
		n.judge.Failf("only data members serve", "%s on %s, which is a witness: %t, ends with %v", call, n.id, wasWitness, err)
	case isRefused:
		n.world.Count("calls that a witness refused")
	}
}
