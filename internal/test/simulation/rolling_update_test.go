package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// Some runs are in the middle of a rolling update, of the library and of the application. A node that awaits its update runs
// today's rules too. But like version 0.1.0 it neither sends nor gets the reports in heartbeats and their answers.

// withRollingUpdate makes one run in eight such a run. Another version would void what the judge knows about a wrong state.
func (s runSettings) withRollingUpdate(random *rand.Rand) runSettings {
	s.updates = random.IntN(4) == 0 && s.checksums == driver.NoChecksums
	return s
}

// firstID returns the id with which a machine begins. The spare ones have ids that only updated members understand.
func (s runSettings) firstID(number int) proto.NodeID {
	id := proto.NodeID('a' + rune(number))
	if s.updates && number > s.nodes {
		id += ":1"
	}
	return id
}

// mayUpdate sometimes updates a machine before its process starts.
func (n *node) mayUpdate() {
	if n.awaitsUpdate && n.random.IntN(4) == 0 {
		n.awaitsUpdate = false
		n.world.Count("nodes updated")
	}
}

// withoutReports returns what is left of a message if its sender or its receiver awaits the update.
func withoutReports[M any](message *M, sender, receiver *node) *M {
	if !sender.awaitsUpdate && !receiver.awaitsUpdate {
		return message
	}
	switch m := any(message).(type) {
	case *proto.Heartbeat:
		m.LeaderCommit, m.OtherCluster, m.Interval, m.Timeout, m.CommonKind, m.CommonVersion = 0, false, 0, 0, 0, 0
		m.OthersHaveSpace = false
		sender.world.Count("heartbeats without reports")
	case *proto.HeartbeatResponse:
		m.LastKind, m.Version, m.Handicap, m.Interval, m.Timeout, m.DiskFull, m.Room = 0, 0, 0, 0, 0, false, 0
		m.Reach, m.SaveWait, m.ApplyWait, m.CannotCall, m.TakesStreams, m.LacksState = 0, 0, 0, false, false, false
		m.RestoreRoom = 0
	}
	return message
}

// checkUnderstood requires that no follower awaits the update when the first id with a colon enters the log.
func (n *node) checkUnderstood(before, next proto.Configuration) {
	if before.Index == 0 || next.Kind() <= before.Kind() || n.driver.Role() != proto.Leader || next.Index != n.driver.Last() {
		return
	}
	for _, m := range before.Members {
		if other := n.nodes[n.numberOf(m.ID)]; other != n && other.awaitsUpdate && before.Incarnation(m.ID) != proto.AwaitedIncarnation {
			n.judge.Failf("members understand the log", "%s appends %v, and %s awaits its update", n.id, next, m.ID)
		}
	}
	n.world.Count("first ids with a colon")
	n.world.After(0, n.updateAll) // version 0.1.0 would stop at this entry, so no such machine is added any more
}

// finishUpdate requires that a restore is refused while a follower awaits the update. Then it updates all machines.
func (s *simulation) finishUpdate(stop func() bool) error {
	leader := s.leader()
	if leader != nil && slices.ContainsFunc(s.healthyMembers(), func(n *node) bool { return n != leader && n.awaitsUpdate }) {
		op := operator{s, leader, s.random}.restore()
		s.world.RunUntil(s.world.Now()+21*electionTimeout, func() bool { return stop() || op.Outcome != sim.Pending })
		if !stop() && op.Outcome != sim.Refused {
			return fmt.Errorf("a restore amid an update is %s: %s", op.Outcome, s)
		}
		s.world.Count("restores refused amid an update")
	}
	s.updateAll()
	return nil
}

// updateAll updates the remaining machines, and restarts their processes.
func (s *simulation) updateAll() {
	for _, n := range s.nodes {
		needsRestart := n.awaitsUpdate && n.replica != nil
		n.awaitsUpdate = false
		if needsRestart {
			n.kill()
			n.start()
		}
	}
}
