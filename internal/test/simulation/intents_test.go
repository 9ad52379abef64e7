package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// Acknowledged changes of the members hold, and every intent is reached.

// simOrder is a removal or a demotion that a caller was told is made.
type simOrder struct {
	index proto.Index // by which it was committed
	is    error       // ErrRemoved for a removal, otherwise nil
}

// permit records that something may give an id a seat or a vote until a time. If only is not nil, it undoes
// only such orders.
func (m *simMembers) permit(id proto.NodeID, until time.Duration, only error) {
	if only == nil || m.orders[id].is == only {
		delete(m.orders, id)
	}
	m.permitted[id] = max(m.permitted[id], until)
}

// noteOrder records an acknowledged order, unless something that may undo it has overlapped with its call.
func (s *simulation) noteOrder(id proto.NodeID, began time.Duration, order simOrder) {
	if s.members.permitted[id] < began && s.members.permitting[id] == 0 {
		s.members.orders[id] = order
	}
}

// judgeOrders checks a committed configuration against the orders.
func (s *simulation) judgeOrders(one proto.Configuration) {
	for _, id := range proto.SortedKeys(s.members.orders) {
		switch order, seat := s.members.orders[id], one.Slot(id); {
		case one.Index <= order.index:
		case order.is == proto.ErrRemoved && seat.ID != "", order.is == nil && seat.Intended().Role == proto.Voter:
			s.judge.Accuse("an acknowledged change holds", "entry %d has %s as a %s, and entry %d has undone that", one.Index, id, seat.Intended().Role, order.index)
		case order.is == nil && seat.ID == "": // it may return as a stranger
			delete(s.members.orders, id)
		}
	}
}

// mayVote reports whether nothing but itself keeps a member from its vote: no other voter is dead for good.
func (s *simulation) mayVote(member *simNode) bool {
	leader := s.leader()
	return leader != nil && !slices.ContainsFunc(s.nodes, func(n *simNode) bool {
		return n != member && (n.lost || n.keptAway) && leader.driver.Configuration().Slot(n.id).HoldsVote()
	})
}

// unreached returns a member that runs and is not what it is meant to be, or nil.
func (s *simulation) unreached() *simNode {
	leader := s.leader()
	if leader == nil {
		return s.nodes[0]
	}
	for _, n := range s.nodes {
		seat := leader.driver.Configuration().Slot(n.id)
		if seat.ID == "" || n.keptAway || n.driver == nil || n.isDamaged() {
			continue
		}
		disk := n.driver.Settings().Incarnation
		switch {
		case seat.Disk == proto.AwaitedDisk && !n.driver.StandsAlone(), seat.IsVacant && seat.Intent.Disk == disk && seat.Address == n.address:
			return n
		case seat.Intent.Stage == proto.StageMayRepair && n.driver.IsDiverged(): // it cannot say that it keeps its disk
		case seat.Disk == disk && seat.Intent.IsPending() && s.mayVote(n):
			return n
		case s.settings.alike && seat.Disk != disk && n.driver.IsNew(): // it heals by itself
			return n
		}
	}
	return nil
}

// awaitIntents requires that the log comes to say what was intended.
func (s *simulation) awaitIntents(stop func() bool) error {
	for began := s.world.Now(); !stop() && s.unreached() != nil; {
		if s.world.Now() > began+100*simElectionTimeout {
			return fmt.Errorf("every intent is reached: that of %s is not: %s", s.unreached().id, s)
		}
		s.correctAddresses()
		s.world.RunUntil(s.world.Now()+simHeartbeat, stop)
	}
	return nil
}
