package raft

import (
	"errors"
	"time"

	"github.com/raft/raft/internal/sim"
)

// What clients of a simulation find out later, and the loss of a majority, which they live
// through.

// resolveSoon has a client ask, some time later and on any node, what has become of its
// command, as [Node.Resolve] does.
func (s *simulation) resolveSoon(op *sim.Operation) {
	if op.Index == 0 || op.Term == 0 {
		return
	}
	id := EntryID{Index(op.Index), Term(op.Term)}
	s.world.After(time.Duration(s.random.Int64N(int64(3*time.Second))), func() {
		n := s.nodes[s.random.IntN(len(s.nodes))]
		recoveries := len(s.members.recovered)
		n.post(resolveWanted{&resolution{EntryID: id, done: func(at Index, err error) {
			switch {
			case recoveries != len(s.members.recovered): // what it was told is of a history that was lost
			case err != nil:
				s.world.Count("outcomes that stayed open")
			case at > 0:
				op.Executed = true
				s.world.Count("outcomes found committed")
			default:
				op.Outcome = sim.Refused
				s.world.Count("outcomes found lost")
			}
		}}})
	})
}

// Ruin has all machines but one lose their disks, for good. The survivor is recovered, and
// goes on with the clients that there are.
func (m simMachines) Ruin(i int) {
	n := m.node(i)
	if m.over || m.twin != nil || !n.employed || n.isUnsound() || n.ticket != nil || n.retired || n.last == 0 {
		return
	}
	for _, other := range m.nodes {
		other.kill()
	}
	n.disk.Inject(nil)
	switch _, err := recoverCluster(n.disk, "data", Member{ID: n.id}, n.salts.Uint64); {
	case errors.Is(err, ErrInvalidChange) || errors.Is(err, ErrNoData):
		m.world.Count("recoveries refused")
		return
	case err != nil:
		m.judge.Accuse("recovery", "%s cannot be recovered: %v", n.id, err)
		return
	}
	m.world.Count("recoveries")
	for _, other := range m.nodes {
		if other != n {
			other.empty()
			other.employed, other.lost = false, false
		}
	}
	n.start()
	if n.driver != nil {
		m.goOnWith(n)
	}
}

// goOnWith has everybody know that what the survivor lacks is lost.
func (s *simulation) goOnWith(n *simNode) {
	log := &n.driver.core.log
	kept := s.judge.Lose(uint64(log.last()), func(i uint64) uint64 {
		term, _ := log.term(Index(i))
		return uint64(term)
	})
	for len(s.commits) > 0 && s.committed() > Index(kept) {
		s.commits = s.commits[:len(s.commits)-1]
	}
	index := n.driver.core.configuration.index
	s.members.recovered = append(s.members.recovered, index)
	s.members.settled, s.members.added = index, map[NodeID]Index{}
	for _, op := range s.oracle.Lose(kept) {
		s.world.Count("acknowledged commands that were lost")
		s.resolveSoon(op)
	}
}
