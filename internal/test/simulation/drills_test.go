package simulation

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// Drawn faults seldom leave a cluster well enough for a long procedure. So some lives have a drill instead: the
// same mishap again and again, which leads to one step, and [simNode.disturbSteps] at that step alone.

// drillAt returns the settings of such a life.
func (s simSettings) drillAt(step string, random *rand.Rand) simSettings {
	s.drill, s.repairs, s.disturbs, s.removeDeadAfter = step, true, true, 0
	s.alike = strings.HasPrefix(step, "admitting") || strings.HasPrefix(step, "joining")
	s.forwards = s.forwards || strings.HasPrefix(step, "forwarding")
	s.clients, s.thinks, s.faulty = 1, 300*time.Millisecond, 20*time.Second
	s.snapshots, s.cacheBytes = 1000*random.IntN(2), 1 // compaction would remove most rot, and a cache hide it
	return s
}

// Each step of each procedure meets a crash, and a change of the leader.
func TestSimulationDisturbsEachStep(t *testing.T) {
	t.Parallel()
	missing := map[string]bool{}
	for _, step := range procedure.AllSteps() {
		missing[simCrashAt+step], missing[simChangeAt+step] = true, true
	}
	for seed := uint64(1); len(missing) > 0; seed++ {
		require.Less(t, seed, uint64(50_000), "no life had %q", proto.SortedKeys(missing))
		if step := drawSettings(sim.NewWorld(seed).Random("settings")).drill; !missing[simCrashAt+step] && !missing[simChangeAt+step] {
			continue
		}
		s := newSimulation(seed, nil)
		require.NoError(t, s.live(), drawn(seed).command())
		for kind := range s.world.Counts() {
			delete(missing, kind)
		}
	}
}

func (s *simulation) drill(random *rand.Rand) {
	if s.over {
		return
	}
	s.world.After(time.Second+time.Duration(random.Int64N(int64(time.Second))), func() { s.drill(random) })
	o := simOperator{s, s.leader(), random}
	if o.leader == nil {
		return
	}
	m, _ := o.pick(proto.Voter, proto.Learner)
	n, machines := s.nodes[o.leader.numberOf(m.ID)], simMachines{s}
	isMember := func(n *simNode) bool { return o.configuration().Slot(n.id).ID != "" }
	switch name, _, _ := strings.Cut(s.settings.drill, " "); {
	case slices.ContainsFunc(s.nodes, func(n *simNode) bool { return isMember(n) && n.lost && n.ticket == nil }):
		if !s.settings.alike {
			o.ensure()
		}
	case slices.ContainsFunc(s.nodes, func(n *simNode) bool { return isMember(n) && n.isUnsound() }):
	case name == "adding" && s.world.Now() < 3*time.Second: // a node that never runs
		absent := proto.Member{ID: n.id + "0", Address: "nowhere:1", Role: proto.Voter}
		count := o.counting("voters added")
		o.leader.runProcedure(procedure.ForMemberCall(proto.ForwardAddVoter, proto.NewMemberCall(absent)), 0, func(_ proto.Result, err error) { count(0, err) })
	case name == "adding" && random.IntN(2) == 0:
		o.update(proto.Voter, proto.Learner, "voters demoted")
	case name == "adding" || name == "forwarding" || len(o.configuration().Incoming) < 3:
		o.add(proto.ForwardAddVoter, "voters added")
	case s.settings.drill == procedure.StepMovesMemberBack:
		o.mistakeAddress(n)
	case name == "ensuring" && random.IntN(3) == 0:
		o.ensure()
	case name == "ensuring" || s.settings.alike:
		machines.Wipe(n.number, 1)
		n.start()
	case name == "resigning": // the leader meets its damage when it reads for the newcomer
		machines.Rot(o.leader.number, random.Uint64())
		o.add(proto.ForwardAddLearner, "learners added")
	default:
		machines.Rot(n.number, random.Uint64())
	}
}

// mistakeAddress gives a member that answers an address at which a node with another disk is about to run.
func (o simOperator) mistakeAddress(n *simNode) {
	if n == o.leader || n.driver == nil || o.changing() || !o.mayLose(n, true) || !o.isFounded() {
		return
	}
	p := procedure.NewEnsureMember(proto.Member{ID: n.id, Address: n.nextAddress()}, 0)
	call := o.leader.runProcedure(p, simPatience, func(proto.Result, error) {})
	var watch func()
	watch = func() {
		if call.ended || call.isLost() {
			return
		}
		if procedure.StepOf(p) != procedure.StepUpdatesMember {
			o.world.After(time.Millisecond, watch)
		} else if (simMachines{o.simulation}).Wipe(n.number, 1); n.replica == nil {
			n.move()
			n.start()
		}
	}
	watch()
}

// hinderReturn removes a node that has just set its disk aside, or makes its new disk slow.
func (n *simNode) hinderReturn() {
	switch o := (simOperator{n.simulation, n.leader(), n.random}); {
	case n.settings.drill == procedure.StepSyncsReturn:
		n.slowDisk = 0.4
	case n.settings.drill == procedure.StepWaitsToBeAdded && o.leader != nil:
		n.joins = true // at its next start
		o.change("members taken out during their repair", func() { n.world.After(simHeartbeat, func() { o.restart(n) }) }, remove(n.id))
	}
}

func (o simOperator) restart(n *simNode) {
	if !o.over {
		n.kill()
		n.retired = false
		n.start()
	}
}
