package simulation

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// A crash or a change of the leader at each step of each procedure.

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
	for at := range n.replica.Probe().Steps() {
		if n.stepsSeen[at] {
			continue
		}
		n.stepsSeen[at] = true
		step, leader := procedure.StepOf(at.Procedure), n.leader()
		kind := fmt.Sprint(step, leader == nil)
		n.stepCounts[kind]++
		odds := 2 + 2*n.stepCounts[kind]*n.stepCounts[kind] // frequent steps get no more than rare ones
		if drill := n.settings.drill; drill != "" {
			odds = n.stepCounts[kind] * int(proto.BoolToUint(step == drill))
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
		leader.replica.Post(core.TransferRequested{To: "", Done: func(proto.Index, error) {}})
		return
	}
	s.world.Inflict(sim.Plan{{For: 3 * simElectionTimeout, Kind: sim.Isolate, Node: leader.number}}, s.network, simMachines{s})
}
