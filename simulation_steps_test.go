package raft

import (
	"fmt"
	"slices"

	"github.com/raft/raft/internal/sim"
)

// A crash or a change of the leader at each step of each procedure.

// stepOf names the step at which a procedure waits.
func stepOf(p procedure) string {
	switch p := p.(type) {
	case *sequence:
		return stepOf(p.rest[0])
	case *calling:
		return stepOf(p.chosen)
	case *servingCall:
		return stepOf(p.chosen)
	case *adding:
		return fmt.Sprint("adding ", p.state)
	case *ensuring:
		return fmt.Sprint("ensuring ", p.state)
	case *forwarding:
		return fmt.Sprint("forwarding ", p.state)
	case *excusing:
		return fmt.Sprint("excusing ", p.state)
	case *offering:
		return fmt.Sprint("offering ", p.state)
	case *resigning:
		return fmt.Sprint("resigning ", p.state)
	case *replacing:
		return fmt.Sprint("replacing ", p.state)
	case *returning:
		return fmt.Sprint("returning ", p.state)
	case *joining:
		return fmt.Sprint("joining ", boolToUint(p.asked != ""))
	case *admitting:
		if _, ok := p.rest.(*ensuring); ok {
			return stepOf(p.rest)
		}
		return fmt.Sprint("admitting ", p.state)
	case *repeating:
		if p.attempt != nil {
			return stepOf(p.attempt)
		}
	}
	return ""
}

// simSteps are the steps at which procedures wait.
func simSteps() (steps []string) {
	add := func(name string, first, last uint8, except ...uint8) {
		for state := first; state <= last; state++ {
			if !slices.Contains(except, state) {
				steps = append(steps, fmt.Sprint(name, " ", state))
			}
		}
	}
	add("adding", uint8(addingAdds), uint8(addingWithdraws))
	add("ensuring", uint8(ensuringAdds), uint8(ensuringAwaits))
	add("forwarding", uint8(forwardingCalls), uint8(forwardingAwaits))
	add("admitting", uint8(admittingRelays), uint8(admittingEnsures))
	add("joining", 0, 1)
	add("excusing", uint8(excusingConsults), uint8(excusingEnters))
	add("offering", uint8(offeringPauses), uint8(offeringAsks))
	add("resigning", uint8(resigningPauses), uint8(resigningReads))
	add("replacing", uint8(replacingCloses), uint8(replacingOpens))
	add("returning", uint8(returningAsks), uint8(returningDiscards))
	return steps
}

// The two ways in which a step is disturbed.
const (
	simCrashAt  = "a crash at "
	simChangeAt = "a change of the leader at "
)

// disturbSteps crashes the process or ends a leadership, now and then when a procedure has just taken a step.
// It reports whether the process has ended.
func (n *simNode) disturbSteps() bool {
	if n.over || !n.settings.disturbs {
		return false
	}
	for _, t := range n.replica.tasks.running {
		if t.isOver || n.stepsSeen[t] == t.serial {
			continue
		}
		n.stepsSeen[t] = t.serial
		step, leader := stepOf(t.procedure), n.leader()
		kind := fmt.Sprint(step, leader == nil)
		n.stepCounts[kind]++
		odds := 2 + 2*n.stepCounts[kind]*n.stepCounts[kind] // frequent steps get no more than rare ones
		if drill := n.settings.drill; drill != "" {
			odds = n.stepCounts[kind] * int(boolToUint(step == drill))
		}
		if step == "" || odds == 0 || n.random.IntN(odds) > 0 {
			continue
		}
		if leader != nil && n.random.IntN(2) == 0 {
			n.world.Count(simChangeAt + step)
			n.unseat(leader)
			return n.replica == nil
		}
		n.world.Count(simCrashAt + step)
		machines := simMachines{n.simulation}
		machines.PowerCut(n.number, n.random.Uint64())
		n.world.After(n.takes(2*simElectionTimeout), func() { machines.Start(n.number) })
		return true
	}
	return false
}

// unseat has a leader hand over, or cuts it off.
func (s *simulation) unseat(leader *simNode) {
	if s.random.IntN(2) == 0 {
		leader.replica.post(transferWanted{"", func(Index, error) {}})
		return
	}
	s.world.Inflict(sim.Plan{{For: 3 * simElectionTimeout, Kind: sim.Isolate, Node: leader.number}}, s.network, simMachines{s})
}
