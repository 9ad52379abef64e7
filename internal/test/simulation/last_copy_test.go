package simulation

import (
	"bytes"
	"encoding/json"
	"io"
	"math"
	"path"
	"slices"
	"strings"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// No step of the library or of a tool destroys the last good copy of an acknowledged write. Only an injected fault may.
//
// A good copy is a backup, or what one machine could rebuild after a power cut: its durable state or one of its snapshots, and
// the entries of its log that follow. An audit reads these from the disks, and believes nothing that a replica says.
//
// What is destroyed stays destroyed, so audits need not know which steps are dangerous. They come at intervals and around each
// fault that destroys data. What the last one has found, the next must find too, unless such a fault lies between them.

const (
	lastCopyRule  = "the last good copy stays"
	auditInterval = 4 * electionTimeout
)

// The faults that put the last copy at stake must occur within a thousand runs: these in either kind, and the others in one.
var (
	lastCopyEvents = []string{
		"audits of the copies", "syncs that covered nothing new", "databases that were rebuilt", "starts refused over a missing database",
		"backups shelved", "backups that might not replace an earlier one", "earlier backups kept", "jobs for backups cut short",
	}
	lastCopyNodeEvents = []string{"starts refused over a state without its directory"}
	lastCopyHostEvents = []string{
		"databases that were busy", "databases that did not exist", "calls of Create at a start",
		"starts of all hosts without their directories", "lone replicas that lost their directory",
		"foundings refused over a state", "new groups that were refused a state",
		"recoveries by a plan", "plans that recovered nothing", "plans cut short", "replicas that a plan deleted", "diverged replicas among the survivors",
	}
)

// copyLedger is what the audits of a cluster know.
type copyLedger struct {
	owed      []sim.Applied // the acknowledged writes that had a good copy at the last audit
	isExcused bool          // a fault has destroyed data since
	shunned   []*node       // their wrong states are no copies; any other passes for right, because nothing shows that it is not

	// What operators have given up.
	histories  int         // how many recoveries and restores into a new cluster there had been at the last audit
	replacedAt proto.Index // a backup replaces all before this entry
}

// noteReplacement records the decision to restore a backup into the running cluster.
func (s *simulation) noteReplacement() {
	if r := s.members.committed.Restore; r.IsDecided() && s.members.committed.Index == s.members.committedIndex {
		s.copies.replacedAt = r.To.Index
	}
}

// keepAuditing makes audits for as long as the run lasts.
func (s *simulation) keepAuditing() {
	s.world.After(auditInterval, func() {
		s.audit("some step")
		s.keepAuditing()
	})
}

// excuseLoss precedes a fault that destroys data. It covers what happens until the event ends, or the next audit.
func (s *simulation) excuseLoss() {
	if s.copies.isExcused {
		return
	}
	s.audit("some step")
	s.copies.isExcused = true
	s.world.Poll(func() bool {
		if s.copies.isExcused {
			s.audit("a fault")
		}
		return true
	})
}

// excuseLoss precedes a fault that destroys data of all groups.
func (m *hostMachine) excuseLoss() {
	for _, g := range m.groups {
		g.excuseLoss()
	}
}

// audit requires that each write which had a good copy still has one. suspect is what has happened since the last audit.
func (s *simulation) audit(suspect string) {
	c, history := &s.copies, s.oracle.Before(math.MaxUint64)
	if c.histories != len(s.members.recovered) {
		c.isExcused, c.histories, c.replacedAt = true, len(s.members.recovered), 0
	}
	owed := slices.DeleteFunc(c.owed, func(w sim.Applied) bool { return w.Index < uint64(c.replacedAt) })
	writes := slices.Clone(owed)
	for _, op := range s.oracle.Operations {
		if op.Outcome == sim.Done && op.Index > 0 && op.Index >= uint64(c.replacedAt) {
			writes = append(writes, sim.Applied{Index: op.Index, Command: op.Command})
		}
	}
	uncopied, count := s.withoutCopies(writes, history)
	if i := slices.IndexFunc(owed, func(w sim.Applied) bool { return uncopied[w] && !s.isWitnessed(w, history, count) }); i >= 0 && !c.isExcused && !s.members.foundedTwice {
		s.judge.Failf(lastCopyRule, "by %v, %s has destroyed that of %q, which was acknowledged as entry %d", s.world.Now(), suspect, owed[i].Command, owed[i].Index)
	}
	c.isExcused, c.owed = false, slices.DeleteFunc(writes, func(w sim.Applied) bool {
		isLeftOut := uncopied[w]
		uncopied[w] = true // so that it is listed once
		return isLeftOut
	})
	s.world.Count("audits of the copies")
}

// withoutCopies returns the writes that no backup and no data member has, and how many commands of the history the best member has.
func (s *simulation) withoutCopies(writes, history []sim.Applied) (uncopied map[sim.Applied]bool, count int) {
	uncopied = map[sim.Applied]bool{}
	for _, w := range writes {
		uncopied[w] = true
	}
	credit := func(commands []sim.Applied) {
		for _, w := range commands {
			delete(uncopied, w)
		}
	}
	for _, backup := range s.shelf.backupsOf(s) {
		credit(backup)
	}
	for _, n := range s.nodes {
		if len(uncopied) > 0 && n.disk != nil && !n.isWitness {
			count = max(count, n.rebuilds(history))
			credit(history[:count])
		}
	}
	return uncopied, count
}

// isWitnessed reports whether the log of a witness leads to a write from a state with count commands. That excuses a loss, and is
// not owed: a witness forgets what the data members have acknowledged, and cannot know of their damage.
func (s *simulation) isWitnessed(w sim.Applied, history []sim.Applied, count int) bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool {
		if !n.isWitness {
			return false
		}
		log, _, err := n.openStorageOn(n.disk.CrashClone(vfs.CrashLose, 0), wal.Options{ReadOnly: true})
		return err == nil && slices.Contains(history[:continued(log, history, count)], w)
	})
}

// rebuilds returns how many commands of the history the machine could rebuild by itself, after a power cut. That may lose or
// keep the changes that are not durable, so a file is a copy once it is synced, and only until it is deleted.
func (n *node) rebuilds(history []sim.Applied) int {
	return min(n.rebuildsFrom(n.disk.CrashClone(vfs.CrashLose, 0), history), n.rebuildsFrom(n.disk.CrashClone(vfs.CrashKeep, 0), history))
}

func (n *node) rebuildsFrom(disk *vfs.Memory, history []sim.Applied) int {
	storage, dir, err := n.openStorageOn(disk, wal.Options{ReadOnly: true})
	if n.hasFlip() && n.damage.isLate {
		err = proto.ErrCorrupt
	}
	count := n.commandsIn(n.kept)
	if err == nil {
		if count = continued(storage, history, count); count == len(history) {
			return count
		}
	}
	for name, content := range disk.Files() {
		if strings.HasPrefix(name, dir+"/") && path.Ext(name) == ".snap" { // also one that a repair has set aside
			count = max(count, n.commandsInSnapshot(content))
		} else if strings.HasPrefix(name, dir+"/") {
			count = max(count, n.commandsBeforeTrial(disk, name))
		}
	}
	if err != nil {
		return count
	}
	return continued(storage, history, count)
}

// openStorageOn opens the node's storage on a copy of its disk, and returns the directory of its snapshots.
func (n *node) openStorageOn(disk *vfs.Memory, options wal.Options) (_ store.Storage, dir string, err error) {
	if n.host == nil {
		storage, err := store.OpenDiskStorage(disk, nodeDir, options)
		return storage, nodeDir, err
	}
	o, err := host.OpenOffline(disk, hostDir, n.group, options)
	if err != nil {
		return nil, hostDir + "/none", err
	}
	return o.Storage(), o.Dir(), o.CheckReplica()
}

// commandsIn returns how many commands of the history a state has, or 0 if it is not good.
func (n *node) commandsIn(state *machineSnapshot) int {
	if state == nil || state.isPartial || state.Foreign != nil || state.Wrong && slices.Contains(n.copies.shunned, n) {
		return 0
	}
	history := n.oracle.Before(math.MaxUint64)
	if state.Applied == 0 || state.Applied > len(history) {
		return 0
	}
	last := history[state.Applied-1]
	isRestore := func(op *sim.Operation) bool { return op.IsRestore && op.Command == last.Command } // its state has the index of the backup
	if last.Index != uint64(state.Index) && !slices.ContainsFunc(n.oracle.Operations, isRestore) || n.oracle.Restored(n.number, state.Applied, sim.StoreOf(state.Values)) != nil {
		return 0 // it is of a history that was given up
	}
	return state.Applied
}

// commandsInSnapshot is commandsIn for a file. The snapshot of a restore stands for all that the operator has replaced by it.
func (n *node) commandsInSnapshot(file []byte) int {
	state, m, err := stateIn(file)
	switch {
	case err != nil:
		return 0
	case state.Foreign != nil:
		return len(n.oracle.Before(uint64(m.Index) + 1))
	default:
		return n.commandsIn(state)
	}
}

// stateIn reads a snapshot or a backup.
func stateIn(file []byte) (state *machineSnapshot, m proto.BackupMetadata, err error) {
	r, m, err := recovery.OpenBackup(bytes.NewReader(file))
	if err != nil {
		return nil, m, err
	}
	data, err := io.ReadAll(r)
	if err != nil {
		return nil, m, err
	}
	state = new(machineSnapshot)
	return state, m, json.Unmarshal(data, state)
}

// continued returns how many commands of the history a state with count of them has, once it has applied a log.
func continued(log store.Storage, history []sim.Applied, count int) int {
	state, err := log.Load()
	for err == nil && count < len(history) {
		next := proto.Index(history[count].Index)
		if next <= state.Compacted.Index || next > state.Last {
			break
		}
		var entries proto.Entries
		if entries, err = log.Entries(next, state.Last, 1<<10); err != nil { // a later entry may be damaged
			entries, err = log.Entries(next, next, 1)
		}
		for e := range entries.All() {
			if count < len(history) && uint64(e.Index) == history[count].Index {
				if !bytes.Contains(e.Data, []byte(history[count].Command)) {
					return count
				}
				count++
			}
		}
	}
	return count
}
