package simulation

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/sim"
)

// Some events need faults in a certain order, which a random plan seldom has: no learner is promoted unless one was
// added. So most plans also have a routine, whose steps follow each other among the random faults.

var routines = [][]sim.FaultKind{
	{sim.AddLearner, sim.Promote, sim.Demote, sim.Promote, sim.RemoveLeader, sim.Remove, sim.Joint},
	{sim.Demote, sim.Promote, sim.RemoveLeader, sim.ReplaceAll, sim.Transfer, sim.Remove},
	{sim.Wipe, sim.Ensure, sim.Ensure, sim.Transfer, sim.Ensure, sim.Transfer},
	{sim.Diverge, sim.Backup, sim.AddLearner, sim.PowerCut, sim.Backup, sim.PowerCut, sim.Corrupt},
	{sim.Restore, sim.Restore, sim.Backup, sim.Restore, sim.AddVoter},
}

// drawPlan draws the faults of a run.
func (s *simulation) drawPlan() sim.Plan {
	plan := sim.DrawPlan(s.world.Random("plan"), len(s.nodes), s.settings.faultPhase)
	if random := s.world.Random("routine"); random.IntN(3) > 0 {
		plan = append(plan, s.drawRoutine(routines[random.IntN(len(routines))], random)...)
	}
	slices.SortStableFunc(plan, func(a, b sim.Fault) int { return int(a.At - b.At) })
	for i := range plan {
		plan[i].Number = i + 1
	}
	return plan
}

// drawRoutine repeats steps, from the first election until the faults end.
func (s *simulation) drawRoutine(steps []sim.FaultKind, random *rand.Rand) (plan sim.Plan) {
	pause := func() time.Duration { return time.Duration(random.Int64N(int64(electionTimeout))) }
	for at := electionTimeout + pause(); at < s.settings.faultPhase; at += pause() {
		node := random.IntN(s.settings.nodes)
		plan = append(plan, sim.Fault{
			Kind: steps[len(plan)%len(steps)], At: at, For: pause() / 2,
			Node: node, Peer: node + 1, Level: random.Float64(), Seed: random.Uint64(),
		})
	}
	return plan
}
