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

// hasPendingIntent reports whether a member runs, and its intent is not reached. There must be a leader.
func (n *node) hasPendingIntent() bool {
	slot := n.simulation.leader().driver.Configuration().Slot(n.id)
	if slot.ID == "" || n.keptAway || n.driver == nil || n.isDamaged() {
		return false
	}
	switch disk := n.driver.Settings().Incarnation; {
	case slot.Incarnation == proto.AwaitedIncarnation && !n.driver.IsLoneInitialMember():
		return true
	case slot.IsVacant && slot.Intent.Incarnation == disk && slot.Address == n.address:
		return true
	case slot.Incarnation == disk:
		return slot.Intent.IsPending()
	default:
		return n.settings.allJoin && n.driver.IsNew() // it heals by itself
	}
}

// awaitIntents requires that every intent is reached.
func (s *simulation) awaitIntents(stop func() bool) error {
	areReached := func() bool { return s.leader() != nil && !slices.ContainsFunc(s.nodes, (*node).hasPendingIntent) }
	if s.await(2*recoveryTime, stop, areReached, s.graceOfRestart, s.graceOfAddresses, s.graceOfDamage) {
		return nil
	}
	if !s.await(recoveryTime, stop, func() bool { return s.leader() != nil }) {
		return fmt.Errorf("every intent is reached: there is no leader: %s", s)
	}
	for _, n := range s.nodes {
		if !stop() && n.hasPendingIntent() && !n.excusesIntent() {
			return fmt.Errorf("every intent is reached: that of %s is not: %s", n.id, s)
		}
	}
	return nil
}
