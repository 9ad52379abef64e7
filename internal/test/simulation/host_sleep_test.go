package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// scheduleLulls makes the clients of a group pause from time to time, so that faults find it asleep.
func (s *simulation) scheduleLulls() {
	if s.faultsOver {
		return
	}
	lull := s.nodes[0].upTo(4 * electionTimeout)
	s.lullUntil = s.world.Now() + lull
	s.world.After(lull+s.nodes[0].upTo(electionTimeout), s.scheduleLulls)
}

func (n *node) isAsleep() bool { return n.driver != nil && n.replica.IsAsleep() }

// countSleep counts what a turn has changed.
func (n *node) countSleep(wasAsleep bool) {
	switch leads := n.driver.Role() == proto.Leader; {
	case n.faultsOver || wasAsleep == n.isAsleep():
	case wasAsleep:
		n.world.Count("sleepers that woke amid faults")
	case leads && slices.ContainsFunc(n.membersOf(n), func(other *node) bool { return other.driver == nil }):
		n.world.Count("leaders that fell asleep without a member")
	case leads && n.driver.Settings().Lease > 0:
		n.world.Count("leaders that fell asleep with a lease")
	}
}

func (s *simulation) membersOf(leader *node) []*node {
	return slices.DeleteFunc(slices.Clone(s.nodes), func(n *node) bool { return !leader.driver.Configuration().Slot(n.id).IsMember() })
}

// within is [simulation.await] for so many election timeouts.
func (r *hostRun) within(timeouts time.Duration, holds func() bool) bool {
	return r.await(timeouts*electionTimeout, r.hasFailed, holds)
}

// sleeps reports whether a group has a leader, and all its members sleep.
func (s *simulation) sleeps() bool {
	leader := s.leader()
	return leader != nil && !slices.ContainsFunc(s.membersOf(leader), func(n *node) bool { return !n.isAsleep() })
}

// hasDivergedMember reports whether a state is wrong, or was found to differ.
func (s *simulation) hasDivergedMember() bool {
	return slices.ContainsFunc(s.healthyMembers(), func(n *node) bool { return n.finding().differs || n.machine != nil && n.machine.wrong })
}

// checkSleep requires that a healthy group falls asleep, and that it replaces a lost leader without any caller.
func (r *hostRun) checkSleep(g *simulation) error {
	if !r.within(40, g.sleeps) {
		if g.excusesWakefulness() {
			return nil
		}
		return fmt.Errorf("an idle group does not sleep: %s", g)
	}
	lost := g.leader()
	if r.hasFailed() || lost.driver.Configuration().Voters() < 3 {
		return nil
	}
	term := lost.driver.Term()
	loss := r.loseLeader(lost)
	lost.host.note(loss, "")
	if !r.within(10, func() bool { return g.leader() != nil && g.leader().driver.Term() > term }) {
		return fmt.Errorf("liveness: %s, and no other was elected: %s", loss, g)
	}
	r.world.Count("sleeping leaders that were replaced")
	r.endFaults()
	if !r.within(40, g.sleeps) && !g.excusesWakefulness() { // a damaged leader may sleep, but not as a follower
		return fmt.Errorf("%s, and the group does not sleep again: %s", loss, g)
	}
	return nil
}

// loseLeader takes a leader away, and says how.
func (r *hostRun) loseLeader(n *node) string {
	switch m := n.host; r.random.IntN(6) {
	case 0:
		n.replica.Stop(nil)
		n.exit()
		return "sleeping leaders that stopped"
	case 1:
		m.crash(pick(r.random, vfs.CrashKill, vfs.CrashLose), 0)
		return "sleeping leaders that crashed"
	case 2:
		for _, other := range m.replicas {
			other.freeze(true)
		}
		return "sleeping leaders that froze"
	case 3:
		for _, other := range r.machines {
			r.network.Cut(m.number, other.number)
		}
		return "sleeping leaders that were not heard"
	case 4:
		for _, other := range r.machines {
			r.network.Cut(other.number, m.number)
		}
		return "sleeping leaders that heard nothing"
	default:
		m.shared.SetDraining(true)
		return "sleeping leaders that were drained"
	}
}
