package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/sim"
)

// What clients of a simulation find out later, and the recoveries and restores that they live through.

// simHistory is what a simulation knows of the histories of its cluster.
type simHistory struct {
	kept   []proto.Index // by each recovery or restore, of the log before it
	visits []*simVisit
}

// draw returns the random numbers of the next recovery or restore. They never give two histories the same
// number, which docs/recovery.md leaves to chance: sums of different powers of two differ.
func (h *simHistory) draw(n *simNode) func() uint64 {
	step := uint64(1) << ((5*len(h.kept) + n.settings.nodes) % 11)
	return func() uint64 { return (step-1)<<32 | n.salts.Uint64()>>32 }
}

// simVisit is a session that a client has opened at the start of a history. The client returns in each later one.
type simVisit struct {
	opened proto.EntryID
	isLost bool
}

// resolveSoon has a client ask, some time later and on any node, what has become of its
// command, as [Node.Resolve] does.
func (s *simulation) resolveSoon(op *sim.Operation) {
	if op.Index == 0 || op.Term == 0 {
		return
	}
	id := proto.EntryID{Index: proto.Index(op.Index), Term: proto.Term(op.Term)}
	s.world.After(time.Duration(s.random.Int64N(int64(3*time.Second))), func() {
		n := s.nodes[s.random.IntN(len(s.nodes))]
		recoveries := len(s.members.recovered)
		n.askResolve(id, func(at proto.Index, err error) {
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
		})
	})
}

// Ruin has all machines but one lose their disks, for good. The survivor is recovered, and
// goes on with the clients that there are.
func (m simMachines) Ruin(i int) {
	n := m.node(i)
	if m.over || m.twin != nil || !n.employed || n.isUnsound() || n.retired || n.last == 0 {
		return
	}
	for _, other := range m.nodes {
		other.kill()
	}
	n.disk.Inject(nil)
	switch _, err := recovery.RecoverDir(n.disk, "data", proto.Member{ID: n.id}, n.history.draw(n)); {
	case errors.Is(err, proto.ErrInvalidChange) || errors.Is(err, proto.ErrNoData):
		m.world.Count("recoveries refused")
		return
	case err != nil:
		m.judge.Accuse("recovery", "%s cannot be recovered: %v", n.id, err)
		return
	}
	m.world.Count("recoveries")
	m.beginHistory(n)
}

// planRestores has some backups restored later: once, twice, or after a recovery.
func (m simMachines) planRestores(backup []byte) {
	if m.twin != nil || m.random.IntN(3) > 0 {
		return
	}
	_, metadata, err := recovery.OpenBackup(bytes.NewReader(backup))
	if err != nil {
		panic(err) // it was checked
	}
	taken := len(m.history.kept)
	restore := func(count string) func(int) {
		return func(i int) {
			// The oracle knows one history, so the backup must still be a part of it.
			isLost := slices.ContainsFunc(m.history.kept[taken:], func(kept proto.Index) bool { return kept < metadata.Index })
			if !m.over && !isLost {
				m.world.Count(count)
				m.restore(m.nodes[i], backup)
			}
		}
	}
	first := restore("backups restored")
	steps := [][]func(int){
		{first},
		{first, restore("backups restored again")},
		{m.Ruin, restore("backups restored after a recovery")},
	}[m.random.IntN(3)]
	var after time.Duration
	for _, step := range steps {
		i := m.random.IntN(m.settings.nodes)
		after += time.Duration(m.random.Int64N(int64(2 * simElectionTimeout)))
		m.world.After(after, func() { step(i) })
	}
}

// restore has all machines lose their disks, and one begin again with a backup.
func (s *simulation) restore(n *simNode, backup []byte) {
	for _, other := range s.nodes {
		other.kill()
	}
	n.empty()
	n.employed, n.retired, n.lost = true, false, false
	if err := recovery.RestoreDir(n.disk, bytes.NewReader(backup), "data", proto.Member{ID: n.id, Address: n.address}, s.history.draw(n)); err != nil {
		s.judge.Accuse("recovery", "a backup cannot be restored on %s: %v", n.id, err)
		return
	}
	s.beginHistory(n)
}

// beginHistory starts a node that was recovered or restored. All other machines lose their disks.
func (s *simulation) beginHistory(n *simNode) {
	for _, other := range s.nodes {
		if other != n {
			other.empty()
			other.employed, other.lost = false, false
		}
	}
	n.start()
	if n.driver != nil {
		s.goOnWith(n)
	}
}

// goOnWith has everybody know that what the survivor lacks is lost.
func (s *simulation) goOnWith(n *simNode) {
	log := n.driver
	n.compacted = log.Compacted().Index // a restored node cannot do without its snapshot, even before its first turn
	kept := s.judge.Lose(uint64(log.Last()), func(i uint64) uint64 {
		return uint64(log.TermAt(proto.Index(i)))
	})
	for len(s.commits) > 0 && s.committed() > proto.Index(kept) {
		s.commits = s.commits[:len(s.commits)-1]
	}
	index := n.driver.Configuration().Index
	s.members.recovered = append(s.members.recovered, index)
	s.members.settled, s.members.added = index, map[proto.NodeID]proto.Index{}
	clear(s.members.orders)
	for _, op := range s.oracle.Lose(kept) {
		s.world.Count("acknowledged commands that were lost")
		s.resolveSoon(op)
	}
	maps.DeleteFunc(s.divergence.wrong, func(at proto.Index, _ []proto.NodeID) bool { return at > proto.Index(kept) })
	s.history.kept = append(s.history.kept, proto.Index(kept))
	for _, v := range s.history.visits {
		v.isLost = v.isLost || v.opened.Index > proto.Index(kept)
	}
	s.visit(n, len(s.history.kept))
}

// visit opens a session as early as possible, so that it has the index of one in another history.
// Then the clients of lost visits return.
func (s *simulation) visit(n *simNode, history int) {
	isOver := func() bool { return s.over || history != len(s.history.kept) || n.driver == nil }
	if isOver() {
		return
	}
	opening := proto.SessionOpening{MaxSessions: uint64(s.settings.maxSessions), MaxReplyBytes: uint64(s.settings.sessionBytes)}
	n.enqueue(proto.EntryOpenSession, mustMarshal(&opening), func(result proto.Result, err error) {
		if err != nil {
			return
		}
		s.history.visits = append(s.history.visits, &simVisit{opened: proto.EntryID{Index: result.Index, Term: result.Term}})
		s.world.After(0, func() {
			for _, v := range s.history.visits {
				if v.isLost && !isOver() {
					n.revisit(v.opened)
				}
			}
		})
	})
}

// revisit requires that a lost entry is not confirmed, and that the session it has opened has expired.
func (n *simNode) revisit(opened proto.EntryID) {
	n.askResolve(opened, func(at proto.Index, err error) {
		if at > 0 {
			n.judge.Accuse("histories are apart", "%s confirms the lost entry %v", n.id, opened)
		} else if err == nil {
			n.world.Count("entries of another history found lost")
		}
	})
	op := n.oracle.Begin(-1, n.number, n.world.Now(), fmt.Sprintf("visit%d get k0", len(n.oracle.Operations)))
	command := proto.SessionCommand{SessionPlace: proto.SessionPlace{Session: proto.SessionID(opened), Sequence: 1, FirstAwaited: 1}, Command: []byte(op.Command)}
	n.enqueue(proto.EntrySessionCommand, mustMarshal(&command), func(_ proto.Result, err error) {
		switch {
		case errors.Is(err, proto.ErrSessionExpired):
			op.Outcome, op.Return = sim.Refused, n.world.Now()
			n.world.Count("sessions of another history expired")
		case err == nil || errors.Is(err, proto.ErrReplyDropped):
			n.judge.Accuse("histories are apart", "%s executes a command in the session of the lost entry %v", n.id, opened)
		}
	})
}
