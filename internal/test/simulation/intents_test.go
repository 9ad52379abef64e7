package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Acknowledged changes of the members hold, and every intent is reached.

// ackedChange is a removal or a demotion that was acknowledged to its caller.
type ackedChange struct {
	index proto.Index // by which it was committed
	is    error       // ErrRemoved for a removal, otherwise nil
}

// permit records that something may give an id a slot or a vote until a time. If only is not nil, it undoes only
// changes of that kind.
func (m *memberRecords) permit(id proto.NodeID, until time.Duration, only error) {
	if only == nil || m.acked[id].is == only {
		delete(m.acked, id)
	}
	m.permitted[id] = max(m.permitted[id], until)
}

// recordAcked records an acknowledged change, unless something that may undo it overlapped with its call.
func (s *simulation) recordAcked(id proto.NodeID, began time.Duration, ack ackedChange) {
	if s.members.permitted[id] < began && s.members.permitting[id] == 0 {
		s.members.acked[id] = ack
	}
}

// checkAcked checks that a committed configuration undoes no acknowledged change.
func (s *simulation) checkAcked(one proto.Configuration) {
	for _, id := range proto.SortedKeys(s.members.acked) {
		switch ack, slot := s.members.acked[id], one.Slot(id); {
		case one.Index <= ack.index:
		case ack.is == proto.ErrRemoved && slot.ID != "", ack.is == nil && slot.Intended().Role == proto.Voter:
			s.judge.Failf("an acknowledged change holds",
				"entry %d has %s as a %s, and entry %d has undone that", one.Index, id, slot.Intended().Role, ack.index)
		case ack.is == nil && slot.ID == "": // it may return as a new member
			delete(s.members.acked, id)
		}
	}
}

// mayVote reports whether a member can get its vote, because no other voter is dead for good.
func (s *simulation) mayVote(member *node) bool {
	leader := s.leader()
	return leader != nil && !slices.ContainsFunc(s.nodes, func(n *node) bool {
		return n != member && (n.lost || n.keptAway) && leader.driver.Configuration().Slot(n.id).HoldsVote()
	})
}

// pendingIntent returns a running member whose intent is not reached, or nil.
func (s *simulation) pendingIntent() *node {
	leader := s.leader()
	if leader == nil {
		return s.nodes[0]
	}
	for _, n := range s.nodes {
		slot := leader.driver.Configuration().Slot(n.id)
		if slot.ID == "" || n.keptAway || n.driver == nil || n.isDamaged() {
			continue
		}
		disk := n.driver.Settings().Incarnation
		switch {
		case slot.Incarnation == proto.AwaitedIncarnation && !n.driver.IsLoneInitialMember(), slot.IsVacant && slot.Intent.Incarnation == disk && slot.Address == n.address:
			return n
		case slot.Intent.Stage == proto.StageMayRepair && n.driver.IsDiverged(): // it cannot say that it keeps its disk
		case slot.Role == proto.Learner && slot.Incarnation == disk && n.driver.IsDiverged(): // it could not serve, so it gets no vote
		case slot.Incarnation == disk && slot.Intent.IsPending() && s.mayVote(n):
			return n
		case s.settings.allJoin && slot.Incarnation != disk && n.driver.IsNew(): // it heals by itself
			return n
		}
	}
	return nil
}

// awaitIntents requires that every intent is reached.
func (s *simulation) awaitIntents(stop func() bool) error {
	const timeout = 100 * electionTimeout
	for began := s.world.Now(); !stop() && s.pendingIntent() != nil; {
		if s.world.Now() > began+timeout {
			return fmt.Errorf("every intent is reached: that of %s is not: %s", s.pendingIntent().id, s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+heartbeatInterval, stop)
	}
	return nil
}
