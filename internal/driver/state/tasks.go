package state

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Task asks the applier to apply a run of committed entries, to restore a snapshot, or to capture the state. It has one at a time.
type Task struct {
	Restore  proto.EntryID // if not zero
	Replaces proto.Index   // with Restore: the highest index that the state before it may have stored

	Capture *CaptureTask // if not nil

	First, Last proto.Index
	Entries     proto.Entries    // all of them; empty: the applier reads them
	Terms       proto.TermStarts // of the log
}

// EntriesApplied reports that the state machine has applied the entries of the current task up to Index.
type EntriesApplied struct {
	Index proto.Index
	Bytes int  // of applied entries that no earlier event has counted
	Done  bool // the whole task is applied

	Repeats []proto.Index // commands of sessions that were not executed, and that no earlier event has listed

	HasSessions bool // one was ever opened
}

func (*EntriesApplied) IsEvent() {}

// TakesTask reports whether the applier may get its next task. reachable is how far the node can expect to apply.
func (o *Owner) TakesTask(t *part.Turn, reachable proto.Index) bool {
	if t.Now >= o.restore.reopenAt {
		o.restore.reopenAt = 0
	}
	return !o.applying && o.restore.reopenAt == 0 && !t.IsWitness() && !o.keepsOld(t, reachable)
}

// Next returns that task, and begins it if there is one. needsRepeats says that the state is to be captured, so that
// Facts.RepeatsAreSaved has to hold.
func (o *Owner) Next(f *Facts, maxBytes int) (task Task, needsRepeats bool) {
	switch {
	case f.IsInstalling() && f.HasRestoredSnapshot(): // the index in that state does not fit the old log
	case o.NeedsRestore(f.Turn) && awaitsLog(f):
	case o.NeedsRestore(f.Turn):
		task = o.beginRestore(f.Turn)
	case o.restore.isPartial:
		o.checkPartial(f.Turn)
	default:
		if purpose := o.nextUse(f); purpose != unused {
			task.Capture, needsRepeats = o.capture(f, purpose)
		} else {
			task = o.nextEntries(f.Turn, maxBytes)
		}
	}
	if task.Restore.Index+task.Last > 0 || task.Capture != nil {
		o.BeginTask(f.Now)
	}
	return task, needsRepeats
}

// nextEntries returns the next committed entries. These are either entries in memory, up to maxBytes, or all
// entries before those in memory, which the applier reads piece by piece.
func (o *Owner) nextEntries(t *part.Turn, maxBytes int) Task {
	log, until := t.Log(), t.Commit()
	if t.Settings().DurableMachine { // after a crash the state must not be ahead of the log
		until = min(until, log.Durable())
	}
	if t.Applied < t.Marked() {
		until = min(until, t.Marked())
	}
	if t.Applied >= until || t.MayForgetCluster() {
		return Task{}
	}
	task := Task{First: t.Applied + 1, Terms: log.Terms()}
	if !log.IsCached(task.First) {
		task.Last = min(until, log.CachedFrom()-1)
	} else {
		task.Entries = proto.EntriesUpTo(log.From(task.First, maxBytes), until)
		task.Last = proto.LastIndex(task.Entries)
	}
	o.handedOut = task.Last
	return task
}

// BeginTask records that the applier has got a task.
func (o *Owner) BeginTask(now time.Duration) { o.applying, o.applyingSince = true, now }

// EndTask records that it has ended one.
func (o *Owner) EndTask() { o.applying = false }

// NoteApplied counts applied entries.
func (o *Owner) NoteApplied(e *EntriesApplied, p part.Pressure) {
	o.applying, o.restore.isFresh = !e.Done, false
	o.count(e.Index, e.Bytes, p)
}

// NoteSkipped counts those among appended entries that the snapshot to restore covers. Their sizes say how many must go once space is scarce.
func (o *Owner) NoteSkipped(t *part.Turn, appended proto.Entries, p part.Pressure) {
	if skipped := proto.EntriesUpTo(appended, t.Snapshot().Index); skipped.Len() > 0 {
		o.count(proto.LastIndex(skipped), skipped.Size(), p)
		o.last.Bytes += uint64(skipped.Size())
	}
}

// count adds the size of the entries up to an index. It takes samples more often on a volume that can spare few.
func (o *Owner) count(upTo proto.Index, bytes int, p part.Pressure) {
	s := &o.sizes
	s.Total += uint64(bytes)
	step := min(uint64(o.settings.SnapshotBytes), max(p.Spare, uint64(p.Margin))) / 32
	if n := len(s.Marks); o.settings.SnapshotEntries > 0 && (n == 0 || s.Total-s.Marks[n-1].Bytes >= step) {
		s.Marks = append(s.Marks, part.Mark{Index: upTo, Bytes: s.Total})
	}
}

// IsApplying reports whether the applier has a task.
func (o *Owner) IsApplying() bool { return o.applying }

// HandedOut returns the last entry that it has got. A witness has applied its entries once they are committed.
func (o *Owner) HandedOut(t *part.Turn) proto.Index {
	if t.IsWitness() {
		return t.Applied
	}
	return o.handedOut
}

// AwaitsApplier reports whether a snapshot, a backup or a checksum waits for it.
func (o *Owner) AwaitsApplier(t *part.Turn) bool {
	return len(o.waiters)+len(o.backups) > 0 || o.isWanted() || t.Marked() > t.Applied
}

// hasTaken reports whether its task has taken that long.
func (o *Owner) hasTaken(t *part.Turn, limit time.Duration) bool {
	return o.applying && t.Now >= o.applyingSince+limit
}

// Hangs reports whether the state machine has long been busy with one task.
func (o *Owner) Hangs(t *part.Turn) bool { return o.hasTaken(t, t.StallTime()) }

// Progress returns where the applier begins. Commands up to kept change only the sessions. reached
// is the entry that both the state machine and the sessions reflect. There is none while a restore
// is due, because a DurableStateMachine gets its sessions only from that.
func (o *Owner) Progress(t *part.Turn) (kept, reached proto.Index) {
	if o.NeedsRestore(t) {
		return o.kept, 0
	}
	return o.kept, t.Applied
}
