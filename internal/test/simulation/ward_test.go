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
type ward struct {
	*simulation // the cluster, or the frame of the hosts
	groups      []*simulation
	stop        func() bool
	began       time.Duration

	sick           []int          // machines
	filled         map[*node]bool // whose disk is full
	rollout        *illness       // the last one that spreads
	isIll          bool
	alternates     bool // an illness comes and goes
	hasThinStreams bool // see [illness.isOfStreams]
	viewed         map[*host.Tenant]*overview.Replica
}

const (
	wardBytes    = 400                  // its commands are larger, and heartbeats are smaller
	recoveryTime = 20 * electionTimeout // the promise
	promptTime   = 4 * electionTimeout  // a command that takes longer is no service
	calmTime     = 12 * electionTimeout // of service under one leader
)

func (s *simulation) checkWard(groups []*simulation, stop func() bool) error {
	w := &ward{simulation: s, groups: groups, stop: stop, began: s.world.Now(), filled: map[*node]bool{}, viewed: map[*host.Tenant]*overview.Replica{}}
	steps := []func() error{w.awaitReadiness, w.grow, w.checkLease, w.checkAny, w.checkUpdate}
	for _, step := range steps[:len(steps)-w.random.IntN(2)] {
		if err := step(); err == errExcused {
			break
		} else if err != nil {
			return err
		}
	}
	return nil
}

// grow adds voters to a group that has fewer than three, because the checks need one that can spare a member.
func (w *ward) grow() error {
	w.world.Count("clusters that got ready")
	g := pick(w.random, w.groups...)
	for range 3 - min(3, g.members.committed.Voters()) {
		if leader := g.leader(); leader != nil && !slices.ContainsFunc(g.nodes, func(n *node) bool { return n.host == nil && w.hosts != nil }) {
			operator{g, leader, w.random}.addReplica(func() {})
			w.within(recoveryTime, func() bool { return !g.changing() })
		}
	}
	// The group may now spare a member that has asked for a repair. That is a fault of its own, so it ends before the next begins.
	if err := g.awaitRepairs(w.stop); err != nil {
		return err
	}
	awaitsAnswer := func(n *node) bool { return !n.isDamaged() && w.world.Now() < n.repairAskedUntil }
	w.within(recoveryTime, func() bool { return !slices.ContainsFunc(g.nodes, awaitsAnswer) })
	return w.awaitReadiness()
}

// checkAny makes one of the checks, after which all are ready again.
func (w *ward) checkAny() error {
	switch witnessed := w.groupsWithWitness(); {
	case w.wardCheck != nil:
		return w.wardCheck(w)
	case len(witnessed) > 0 && w.random.IntN(2) == 0:
		return w.checkFullWitness(pick(w.random, witnessed...))
	case w.random.IntN(6) == 0:
		return w.checkUpdate()
	case w.random.IntN(5) == 0:
		return w.checkAbsence()
	case w.random.IntN(4) == 0 || w.settings.durable && w.random.IntN(2) == 0: // only such machines stream their views
		return w.checkCatchUp()
	case w.random.IntN(4) == 0:
		return w.checkIllnesses(slices.DeleteFunc(slices.Clone(illnesses), illness.needsLoad), true)
	default:
		return w.checkIllnesses(illnesses, false)
	}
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

func (w *ward) within(limit time.Duration, holds func() bool) bool {
	return w.await(limit, w.stop, holds)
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

// unreadiness returns why a machine is not ready, or nil if it is. A host is asked as /readyz asks it.
func (w *ward) unreadiness(machine int) error {
	var hosting *hostMachine
	for _, g := range w.groups {
		switch n := g.nodes[machine]; {
		case !n.isMember():
		case n.frozen || n.listener() == 0 || n.replica != nil && n.driver == nil:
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
	return nil
}

func (w *ward) areAllReady() bool {
	return !slices.ContainsFunc(w.groups[0].nodes, func(n *node) bool { return w.unreadiness(n.number) != nil })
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

// awaitReadiness requires that all members get ready. It returns errExcused if they need not, or if the run has stopped.
func (w *ward) awaitReadiness() error {
	var graces []grace
	for _, g := range w.groups {
		graces = append(graces, g.graceOfRate)
	}
	isReady := w.await(2*recoveryTime, w.stop, w.areAllReady, graces...)
	if w.stop() {
		return errExcused
	}
	if isReady {
		return nil
	}
	for machine := range w.groups[0].nodes {
		isExcused := func(g *simulation) bool { return g.nodes[machine].excusesUnreadiness() }
		if err := w.unreadiness(machine); err != nil && !slices.ContainsFunc(w.groups, isExcused) {
			return fmt.Errorf("unready ends: %w: %s", err, w.simulation)
		}
	}
	return errExcused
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
	w.sick, w.hasThinStreams = append(w.sick, machine), w.hasThinStreams || ill.isOfStreams || ill.isThin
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
		if w.stop() || !w.areAllReady() {
			return false
		}
		if w.rollout != nil && w.isMember(machine) && !slices.Contains(w.sick, machine) && w.random.IntN(4) > 0 {
			w.infect(machine, *w.rollout)
			w.pass(recoveryTime)
		}
	}
	return !w.stop() && w.areAllReady()
}

func (w *ward) cure() {
	w.isIll, w.sick, w.alternates, w.hasThinStreams = false, nil, false, false
	clear(w.filled)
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
	servedAt     time.Duration // when a command was last done promptly
	hasDone      bool          // any command
	servedSickAt time.Duration // likewise, by a sick leader

	leader    *node
	term      proto.Term
	calmSince time.Duration

	preferredAt   time.Duration // when a healthy member was last found to have taken over from one of lower priority
	triedUntil    time.Duration // until then the first sick member that has done so is on trial
	hasSickLed    bool
	queued        int           // commands of the ward that waited when its load began
	witnessFullAt time.Duration // when its witness was last full, for lack of healthy data members
}

// load proposes commands at the leader of a group, until isOver says so.
func (w *ward) load(p *patient, isOver func() bool) {
	if isOver() {
		return
	}
	if leader := p.simulation.leader(); leader != nil {
		command := fmt.Sprintf("ward%d-%s get k0", len(p.oracle.Operations), strings.Repeat("x", wardBytes))
		p.members.largest = max(p.members.largest, wire.EntrySize(len(command)))
		op := p.oracle.Begin(-1, leader.number, w.world.Now(), command)
		began := w.world.Now()
		leader.propose(op, func() {
			if op.Outcome == sim.Done {
				p.noteDone(w.world.Now() <= began+promptTime, !w.isHealthy(leader))
			}
		})
	}
	w.world.After(2*heartbeatInterval, func() { w.load(p, isOver) })
}

func (p *patient) noteDone(isPrompt, isBySick bool) {
	now := p.world.Now()
	p.hasDone = true
	if isPrompt {
		p.servedAt = now
	}
	if isPrompt && isBySick {
		p.servedSickAt = now
	}
}

// isServed reports whether a command was done promptly of late.
func (p *patient) isServed() bool { return p.world.Now() <= p.servedAt+promptTime+2*electionTimeout }

// checkService loads all groups, also those without a healthy majority, which must cost the others nothing.
func (w *ward) checkService() error {
	isOver, began := false, w.world.Now()
	defer func() { isOver = true }()
	var patients []*patient
	for _, g := range w.groups {
		p := &patient{simulation: g, servedAt: began, calmSince: began}
		w.load(p, func() bool { return isOver })
		if g.isQuorum(g.members.committed, w.isHealthy) {
			patients = append(patients, p)
		}
	}
	for isCalm := false; !isCalm && !w.stop(); w.pass(heartbeatInterval) {
		isCalm = true
		for _, p := range patients {
			if p.waitsForData(w.isHealthy) {
				p.witnessFullAt = w.world.Now()
			}
			switch now := w.world.Now(); {
			case !w.isRestless(p):
			case now <= began+recoveryTime:
				p.calmSince = now
			case w.excusesUnrest(p):
			case w.excusesLateRecovery(p):
				p.calmSince = now
			default:
				return fmt.Errorf("a healthy majority serves, and keeps its leader: not beside the sick machines %v since %v: %s", w.sick, began, p.simulation)
			}
			isCalm = isCalm && w.world.Now() >= p.calmSince+calmTime
		}
	}
	w.world.Count("majorities that served beside sick members")
	return nil
}

// isRestless reports whether a group does not serve, or has changed its leader since the last call.
func (w *ward) isRestless(p *patient) bool {
	leader, former := p.simulation.leader(), p.leader
	if leader == nil || leader.driver.Term() <= p.term {
		return !p.isServed()
	}
	if former != nil && !w.isHealthy(former) && w.isHealthy(leader) {
		w.world.Count("sick leaders replaced")
	}
	priority := func(n *node) int {
		m, _ := leader.driver.Configuration().Member(n.id)
		return int(m.Priority)
	}
	switch {
	case former == nil || priority(leader) <= priority(former):
	case w.isHealthy(leader):
		p.preferredAt = w.world.Now()
	case !p.hasSickLed:
		p.triedUntil = w.world.Now() + promptTime
	}
	p.hasSickLed = p.hasSickLed || !w.isHealthy(leader)
	p.leader, p.term = leader, leader.driver.Term()
	return former != nil || !p.isServed()
}

// checkReadyIsTrue stops any one machine if all say ready, and have had the time to notice their illnesses.
func (w *ward) checkReadyIsTrue(illSince time.Duration) error {
	w.pass(illSince + recoveryTime - w.world.Now())
	if !w.rollOut() {
		w.world.Count("illnesses that readiness showed")
		return nil
	}
	return w.checkWithoutOne()
}

func (s *simulation) membersOnRecord() []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), not((*node).isMember))
}

// TestWard runs each check of the ward after runs without other faults, so that even a short test has all of them. Some seeds draw
// a cluster that cannot spare a member, so it goes on until enough runs have had the check's event.
func TestWard(t *testing.T) {
	checks := map[string]func(*ward) error{
		"members that missed their removal and found out": (*ward).checkAbsence,
		"catch-ups under load":                            (*ward).checkCatchUp,
		"disks lost in a rolling update":                  (*ward).checkUpdate,
		"witnesses that were filled":                      func(w *ward) error { return w.checkFullWitness(w.groups[0]) },
	}
	for _, ill := range illnesses {
		checks[ill.name] = func(w *ward) error { return w.checkIllnesses([]illness{ill}, !ill.needsLoad() && w.seed%4 == 0) }
	}
	for event, check := range checks {
		t.Run(event, func(t *testing.T) {
			t.Parallel()
			for _, kind := range []*workload{plainNodes, wholeHosts} {
				for seed, missing := uint64(1), testenv.Size(1, 8); missing > 0; seed++ {
					require.Less(t, seed, uint64(500), "too few runs of %s have that", kind.test)
					s := kind.newRun(seed, sim.Plan{})
					if strings.Contains(event, "witness") && !s.hasWitness() {
						continue
					}
					s.wardCheck = check
					require.NoError(t, s.runGuarded(), "seed %d of %s", seed, kind.test)
					missing -= min(1, s.world.Counts()[event])
				}
			}
		})
	}
}
