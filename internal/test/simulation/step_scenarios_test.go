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
	"github.com/raft/raft/internal/test/testenv"
)

// Random faults seldom leave a cluster healthy enough for a long procedure. So some runs have a scenario in place
// of a plan. It repeats one mishap that leads to a target step, and [node.disturbSteps] acts at that step alone.

// targeting returns the settings of a run with a scenario for a step.
func (s runSettings) targeting(step string, random *rand.Rand) runSettings {
	s.targetStep, s.repairs, s.disturbs, s.removeDeadAfter = step, true, true, 0
	s.allJoin = strings.HasPrefix(step, "admitting") || strings.HasPrefix(step, "joining")
	s.forwards = s.forwards || strings.HasPrefix(step, "forwarding")
	s.clients, s.thinkTime, s.faultPhase = 1, 300*time.Millisecond, 20*time.Second
	s.snapshots, s.cacheBytes = 1000*random.IntN(2), 1 // compaction would remove most corruption, and a cache would hide it
	return s
}

// Each step of each procedure is hit by a crash, and by a change of the leader. The default run samples two steps.
func TestSimulationDisturbsEachStep(t *testing.T) {
	t.Parallel()
	missing := map[string]bool{}
	steps := procedure.AllSteps()
	for _, step := range testenv.Size([]string{steps[0], procedure.StepMovesFiles}, steps) {
		missing[crashAtStep+step], missing[leaderChangeAtStep+step] = true, true
	}
	for seed := uint64(1); len(missing) > 0; seed++ {
		require.Less(t, seed, uint64(50_000), "no run had %q", proto.SortedKeys(missing))
		if step := drawSettings(sim.NewWorld(seed).Random("settings")).targetStep; !missing[crashAtStep+step] && !missing[leaderChangeAtStep+step] {
			continue
		}
		s := newSimulation(seed, nil)
		require.NoError(t, s.runGuarded(), plainNodes.fullVariant(seed).command())
		for kind := range s.world.Counts() {
			delete(missing, kind)
		}
	}
}

func (s *simulation) runScenario(random *rand.Rand) {
	if s.faultsOver {
		return
	}
	s.world.After(time.Second+time.Duration(random.Int64N(int64(time.Second))), func() { s.runScenario(random) })
	o := operator{s, s.leader(), random}
	if o.leader == nil {
		return
	}
	m, _ := o.pick(proto.Voter, proto.Learner)
	n, machines := s.nodes[o.leader.numberOf(m.ID)], injector{s}
	isMember := func(n *node) bool { return o.configuration().Slot(n.id).ID != "" }
	switch name, _, _ := strings.Cut(s.settings.targetStep, " "); {
	case slices.ContainsFunc(s.nodes, func(n *node) bool { return isMember(n) && n.lost && n.ticket == nil }):
		if !s.settings.allJoin {
			o.ensure()
		}
	case slices.ContainsFunc(s.nodes, func(n *node) bool { return isMember(n) && n.isUnsound() }):
	case name == "adding" && s.world.Now() < 3*time.Second: // a node that never runs
		absent := proto.Member{ID: n.id + "0", Address: "nowhere:1", Role: proto.Voter}
		count := o.counting("voters added")
		p := procedure.ForMemberCall(proto.ForwardAddVoter, proto.NewMemberCall(absent))
		o.leader.runProcedure(p, 0, func(_ proto.Result, err error) { count(0, err) })
	case s.settings.targetStep == procedure.StepSwapsLearner && len(o.configuration().Members) == len(o.configuration().Incoming):
		o.add(proto.ForwardAddLearner, "learners added")
	case name == "swapping":
		o.replace()
	case name == "adding" && random.IntN(2) == 0:
		o.update(proto.Voter, proto.Learner, "voters demoted")
	case name == "adding" || name == "forwarding" || len(o.configuration().Incoming) < 3:
		o.add(proto.ForwardAddVoter, "voters added")
	case s.settings.targetStep == procedure.StepMovesMemberBack:
		o.mistakeAddress(n)
	case name == "ensuring" && random.IntN(3) == 0:
		o.ensure()
	case name == "ensuring" || s.settings.allJoin:
		machines.Wipe(n.number, 1)
		n.start()
	case name == "resigning": // the leader finds its damage when it reads for the newcomer
		machines.Corrupt(o.leader.number, random.Uint64())
		o.add(proto.ForwardAddLearner, "learners added")
	default:
		machines.Corrupt(n.number, random.Uint64())
	}
}

// mistakeAddress gives a member that answers an address at which a node with another disk is about to run.
func (o operator) mistakeAddress(n *node) {
	if n == o.leader || n.driver == nil || o.changing() || !o.mayLose(n, true) || !o.isFounded() {
		return
	}
	p := procedure.NewEnsureMember(proto.Member{ID: n.id, Address: n.nextAddress()}, 0)
	call := o.leader.runProcedure(p, clientTimeout, func(proto.Result, error) {})
	var watch func()
	watch = func() {
		if call.ended || call.isLost() {
			return
		}
		if procedure.StepOf(p) != procedure.StepUpdatesMember {
			o.world.After(time.Millisecond, watch)
			return
		}
		injector{o.simulation}.Wipe(n.number, 1)
		if n.replica == nil {
			n.move()
			n.start()
		}
	}
	watch()
}

// disturbReturn removes a node that has just set its disk aside, or makes its new disk slow.
func (n *node) disturbReturn() {
	switch o := (operator{n.simulation, n.leader(), n.random}); {
	case n.settings.targetStep == procedure.StepSyncsReturn:
		n.slowDisk = 0.4
	case n.settings.targetStep == procedure.StepWaitsToBeAdded && o.leader != nil:
		n.joins = true // at its next start
		then := pick(n.random, o.restart, o.addAsLearner)
		o.change("members removed during their repair", func() { n.world.After(heartbeatInterval, func() { then(n) }) }, remove(n.id))
	}
}

// addAsLearner adds a node again whose ticket may still say that it votes.
func (o operator) addAsLearner(n *node) {
	o.restart(n)
	o.change("members added again during their repair", nil, proto.MemberChange{Kind: proto.ChangeAdd, Member: o.member(n.id, proto.Learner)})
}

func (o operator) restart(n *node) {
	if !o.faultsOver {
		n.kill()
		n.retired = false
		n.start()
	}
}
