package raft

import (
	"math/rand/v2"
	"slices"
	"time"
)

// Drawn faults seldom leave a cluster well enough for a long procedure. So some lives have few of them, and
// drills instead: one mishap after the other, with [simNode.disturbSteps] in between.

const (
	simDrillTime = 30 * time.Second
	simDrillPlan = time.Second // for which such a life draws faults
)

func (s *simulation) drill(random *rand.Rand) {
	if s.over {
		return
	}
	s.world.After(time.Second+time.Duration(random.Int64N(int64(2*time.Second))), func() { s.drill(random) })
	o := simOperator{s, s.leader(), random}
	if o.leader == nil {
		return
	}
	m, _ := o.pick(Voter, Learner)
	n, machines := s.nodes[o.leader.numberOf(m.ID)], simMachines{s}
	switch isBusy := slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.lost && n.ticket == nil }); {
	case isBusy:
		o.ensure()
	case random.IntN(4) == 0:
		machines.Rot(n.number, random.Uint64())
	case random.IntN(4) == 0: // the leader meets its damage when it reads for the newcomer
		machines.Rot(o.leader.number, random.Uint64())
		o.add(ForwardAddLearner, "learners added")
	case random.IntN(5) == 0:
		o.newcomers(1)
	case random.IntN(2) == 0:
		o.mistakeAddress(n)
	default:
		machines.Wipe(n.number, 1)
		n.start()
	}
}

// mistakeAddress gives a member that answers an address at which a node with another disk is about to run.
func (o simOperator) mistakeAddress(n *simNode) {
	if n == o.leader || n.driver == nil || o.changing() || !o.mayLose(n, true) || !o.isFounded() {
		return
	}
	address := n.nextAddress()
	o.leader.carryOut(&repeating{member: Member{ID: n.id, Address: address}}, simPatience, func(Result, error) {})
	o.world.After(simHeartbeat+n.takes(simHeartbeat), func() {
		if (simMachines{o.simulation}).Wipe(n.number, 1); n.replica == nil && n.nextAddress() == address && !o.over {
			n.move()
			n.start()
		}
	})
}

// hinderReturn removes a node that has just set its disk aside, or makes its new disk slow.
func (n *simNode) hinderReturn() {
	switch o := (simOperator{n.simulation, n.leader(), n.random}); n.random.IntN(3) {
	case 0:
		n.slowDisk = 0.1
	case 1:
		if o.leader != nil {
			o.remove("members taken out during their repair", n.id)
		}
	}
}
