package simulation

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/host/overview"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/scrub"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// ward is an ending of a run, of nodes or of hosts, in which some machines fall ill for good. It checks that:
//
//   - a healthy, connected majority commits within 20 election timeouts, and then keeps its leader;
//   - once all say ready, the rest serves without any one that it can spare;
//   - without the illnesses all get ready, and no operator helps;
//   - a member that was away catches up with one snapshot of a large state, while the load goes on.
//
// docs/internals/test-tools.md lists what it leaves out, and why.
type ward struct {
	*simulation // the cluster, or the frame of the hosts
	groups      []*simulation
	stop        func() bool

	sick     []int          // machines
	filled   map[*node]bool // whose disk is full
	filledAt time.Duration  // when space was last taken from one of those
	rollout  *illness       // the last one that spreads
	isIll    bool
	isUnseen bool // readiness cannot show one of the illnesses
	viewed   map[*host.Tenant]*overview.Replica
}

const (
	wardBytes    = 400                  // its commands are larger, and heartbeats are smaller
	recoveryTime = 20 * electionTimeout // the promise
	promptTime   = 4 * electionTimeout  // a command that takes longer is no service
	calmTime     = 12 * electionTimeout // of service under one leader
)

func (s *simulation) checkWard(groups []*simulation, stop func() bool) error {
	w := &ward{simulation: s, groups: groups, stop: stop, filled: map[*node]bool{}, viewed: map[*host.Tenant]*overview.Replica{}}
	if stop() || slices.ContainsFunc(groups, (*simulation).needsOperator) {
		return nil
	}
	if err := w.awaitReadiness(); err != nil || stop() {
		return err
	}
	if s.wardCheck != nil {
		return s.wardCheck(w)
	}
	if groups := w.groupsWithWitness(); len(groups) > 0 && w.random.IntN(2) == 0 {
		return w.checkFullWitness(pick(w.random, groups...))
	}
	if w.random.IntN(5) == 0 {
		return w.checkAbsence()
	}
	if w.random.IntN(6) == 0 || w.settings.durable && w.random.IntN(2) == 0 { // only such machines stream their views
		return w.checkCatchUp()
	}
	if w.random.IntN(4) == 0 {
		return w.checkIllnesses(slices.DeleteFunc(slices.Clone(illnesses), illness.needsLoad), true)
	}
	return w.checkIllnesses(illnesses, false)
}

// checkIllnesses draws from a choice of illnesses. An idle ward gets no load until a member is stopped.
func (w *ward) checkIllnesses(choice []illness, isIdle bool) error {
	began := w.world.Now()
	w.sicken(choice)
	if !isIdle {
		if err := w.checkService(); err != nil {
			return err
		}
	}
	if err := w.checkReadyIsTrue(began); err != nil {
		return err
	}
	w.cure()
	return w.awaitReadiness()
}

// needsOperator reports whether a cluster has something that does not pass by itself.
func (s *simulation) needsOperator() bool {
	leader := s.leader()
	return leader == nil || s.twin != nil || s.hasDivergedMember() || len(leader.driver.Configuration().Vacancies) > 0 ||
		len(s.healthyMembers()) < len(leader.driver.Configuration().Members) ||
		slices.ContainsFunc(s.nodes, func(n *node) bool {
			isWiped := n.isMember() && (s.members.committed.Incarnation(n.id) != n.durable.Incarnation || n.last == 0)
			return n.keptAway || isWiped || n.isStray()
		})
}

// isStray reports whether a host has a replica outside its group that only an operator can end: an operator has created or
// stopped it, or it is damaged, and so knows nobody to ask. So it is with an empty one that a late message for its
// predecessor has reached, if the addition was then given up, and with one that knows none of the present members.
func (n *node) isStray() bool {
	if n.host == nil || n.isMember() || !n.mayBelong(n) && n.hasLeft() {
		return false
	}
	isKnown := func(other *node) bool { return other != n && other.isMember() && n.driver.Knows(other.id) }
	return n.driver == nil || !slices.ContainsFunc(n.nodes, isKnown) || n.driver.Settings().Join && (n.isCreated || !n.driver.Settings().IsInvited || n.last == 0 && n.driver.HasLostDisk(n.clock.Now()))
}

// within runs the world until a condition holds, and reports whether it does.
func (w *ward) within(limit time.Duration, holds func() bool) bool {
	for end := w.world.Now() + limit; !w.stop() && !holds(); w.world.RunUntil(w.world.Now()+heartbeatInterval, w.stop) {
		if w.world.Now() >= end {
			return false
		}
	}
	return true
}

func (w *ward) pass(d time.Duration) { w.world.RunUntil(w.world.Now()+d, w.stop) }

func (w *ward) eachOn(machine int, do func(*node)) {
	for _, g := range w.groups {
		do(g.nodes[machine])
	}
}

func (w *ward) isMember(machine int) bool {
	return slices.ContainsFunc(w.groups, func(g *simulation) bool { return g.nodes[machine].isMember() })
}

func (n *node) isMember() bool { return n.members.committed.Slot(n.id).IsMember() }

func (w *ward) isHealthy(n *node) bool { return !slices.Contains(w.sick, n.number) }

// unreadiness returns why a member is not ready, or nil if all are. Hosts are asked as /readyz asks them.
func (w *ward) unreadiness() error {
	for machine := range w.groups[0].nodes {
		var hosting *hostMachine
		for _, g := range w.groups {
			switch n := g.nodes[machine]; {
			case !n.isMember():
			case n.replica == nil || n.driver == nil || n.frozen:
				return fmt.Errorf("%s does not answer in %s", n.id, g)
			case n.host != nil:
				hosting = n.host
			default:
				if err := n.replica.Status(n.clock.Now()).Readiness(proto.ReadyOptions{}).Err(); err != nil {
					return fmt.Errorf("%s: %w", n.id, err)
				}
			}
		}
		if hosting != nil {
			if err := w.overviewOf(hosting).Readiness.Err(); err != nil {
				return fmt.Errorf("host %s: %w", hosting.id, err)
			}
		}
	}
	return nil
}

func (w *ward) overviewOf(m *hostMachine) overview.Overview {
	return m.overview(func(n *node) *overview.Replica {
		t := n.tenant
		if w.viewed[t] == nil {
			w.viewed[t] = &overview.Replica{Replica: n.replica, Scrubber: new(scrub.Scrubber), RequestStatus: func() func() proto.Status {
				defer n.serve()
				return n.replica.RequestStatus()
			}}
		}
		return w.viewed[t]
	})
}

// awaitReadiness requires that all members get ready.
func (w *ward) awaitReadiness() error {
	if !w.within(3*recoveryTime, func() bool { return w.unreadiness() == nil }) {
		return fmt.Errorf("unready ends: %w: %s", w.unreadiness(), w.simulation)
	}
	return nil
}

// sicken gives machines an illness, mostly a leader among them, as far as one of the groups can do without them.
func (w *ward) sicken(choice []illness) {
	g := pick(w.random, w.groups...)
	machines := w.random.Perm(len(g.nodes))
	if leader := g.leader(); leader != nil && w.random.IntN(3) > 0 {
		machines = slices.Insert(machines, 0, leader.number)
	}
	w.isIll = true
	for _, machine := range machines {
		isSpared := func(n *node) bool { return n.number != machine && w.isHealthy(n) }
		if !w.isMember(machine) || slices.Contains(w.sick, machine) || !g.isQuorum(g.members.committed, isSpared) {
			continue
		}
		w.infect(machine, pick(w.random, choice...))
		if w.random.IntN(3) == 0 {
			return
		}
	}
}

func (w *ward) infect(machine int, ill illness) {
	w.sick, w.isUnseen = append(w.sick, machine), w.isUnseen || ill.isOfStreams
	if ill.spreads {
		w.rollout = &ill
	}
	w.world.Count(ill.name)
	w.world.Log(sim.Line{Kind: ill.name, Node: machine, Peer: -1})
	ill.begin(w, machine)
}

// rollOut spreads an illness as a rolling update does, which goes on while all say ready. It reports whether they still do.
func (w *ward) rollOut() bool {
	for _, machine := range w.random.Perm(len(w.groups[0].nodes)) {
		if w.stop() || w.unreadiness() != nil {
			return false
		}
		if w.rollout != nil && w.isMember(machine) && !slices.Contains(w.sick, machine) && w.random.IntN(4) > 0 {
			w.infect(machine, *w.rollout)
			w.pass(recoveryTime)
		}
	}
	return !w.stop() && w.unreadiness() == nil
}

func (w *ward) cure() {
	w.isIll = false
	if w.hosts != nil {
		w.hosts.endFaults()
		return
	}
	w.network.Heal()
	for _, n := range w.nodes {
		n.heal()
		n.start()
	}
}

// patient is a group under the load of a ward.
type patient struct {
	*simulation
	servedAt time.Duration  // when a command was last done promptly
	last     *sim.Operation // nil: none was proposed
	hasDone  bool           // any command
	isSlow   bool           // each majority has a disk that stores fewer commands than the load brings

	leader    *node
	term      proto.Term
	calmSince time.Duration
	dueAt     time.Duration // calm must have begun by then
}

// load proposes commands at the leader of a group, until isOver says so.
func (w *ward) load(p *patient, isOver func() bool) {
	if isOver() {
		return
	}
	if leader := p.simulation.leader(); leader != nil && !p.isSaturated() {
		command := fmt.Sprintf("ward%d-%s get k0", len(p.oracle.Operations), strings.Repeat("x", wardBytes))
		p.members.largest = max(p.members.largest, wire.EntrySize(len(command)))
		op := p.oracle.Begin(-1, leader.number, w.world.Now(), command)
		began := w.world.Now()
		p.last = op
		leader.propose(op, func() {
			p.hasDone = p.hasDone || op.Outcome == sim.Done
			if op.Outcome == sim.Done && w.world.Now() <= began+promptTime {
				p.servedAt = w.world.Now()
			}
		})
	}
	w.world.After(2*heartbeatInterval, func() { w.load(p, isOver) })
}

// isSaturated reports whether the last command is under way, and a small witness or a slow disk may take only one at a time.
// More load would queue for ever.
func (p *patient) isSaturated() bool {
	witness := p.witnessOf(p.members.committed)
	return (p.isSlow || witness != nil && (p.settings.mayFillWitness() || witness.mayLackSpace())) &&
		p.last != nil && p.last.Outcome == sim.Pending && p.world.Now() < p.last.Call+2*electionTimeout
}

// checkService loads all groups, also those without a healthy majority, which must cost the others nothing.
func (w *ward) checkService() error {
	isOver, began := false, w.world.Now()
	defer func() { isOver = true }()
	var patients []*patient
	for _, g := range w.groups {
		p := &patient{simulation: g, servedAt: began, calmSince: began, dueAt: began + recoveryTime}
		w.load(p, func() bool { return isOver })
		if g.isQuorum(g.members.committed, w.isHealthy) {
			patients = append(patients, p)
		}
	}
	var err error
	w.within(5*recoveryTime, func() bool {
		isCalm := true
		for _, p := range patients {
			w.examine(p)
			if p.calmSince > p.dueAt {
				err = fmt.Errorf("a healthy majority serves, and keeps its leader: not beside the sick machines %v since %v: %s", w.sick, began, p.simulation)
			}
			isCalm = isCalm && w.world.Now() >= p.calmSince+calmTime
		}
		return isCalm || err != nil
	})
	w.world.Count("majorities that served beside sick members")
	return err
}

// examine records unrest. A sick leader that has served may fail at any time, and hosts may balance their leaders at any time.
func (w *ward) examine(p *patient) {
	now := w.world.Now()
	if p.waitsForData(w.isHealthy) {
		p.servedAt = now
	}
	if p.leader != nil && !w.isHealthy(p.leader) && p.servedAt > p.calmSince {
		p.dueAt = max(p.dueAt, p.servedAt+recoveryTime)
	}
	if now > p.servedAt+promptTime+2*electionTimeout {
		p.calmSince = now
	}
	leader := p.simulation.leader()
	if leader == nil || leader.driver.Term() <= p.term {
		return
	}
	if balances := w.hosts != nil && w.hosts.sizes.balances; p.leader != nil && !balances {
		p.calmSince = now
	}
	if p.leader != nil && !w.isHealthy(p.leader) && w.isHealthy(leader) {
		w.world.Count("sick leaders replaced")
	}
	p.leader, p.term = leader, leader.driver.Term()
}

// checkReadyIsTrue stops any one machine if all say ready, and have had the time to notice their illnesses.
func (w *ward) checkReadyIsTrue(illSince time.Duration) error {
	if w.isUnseen {
		return nil
	}
	w.pass(illSince + recoveryTime - w.world.Now())
	if w.hosts != nil { // a sleeper may just have lost the space that it had freed
		w.within(recoveryTime, func() bool { return w.world.Now() > w.filledAt+(host.SpaceTimeouts+1)*electionTimeout })
	}
	if !w.rollOut() {
		w.world.Count("illnesses that readiness showed")
		return nil
	}
	stopped := pick(w.random, pick(w.random, w.groups...).membersOnRecord()...).number
	w.world.Log(sim.Line{Kind: "stop after all were ready", Node: stopped, Peer: -1})
	w.eachOn(stopped, (*node).kill)
	isOver := false
	defer func() { isOver = true }()
	var patients []*patient
	for _, g := range w.groups {
		hasSpace := g.isQuorum(g.members.committed, func(n *node) bool { return !w.filled[n] })
		if hasSpace && g.isQuorum(g.members.committed, func(n *node) bool { return n.number != stopped }) {
			isFast := g.isQuorum(g.members.committed, func(n *node) bool { return n.number != stopped && n.slowDisk == 0 })
			patients = append(patients, &patient{simulation: g, isSlow: !isFast && g.settings.batchBytes < wardBytes})
			w.load(patients[len(patients)-1], func() bool { return isOver })
		}
	}
	for _, p := range patients {
		limit := 2 * recoveryTime
		if !p.isQuorum(p.members.committed, func(n *node) bool { return n.number != stopped && n.slowApply == 0 && n.slowDisk == 0 }) {
			limit *= 3 // one step of a slow machine may take 18 election timeouts
		}
		for _, n := range p.membersOnRecord() {
			if p.isSlow && n.slowDisk > 0 { // each entry that it lacks costs a write
				limit += time.Duration(float64(p.committed()-min(n.last, p.committed())) * n.slowDisk * float64(2*time.Second))
			}
		}
		canElect := p.isQuorum(p.members.committed, func(n *node) bool { return n.number != stopped && n.slowDisk < 1 })
		follows := func(n *node) bool { return n.number != stopped }
		if !w.within(limit, func() bool { return p.hasDone || !canElect && p.simulation.leader() == nil || p.waitsForData(follows) }) {
			return fmt.Errorf("ready is true: no service without machine %d, beside the sick %v: %s", stopped, w.sick, p.simulation)
		}
		w.world.Count("members stopped after all were ready")
	}
	return nil
}

func (s *simulation) membersOnRecord() []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), not((*node).isMember))
}

// TestWard runs each check of the ward after runs without other faults, so that even a short test has all of them.
func TestWard(t *testing.T) {
	checks := map[string]func(*ward) error{"absence": (*ward).checkAbsence, "catch-up": (*ward).checkCatchUp}
	for _, ill := range illnesses {
		checks[ill.name] = func(w *ward) error { return w.checkIllnesses([]illness{ill}, !ill.needsLoad() && w.seed%4 == 0) }
	}
	for name, check := range checks {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			for seed := range uint64(testenv.Size(1, 16)) {
				for _, s := range []*simulation{newSimulation(seed+1, sim.Plan{}), newHostRun(seed+1, sim.Plan{})} {
					s.wardCheck = check
					require.NoError(t, s.runGuarded(), "seed %d", seed+1)
				}
			}
		})
	}
}
