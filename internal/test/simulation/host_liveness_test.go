package simulation

import (
	"fmt"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/finding"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// checkHostLiveness ends all faults. Each group must then commit, heal its members and converge, also beside a
// group that misbehaves. In the end all hosts stop, and must have got back all that they have lent.
func (r *hostRun) checkHostLiveness() error {
	r.endFaults()
	if err := r.awaitAllHealth(); err != nil {
		return err
	}
	if r.random.IntN(5) == 0 {
		if err := r.checkNeighbours(pick(r.random, r.groups...)); err != nil {
			return err
		}
	}
	g := pick(r.random, r.groups...)
	if err := g.awaitRestores(r.hasFailed); err != nil {
		return err
	}
	if err := g.readAll(r.hasFailed); err != nil {
		return err
	}
	if r.random.IntN(3) == 0 {
		if err := r.checkSleep(pick(r.random, r.groups[1:]...)); err != nil { // group 0 may have no links
			return err
		}
		if err := r.checkComplete(); err != nil {
			return err
		}
	}
	if g.divergence.hasBegun || r.random.IntN(4) == 0 {
		if err := g.awaitNaming(r.hasFailed); err != nil {
			return err
		}
	}
	if err := r.checkEnding(); err != nil {
		return err
	}
	for _, g := range r.groups {
		r.world.RunUntil(r.world.Now()+10*electionTimeout, func() bool { return r.hasFailed() || !g.oracle.AwaitsApply() })
	}
	for _, m := range r.machines {
		if err := m.checkMeters(); err != nil {
			return err
		}
		if m.shared != nil {
			m.stop(nil)
		}
	}
	pick(r.random, r.machines...).checkInspection()
	for _, m := range r.machines {
		m.checkLateAdoption()
	}
	if r.shelf.random.IntN(4) == 0 && len(r.groups) == r.sizes.groups && !r.hasFailed() {
		return r.loseAllDirectories()
	}
	return nil
}

// checkEnding makes one of the checks after which no other can follow.
func (r *hostRun) checkEnding() error {
	switch ending := r.random.IntN(22) - 6; {
	case ending < 4 || r.wardCheck != nil:
		return r.checkWard(r.groups, r.hasFailed)
	case ending >= 14 || r.sizes.beginsAlone && ending < 10:
		return r.outgrowCopy()
	case ending < 6:
		return r.foundByCalls()
	case ending < 8:
		return r.recoverBesideDiverged()
	case ending < 10:
		return r.restoreFromSet()
	case ending == 10:
		return r.recoverLaggard()
	case ending == 11:
		r.backUpWipedHost()
	default:
		r.loseSoleFounder()
	}
	return nil
}

// checkComplete requires that each host finds out that it has all its replicas, and that its sleeping voters count.
func (r *hostRun) checkComplete() error {
	for _, m := range r.machines {
		if !r.within(40, func() bool { return m.shared == nil || m.shared.Findings().Check(finding.Backups) == nil }) {
			return fmt.Errorf("liveness: host %d is not complete: %w", m.number, m.shared.Findings().Check(finding.Backups))
		}
		if i := slices.IndexFunc(m.replicas, (*node).isJoiningInItsSleep); i >= 0 {
			return fmt.Errorf("the voter on host %d sleeps, and counts as joining: %s", m.number, m.replicas[i].simulation)
		}
	}
	return nil
}

func (n *node) isJoiningInItsSleep() bool {
	if !n.isAsleep() || !n.driver.Configuration().Votes(n.id) {
		return false
	}
	status := n.replica.Status(n.clock.Now())
	return n.tenant.Findings(&status, proto.ReadyOptions{}).Has(finding.Joining)
}

// checkMeters requires that the sum of a host's meters counts an election for each of its leaders.
func (m *hostMachine) checkMeters() error {
	var sum replica.Meters
	var leaders uint64
	for _, n := range m.replicas {
		if n.driver != nil {
			sum.Add(&n.replica.Meters)
			leaders += proto.BoolToUint(n.driver.Role() == proto.Leader)
		}
	}
	if won := sum.Won.Load(); won < leaders {
		return fmt.Errorf("host %d has %d leaders, and its meters count %d elections won", m.number, leaders, won)
	}
	return nil
}

func (r *hostRun) endFaults() {
	r.faultsOver = true
	for _, m := range r.machines {
		if m.olderCopy != nil {
			m.wipe()
		}
	}
	r.network.Heal()
	r.world.Log(sim.Line{Kind: "all faults end", Node: -1, Peer: -1})
	for _, g := range r.groups {
		g.faultsOver = true
		for _, n := range g.nodes {
			n.isBlocked = false
			n.heal()
			if n.host == nil {
				n.start()
			}
		}
	}
	for _, m := range r.machines {
		m.hung, m.slowDisk, m.inWrite, m.opensFrom = false, 0, nil, 0
		if m.shared != nil && m.maxGroups < len(r.groups) {
			m.stop(nil)
		}
		m.start()
		if m.shared != nil && m.shared.IsDraining() {
			m.shared.SetDraining(false)
		}
	}
}

// awaitAllHealth returns errExcused if a group stands still with an excuse. It must cost the others nothing.
func (r *hostRun) awaitAllHealth() (excused error) {
	for _, g := range r.groups {
		if err := g.awaitHealth(r.hasFailed); err != nil && !g.excusesStandstill() {
			return err
		} else if err != nil {
			excused = errExcused
		}
	}
	return excused
}

// awaitHealth requires that a group commits, and that all its members count again and catch up.
func (s *simulation) awaitHealth(stop func() bool) error {
	fresh, err := s.awaitFreshCommand(stop)
	if err == nil {
		err = s.awaitRepairs(stop)
	}
	if err == nil {
		err = s.awaitReturns(stop)
	}
	if err == nil {
		err = s.awaitIntents(stop)
	}
	if err == nil {
		err = s.awaitConvergence(fresh, stop)
	}
	if err == nil {
		err = s.awaitWitnessRoom(stop)
	}
	if err == nil {
		err = s.awaitReaders(stop)
	}
	if err == nil {
		err = s.awaitCalls(stop)
	}
	return err
}

// awaitReturns requires that each member runs with the incarnation that its leader knows.
func (s *simulation) awaitReturns(stop func() bool) error {
	isMissing := func(n *node) bool {
		leader := s.leader()
		if leader == nil {
			return true
		}
		slot := leader.driver.Configuration().Slot(n.id)
		return slot.IsMember() && (n.driver == nil || n.isOutdated || slot.Incarnation != n.durable.Incarnation)
	}
	if !s.await(2*recoveryTime, stop, func() bool { return !slices.ContainsFunc(s.nodes, isMissing) }, s.graceOfAddresses) {
		return fmt.Errorf("liveness: a member does not return: %s", s)
	}
	return nil
}

// checkNeighbours floods a group, mostly while its state machines block. The other groups must commit meanwhile, and
// the group must recover afterwards.
func (r *hostRun) checkNeighbours(noisy *simulation) error {
	isOver, blocks := false, r.random.IntN(3)
	for _, n := range noisy.nodes {
		n.isBlocked = blocks == 1 || blocks == 2 && n != noisy.leader()
	}
	noisy.flood(func() bool { return isOver })
	for range 8 {
		r.world.RunUntil(r.world.Now()+heartbeatInterval/2, r.hasFailed)
		for _, g := range r.groups {
			if g != noisy && !g.commitsSoon(r.hasFailed) {
				return fmt.Errorf("liveness beside a noisy group: no command was done: %s; the noisy one is %s", g, noisy)
			}
		}
	}
	isOver = true
	for _, n := range noisy.nodes {
		n.isBlocked = false
	}
	r.world.Count("groups that committed beside a noisy one")
	return noisy.awaitHealth(r.hasFailed)
}

// commitsSoon reports whether a command is done within a few election timeouts, which allow for a change of leader.
func (s *simulation) commitsSoon(stop func() bool) bool {
	isDone := false
	return s.await(6*electionTimeout, func() bool { return isDone || stop() }, func() bool {
		if leader := s.leader(); leader != nil {
			op := s.oracle.Begin(-1, leader.number, s.world.Now(), fmt.Sprintf("beside%d get k0", len(s.oracle.Operations)))
			leader.propose(op, func() { isDone = isDone || op.Outcome == sim.Done })
		}
		return false
	})
}
