package simulation

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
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
	if s.random.IntN(2) == 0 && s.wardCheck == nil && !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.isDamaged() || n.ticket != nil }) {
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
		err = s.awaitConvergence(fresh, len(away) > 0, stop)
	}
	if err == nil {
		err = s.awaitWitnessRoom(stop)
	}
	if err == nil {
		err = s.awaitRestores(len(away) > 0, stop)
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
	if err == nil && len(away) == 0 && (s.random.IntN(2) == 0 || s.wardCheck != nil || s.members.committed.Witness() != "") {
		return s.checkWard([]*simulation{s}, stop)
	}
	if err == nil {
		s.loseFounders(stop)
	}
	return err
}

// awaitFreshCommand waits up to 10 election timeouts for a fresh command to be done, and returns it. If members
// that moved have not found each other by then, an operator gives them the new addresses, and they get as long
// again. The command queues behind what a flood has left, so each of those that is done adds to the time.
func (s *simulation) awaitFreshCommand(stop func() bool) (fresh string, err error) {
	done := func() bool {
		return stop() || fresh != "" && slices.ContainsFunc(s.healthyMembers(), hasApplied(fresh))
	}
	attempt := 0
	try := func(timeout time.Duration) {
		for end := s.world.Now() + timeout; s.world.Now() < end && !done(); attempt++ {
			if leader := s.leader(); leader != nil && fresh == "" {
				command := fmt.Sprintf("fresh%d put fresh %d", len(s.oracle.Operations), attempt)
				op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
				leader.propose(op, func() {
					if op.Outcome == sim.Done {
						fresh = command
					} else if op.Outcome == sim.Refused {
						s.world.After(0, s.relieveWitness)
					}
				})
			}
			before := s.floodDone
			s.world.RunUntil(s.world.Now()+electionTimeout/10, stop)
			end += time.Duration(s.floodDone-before) * floodCommandTime
		}
	}
	if s.committed() <= core.BootstrapIndex || s.settings.allJoin && !s.isFounded() {
		try(time.Duration(s.settings.nodes+1) * 11 * electionTimeout) // a founder waits ten timeouts for each silent node
	}
	tryAfterStart := func() {
		if slices.ContainsFunc(s.nodes, (*node).isDamaged) {
			try(lastCopyTime)
		}
		try(10 * electionTimeout)
		if m := s.nodes[0].host; m != nil && m.sizes.slots == 1 && s.leader() == nil { // each group ahead may keep it for three timeouts
			try(time.Duration(3*(m.sizes.groups-1)) * electionTimeout)
		}
	}
	tryAfterStart()
	if !done() && s.restartWithAddresses() {
		tryAfterStart() // a start may find damage that the running node had not met
	}
	if !done() {
		return "", fmt.Errorf("liveness: no fresh command was done in time: %s", s)
	}
	return fresh, nil
}

// awaitConvergence waits until all healthy members have applied the command fresh, and no change or call is under
// way.
func (s *simulation) awaitConvergence(fresh string, someAreAway bool, stop func() bool) error {
	const bytesPerEntry = 200 // at most, with the configurations of many members
	began, timeout := s.world.Now(), 20*electionTimeout
	timeout += time.Duration(s.judge.Commitments()) * bytesPerEntry * time.Second / time.Duration(s.settings.snapshotRate)
	if slices.ContainsFunc(s.nodes, (*node).isDamaged) {
		timeout += lastCopyTime
	}
	if someAreAway {
		timeout *= 3 // their leader may have only bad links
	}
	equal := func() bool {
		return stop() || s.isStable() && !slices.ContainsFunc(s.healthyMembers(), not(hasApplied(fresh))) &&
			!slices.ContainsFunc(s.healthyMembers(), (*node).hasCallers)
	}
	for restarted := false; s.world.Now() < began+timeout && !equal(); {
		if s.world.Now() > began+10*electionTimeout {
			restarted = restarted || s.leader() == nil && s.restartWithAddresses()
			s.correctAddresses()
		}
		s.world.RunUntil(s.world.Now()+electionTimeout/10, stop)
	}
	if !equal() {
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
