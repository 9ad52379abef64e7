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
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// A recovery or a restore begins a new history of the cluster, and clients live through it.

// historyState is what a simulation knows about the histories of its cluster.
type historyState struct {
	kept   []proto.Index // for each recovery or restore, the last index that it kept
	probes []*historyProbe

	seen *bytes.Buffer // see [simulation.endHistory]
}

// draw returns the random numbers of the next recovery or restore. They never give two histories the same
// number, which docs/internals/formats.md leaves to chance: sums of different powers of two differ.
func (h *historyState) draw(n *node) func() uint64 {
	step := uint64(1) << ((5*len(h.kept) + n.settings.nodes) % 11)
	return func() uint64 { return (step-1)<<32 | n.salts.Uint64()>>32 }
}

// historyProbe is a session that a client opened at the start of a history. The client returns in each later
// history.
type historyProbe struct {
	opened proto.EntryID
	isLost bool
}

// scheduleResolve has a client ask later, on any node, for the outcome of its command.
func (s *simulation) scheduleResolve(op *sim.Operation) {
	if op.Index == 0 || op.Term == 0 {
		return
	}
	id := proto.EntryID{Index: proto.Index(op.Index), Term: proto.Term(op.Term)}
	s.world.After(time.Duration(s.random.Int64N(int64(3*time.Second))), func() {
		n := s.nodes[s.random.IntN(len(s.nodes))]
		recoveries := len(s.members.recovered)
		n.askResolve(id, func(committed bool, err error) {
			switch {
			case recoveries != len(s.members.recovered): // the answer belongs to a lost history
			case err != nil:
				s.world.Count("outcomes that stayed open")
			case committed:
				op.Executed = true
				s.world.Count("outcomes found committed")
			default:
				op.Outcome = sim.Refused
				s.world.Count("outcomes found lost")
			}
		})
	})
}

// LoseMajority erases the disks of all machines but one. The survivor is recovered, and serves the existing
// clients.
func (m injector) LoseMajority(i int) {
	n := m.node(i)
	if m.faultsOver || m.twin != nil || !n.inUse || n.isUnsound() || n.retired || n.last == 0 || n.isWitness {
		return
	}
	n.recoverAlone()
}

// recoverAlone makes a node the only member of its cluster.
func (n *node) recoverAlone() {
	if n.host != nil {
		n.recoverHosted()
		return
	}
	for _, other := range n.nodes {
		other.kill()
	}
	if mislaid := n.mislaySnapshots(); n.recoverDir(nodeDir) {
		n.beginHistory(n, mislaid)
	} else {
		n.putBack(mislaid)
	}
}

// recoverDir recovers the data of a node that is down, and reports whether it has. The machine may crash meanwhile. The
// operator then looks whether the fingerprint has changed, and otherwise tries again.
func (n *node) recoverDir(dir string) bool {
	n.disk.Inject(nil)
	n.freeDisk() // a recovery copies the snapshot
	attempt := func() error {
		_, err := recovery.RecoverDir(n.disk, dir, proto.Member{ID: n.id}, n.history.draw(n))
		return err
	}
	before, _ := recovery.InspectDir(n.disk, dir) // the attempt fails too
	if n.random.IntN(3) == 0 {
		n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(30))
	}
	err := attempt()
	isCutShort := n.disk.Crashed()
	n.setDisk(n.disk.CrashClone(n.drawCrashMode(), n.random.Uint64()))
	if isCutShort {
		n.world.Count("recoveries cut short")
		var after recovery.Survivor
		if after, err = recovery.InspectDir(n.disk, dir); err == nil && after.Fingerprint == before.Fingerprint {
			err = attempt()
		}
	}
	switch {
	case errors.Is(err, proto.ErrInvalidChange) || errors.Is(err, proto.ErrNoData):
		n.world.Count("recoveries refused")
	case err != nil:
		n.judge.Failf("recovery", "%s cannot be recovered: %v", n.id, err)
	default:
		n.world.Count("recoveries")
	}
	return err == nil
}

// planRestores has some backups restored later: once, twice, or after a recovery.
func (m injector) planRestores(backup []byte) {
	if m.twin != nil || m.settings.waits || m.settings.cluster != "" || m.random.IntN(3) > 0 {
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
			if !m.faultsOver && !isLost {
				m.world.Count(count)
				m.restore(m.nodes[i], backup)
			}
		}
	}
	first := restore("backups restored")
	steps := [][]func(int){
		{first},
		{first, restore("backups restored again")},
		{m.LoseMajority, restore("backups restored after a recovery")},
	}[m.random.IntN(3)]
	var after time.Duration
	for _, step := range steps {
		i := m.random.IntN(m.settings.nodes)
		after += time.Duration(m.random.Int64N(int64(2 * electionTimeout)))
		m.world.After(after, func() { step(i) })
	}
}

// restore erases all disks, and restores a backup on one machine.
func (s *simulation) restore(n *node, backup []byte) {
	for _, other := range s.nodes {
		other.kill()
	}
	n.eraseDisk()
	n.inUse, n.retired, n.lost, n.isWitness = true, false, false, false
	self := proto.Member{ID: n.id, Address: n.address}
	if err := recovery.RestoreDir(n.disk, bytes.NewReader(backup), "data", self, s.history.draw(n)); err != nil {
		s.judge.Failf("recovery", "a backup cannot be restored on %s: %v", n.id, err)
		return
	}
	s.beginHistory(n, nil)
}

// beginHistory starts a node that was recovered or restored. All other machines lose their disks.
func (s *simulation) beginHistory(n *node, mislaid map[string][]byte) {
	for _, other := range s.nodes {
		if other != n {
			other.eraseDisk()
			other.inUse, other.lost = false, false
		}
	}
	kept := s.recordLoss(n, "data")
	n.failing, n.isRecovering = failingNone, true
	n.disturbJump(mislaid)
	n.start()
	n.isRecovering = false
	if n.driver != nil {
		s.resumeClients(n, kept)
	}
}

// survivingLog returns the log in a directory that was recovered or restored, and its last configuration.
func (n *node) survivingLog(dir string) (state proto.StorageState, c proto.Configuration) {
	_, err := recovery.InspectDir(n.disk.CrashClone(vfs.CrashKeep, 0), dir, func(storage store.Storage) (err error) {
		if state, err = storage.Load(); err == nil {
			last := state.HardState.Configurations[len(state.HardState.Configurations)-1]
			c, err = proto.DecodeConfiguration(last.Index, last.Data)
		}
		return err
	})
	if err != nil {
		n.judge.Failf("recovery", "the new history on %s cannot be read: %v", n.id, err)
	}
	return state, c
}

// recordLoss informs the judge and the oracle that everything the survivor lacks is lost, and returns the last entry that is kept. It
// precedes the start, which applies the log.
func (s *simulation) recordLoss(n *node, dir string) proto.Index {
	state, c := n.survivingLog(dir)
	kept := s.judge.Lose(uint64(state.Last), func(i uint64) uint64 {
		switch i := proto.Index(i); {
		case i == c.Gap.After.Index:
			return uint64(c.Gap.After.Term)
		case i == state.Compacted.Index && i != c.Gap.End():
			return uint64(state.Compacted.Term)
		case i > state.Compacted.Index && i <= state.Last:
			return uint64(proto.TermStarts(state.Terms).Term(i))
		default:
			return 0
		}
	})
	index := c.Index
	if c.Gap != (proto.Gap{}) {
		index = c.Gap.End()
		s.judge.Decide(uint64(index), uint64(state.HardState.Term))
	}
	for len(s.commits) > 0 && s.committed() > proto.Index(kept) {
		s.commits = s.commits[:len(s.commits)-1]
	}
	s.members.recovered = append(s.members.recovered, index)
	s.members.committedIndex, s.members.added = index, map[proto.NodeID]proto.Index{}
	clear(s.members.acked)
	s.endHistory()
	for _, op := range s.oracle.Lose(kept) {
		s.world.Count("acknowledged commands that were lost")
		s.scheduleResolve(op)
	}
	maps.DeleteFunc(s.divergence.wrong, func(at proto.Index, _ []proto.NodeID) bool { return at > proto.Index(kept) })
	s.history.kept = append(s.history.kept, proto.Index(kept))
	for _, v := range s.history.probes {
		v.isLost = v.isLost || v.opened.Index > proto.Index(kept)
	}
	return proto.Index(kept)
}

// resumeClients brings the clients to a node that has begun a history.
func (s *simulation) resumeClients(n *node, kept proto.Index) {
	n.compacted = n.driver.Compacted().Index // it cannot do without its snapshot, even before its first turn
	s.resumeReaders(n, kept)
	s.openProbe(n, len(s.history.kept))
}

// openProbe opens a session as early as possible, so that it has the same index as one in another history. Then
// the clients of lost probes return.
func (s *simulation) openProbe(n *node, history int) {
	isOver := func() bool { return s.faultsOver || history != len(s.history.kept) || n.driver == nil }
	if isOver() {
		return
	}
	opening := proto.SessionOpening{MaxSessions: uint64(s.settings.maxSessions), MaxReplyBytes: uint64(s.settings.sessionBytes)}
	n.enqueue(proto.EntryOpenSession, mustMarshal(&opening), func(result proto.Result, err error) {
		if err != nil {
			return
		}
		s.history.probes = append(s.history.probes, &historyProbe{opened: proto.EntryID{Index: result.Index, Term: result.Term}})
		s.world.After(0, func() {
			for _, v := range s.history.probes {
				if v.isLost && !isOver() {
					n.checkLostProbe(v.opened)
				}
			}
		})
	})
}

// checkLostEntry requires that a lost entry is not confirmed.
func (n *node) checkLostEntry(lost proto.EntryID) {
	n.askResolve(lost, func(committed bool, err error) {
		if committed {
			n.judge.Failf("histories are apart", "%s confirms the lost entry %v", n.id, lost)
		} else if err == nil {
			n.world.Count("entries of another history found lost")
		}
	})
}

// checkLostProbe also requires that the session which a lost entry has opened has expired.
func (n *node) checkLostProbe(opened proto.EntryID) {
	n.checkLostEntry(opened)
	op := n.oracle.Begin(-1, n.number, n.world.Now(), fmt.Sprintf("visit%d get k0", len(n.oracle.Operations)))
	place := proto.SessionPlace{Session: proto.SessionID(opened), Sequence: 1, FirstAwaited: 1}
	command := proto.SessionCommand{SessionPlace: place, Command: []byte(op.Command)}
	n.enqueue(proto.EntrySessionCommand, mustMarshal(&command), func(_ proto.Result, err error) {
		switch {
		case errors.Is(err, proto.ErrSessionExpired):
			op.Outcome, op.Return = sim.Refused, n.world.Now()
			n.world.Count("sessions of another history expired")
		case err == nil || errors.Is(err, proto.ErrReplyDropped):
			n.judge.Failf("histories are apart", "%s executes a command in the session of the lost entry %v", n.id, opened)
		}
	})
}
