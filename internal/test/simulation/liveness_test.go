package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// checkLiveness ends all faults, except those of a minority. The other members must soon have a leader and commit
// a fresh command. Then they must converge, with no change under way.
func (s *simulation) checkLiveness(stop func() bool) error {
	s.faultsOver = true
	s.network.Heal()
	s.world.Log(sim.Line{Kind: "all faults end", Node: -1, Peer: -1})
	for _, n := range s.nodes {
		n.heal()
		n.retired = n.retired && !s.mayBelong(n)
		n.start()
	}
	s.emptyMisledFounders()
	s.undoHopelessDamage()
	var away []*node
	if s.random.IntN(3) == 0 && s.wardCheck == nil && !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.isDamaged() || n.ticket != nil }) {
		away = s.minority()
	}
	for _, n := range away {
		n.keptAway = true
	}
	for _, n := range away {
		s.keepAway(n)
	}
	fresh, err := s.awaitFreshCommand(stop)
	if err == nil {
		err = s.awaitRepairs(stop)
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
		err = s.awaitRestores(stop)
	}
	if err == nil {
		err = s.awaitNaming(stop)
	}
	if err == nil {
		err = s.readAll(stop)
	}
	if err == nil {
		err = s.awaitReaders(stop)
	}
	if err == nil {
		err = s.awaitCalls(stop)
	}
	if err == nil && len(away) == 0 && (s.random.IntN(6) > 0 || s.wardCheck != nil) {
		return s.checkWard([]*simulation{s}, stop)
	}
	if err == nil {
		s.loseFounders(stop)
	}
	return err
}

// awaitFreshCommand requires that a fresh command is done within 10 election timeouts, and returns it.
func (s *simulation) awaitFreshCommand(stop func() bool) (fresh string, err error) {
	isDone := func() bool {
		if leader := s.leader(); leader != nil && fresh == "" {
			command := fmt.Sprintf("fresh%d put fresh %d", len(s.oracle.Operations), s.world.Events())
			op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
			leader.propose(op, func() {
				if op.Outcome == sim.Done {
					fresh = command
				} else if op.Outcome == sim.Refused {
					s.world.After(0, s.relieveWitness)
				}
			})
		}
		return fresh != "" && slices.ContainsFunc(s.healthyMembers(), hasApplied(fresh))
	}
	limit := 10 * electionTimeout
	if !s.hasBegun() {
		limit = 2 * recoveryTime // for the founding
	}
	for flooded, lag := s.floodDone, s.lagOfMajority(); !s.await(limit, stop, isDone, s.graceOfRestart, s.graceOfAddresses, s.graceOfDamage, s.graceOfFullWitness); {
		if limit = s.graceOfFlood(flooded) + s.graceOfLag(lag); limit == 0 {
			return "", fmt.Errorf("liveness: no fresh command was done in time: %s", s)
		}
		flooded, lag = s.floodDone, s.lagOfMajority()
	}
	s.world.Count("fresh commands done")
	return fresh, nil
}

// awaitConvergence requires that all healthy members apply the command fresh, and that no change or call stays under way.
func (s *simulation) awaitConvergence(fresh string, stop func() bool) error {
	isEqual := func() bool {
		healthy := s.healthyMembers()
		return s.isStable() && !slices.ContainsFunc(healthy, not(hasApplied(fresh))) && !slices.ContainsFunc(healthy, (*node).hasCallers)
	}
	if !s.await(recoveryTime, stop, isEqual, s.graceOfRestart, s.graceOfAddresses, s.graceOfDamage, s.graceOfFlapping, s.graceOfRate) {
		return fmt.Errorf("liveness: the members did not converge in time: %s", s)
	}
	return nil
}

// keepAway leaves a node dead, or able to disturb the others but not to help them.
func (s *simulation) keepAway(n *node) {
	away := s.random.IntN(4)
	s.world.Count("nodes kept away")
	if away == 0 {
		n.kill()
		return
	}
	for _, other := range s.nodes {
		if other.keptAway {
			continue
		}
		fault := sim.Fault{For: time.Hour, Kind: sim.OneWay, Node: n.number, Peer: other.number, Seed: s.random.Uint64()}
		switch away {
		case 1: // it cannot send
		case 2: // it cannot receive
			fault.Node, fault.Peer = fault.Peer, fault.Node
		case 3:
			fault.Kind = sim.Flap
		}
		s.world.Inject(sim.Plan{fault}, s.network, injector{s})
	}
}

// hasApplied returns a predicate that reports whether a node has applied a command. A witness must know of its commit.
func hasApplied(command string) func(*node) bool {
	return func(n *node) bool {
		if index, isApplied := n.oracle.IndexOf(command); n.driver != nil && n.isWitness {
			return isApplied && uint64(n.driver.Commit()) >= index
		}
		return n.driver != nil && slices.Contains(n.machine.recent, command)
	}
}

func not(is func(*node) bool) func(*node) bool {
	return func(n *node) bool { return !is(n) }
}

// minority returns members that the others can do without, whichever configuration takes effect. All machines must
// be running, so that the remains of an interrupted change are known.
func (s *simulation) minority() (away []*node) {
	hasQueued := func(n *node) bool { return n.driver != nil && n.driver.HasQueuedChanges() } // of a caller that has cancelled
	if s.world.Now() < s.members.unknownUntil || slices.ContainsFunc(s.nodes, hasQueued) {
		return nil
	}
	if s.changing() || slices.ContainsFunc(s.calls, func(c *procedureCall) bool { return !c.isForwarded && !c.ended && !c.isLost() }) {
		return nil
	}
	for _, n := range s.nodes {
		more := append(slices.Clip(away), n)
		stay := func(other *node) bool {
			return !other.lost && !other.hasMissedFounding() && !slices.Contains(more, other)
		}
		if s.mayBelong(n) && !slices.ContainsFunc(s.possibleConfigurations(), func(one proto.Configuration) bool { return !s.isQuorum(one, stay) }) &&
			s.canElect(stay) {
			away = more
		}
	}
	return away
}

// hasMissedFounding reports whether a founder has no log. If it has Join, it counts only once a leader has admitted it.
func (n *node) hasMissedFounding() bool {
	return n.number < n.settings.nodes && n.driver != nil && n.driver.Configuration().Index == 0
}

// canElect reports whether the nodes that satisfy is can elect one of them, with their current logs. A node that
// is no voter in its own configuration campaigns once it has refused a candidate for its log.
func (s *simulation) canElect(is func(*node) bool) bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool {
		if n.driver == nil || !is(n) {
			return false
		}
		c := n.driver
		refuses := func(other *node) bool {
			return other.driver != nil && is(other) && other.driver.MayLead() && other.driver.Configuration().Votes(n.id) &&
				other.driver.Configuration().Incarnation(n.id) == n.durable.Incarnation && c.IsAheadOf(*other.driver)
		}
		return (c.MayLead() || slices.ContainsFunc(s.nodes, refuses)) && s.isQuorum(c.Configuration(), func(other *node) bool {
			return other.driver != nil && is(other) && !other.driver.IsAheadOf(*c)
		})
	})
}

// healthyMembers returns the members that must converge in the end.
func (s *simulation) healthyMembers() (healthy []*node) {
	leader := s.leader()
	if leader == nil {
		return nil
	}
	for _, m := range leader.driver.Configuration().Members {
		if n := s.nodes[leader.numberOf(m.ID)]; !n.lost && !n.keptAway && leader.driver.Configuration().Incarnation(m.ID) != proto.AwaitedIncarnation {
			healthy = append(healthy, n)
		}
	}
	return healthy
}

// isStable reports whether no change is under way.
func (s *simulation) isStable() bool {
	leader := s.leader()
	if leader == nil {
		return false
	}
	c := leader.driver
	return !c.Configuration().IsJoint() && !c.Configuration().Restore.IsUnderWay() && c.Configuration().Index <= c.Commit()
}
