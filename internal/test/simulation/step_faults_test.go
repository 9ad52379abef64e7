package simulation

import (
	"fmt"

	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// The two ways in which a step is disturbed.
const (
	crashAtStep        = "a crash at "
	leaderChangeAtStep = "a change of the leader at "
)

// disturbSteps sometimes crashes the process or deposes the leader, just after a procedure has taken a step. It
// reports whether the process has ended.
func (n *node) disturbSteps() bool {
	if n.faultsOver || !n.settings.disturbs {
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
		if targetStep := n.settings.targetStep; targetStep != "" {
			odds = n.stepCounts[kind] * int(proto.BoolToUint(step == targetStep))
		}
		if step == "" || odds == 0 || n.random.IntN(odds) > 0 {
			continue
		}
		if leader != nil && n.random.IntN(2) == 0 {
			n.world.Count(leaderChangeAtStep + step)
			n.depose(leader)
			return n.replica == nil
		}
		n.world.Count(crashAtStep + step)
		machines := injector{n.simulation}
		machines.PowerCut(n.number, n.random.Uint64())
		n.world.After(n.upTo(2*electionTimeout), func() { machines.Start(n.number) })
		return true
	}
	return false
}

// disturbHandover sometimes cuts the link to a successor just as it is asked to campaign, so that the leader has to
// give up. Faults at random times seldom hit that moment.
func (n *node) disturbHandover(successor proto.NodeID) {
	if n.faultsOver || n.settings.targetStep != "" || n.random.IntN(3) > 0 {
		return
	}
	n.world.After(n.upTo(2*electionTimeout), n.network.Cut(n.number, n.find(successor).number))
}

// depose makes a leader hand over, or cuts it off.
func (s *simulation) depose(leader *node) {
	if s.random.IntN(2) == 0 {
		leader.replica.Post(leading.TransferRequested{To: "", Done: func(proto.Index, error) {}})
		return
	}
	s.world.Inject(sim.Plan{{For: 3 * electionTimeout, Kind: sim.Isolate, Node: leader.number}}, s.network, injector{s})
}
