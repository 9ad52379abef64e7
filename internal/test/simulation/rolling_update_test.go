package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
)

// Some runs are in the middle of a rolling update of the application: their nodes differ in their ApplicationVersion.

// withRollingUpdate makes one run in eight such a run. Another version would void what the judge knows about a wrong state.
func (s runSettings) withRollingUpdate(random *rand.Rand) runSettings {
	s.updates = random.IntN(4) == 0 && s.checksums == compare.NoChecksums
	return s
}

// firstID returns the id with which a machine begins. In such a run the spare ones have a colon in it.
func (s runSettings) firstID(number int) proto.NodeID {
	id := proto.NodeID('a' + rune(number))
	if s.updates && number > s.nodes {
		id += ":1"
	}
	return id
}

// asOfItsRelease has a machine that awaits its update say, as version 0.4.0 does, that it knows no tags of sessions.
func (n *node) asOfItsRelease(response proto.PeerResponse) proto.PeerResponse {
	answer, isHeartbeat := response.(*proto.HeartbeatResponse)
	if !isHeartbeat || !n.awaitsUpdate {
		return response
	}
	old := *answer
	old.LastKind = proto.KindOfSessionNames - 1
	return &old
}

// mayUpdate sometimes updates a machine before its process starts.
func (n *node) mayUpdate() {
	if n.awaitsUpdate && n.random.IntN(4) == 0 {
		n.awaitsUpdate = false
		n.world.Count("nodes updated")
	}
}

// finishUpdate requires that a restore is refused while a follower runs another version than the leader. Then it updates all machines.
func (s *simulation) finishUpdate(stop func() bool) error {
	s.world.RunUntil(s.world.Now()+2*electionTimeout, stop) // a member that has just been updated says so in its answer to the next heartbeat
	leader := s.leader()
	if leader != nil && slices.ContainsFunc(s.healthyMembers(), func(n *node) bool { return n.version() != leader.version() }) {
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
