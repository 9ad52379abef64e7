package state

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/driver/fitness"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// restore is what is known about the replacement of the state by a snapshot.
type restore struct {
	index     proto.Index // the snapshot that the state machine is restoring; 0: none
	isPartial bool        // the state machine holds a part of a snapshot, from before the start
	isFresh   bool        // nothing was restored or applied since the start
	beganOld  bool        // see [Recovered.IsOld]

	lastError string        // why the snapshot could not be opened
	reopenAt  time.Duration // when to try that again; 0: nothing waits
}

type (
	// Restored reports that the state machine has restored a snapshot.
	Restored struct {
		ID     proto.EntryID
		Size   uint64
		Synced Synced // of a DurableStateMachine
	}
	// RestoreFailed reports that the snapshot to restore was replaced or could not be opened.
	RestoreFailed struct {
		Err error // why it could not be opened; nil: it was replaced
	}
)

func (Restored) IsEvent()      {}
func (RestoreFailed) IsEvent() {}

// ReopenAfter is the pause after a snapshot could not be opened to be restored.
const ReopenAfter = 100 * time.Millisecond

// NeedsRestore reports whether the state machine lacks entries that the log does not have. After the start it also restores a
// newer snapshot, which saves it from applying the entries that this covers.
func (o *Owner) NeedsRestore(t *part.Turn) bool {
	r := &o.restore
	return !t.IsWitness() && (t.Applied < t.Log().Compacted().Index || (r.isFresh || r.isPartial) && t.Applied < t.Snapshot().Index)
}

// awaitsLog reports whether the restore waits for the entries that the snapshot covers. A start that found the state ahead of the log would
// replace that. A write that lacks space may wait for the restore in turn.
func awaitsLog(f *Facts) bool {
	return f.Deferred() != nil || f.Snapshot().Index > max(f.Log().Compacted().Index, f.Log().Durable()) && !f.Pressure.IsScarce
}

// RestoreFirst makes a DurableStateMachine begin with the newest snapshot, like any other.
func (o *Owner) RestoreFirst() { o.restore.isFresh = true }

func (o *Owner) beginRestore(t *part.Turn) Task {
	task := Task{Restore: t.Snapshot(), Replaces: max(t.Applied, o.kept)}
	if o.restore.isPartial { // the interrupted restore may have stored the index of the snapshot
		task.Replaces = t.Snapshot().Index
	}
	o.restore.isFresh, o.restore.index = false, t.Snapshot().Index
	return task
}

// IsPartial reports whether the state machine can continue only from a snapshot.
func (o *Owner) IsPartial() bool { return o.restore.isPartial }

// IsRestoring reports whether it is restoring one.
func (o *Owner) IsRestoring() bool { return o.restore.index > 0 }

// Penalty returns what counts against this node as a leader: it restores a snapshot, or cannot complete the restore of a backup.
func (o *Owner) Penalty() fitness.Penalty {
	if o.IsRestoring() || o.rebuildAt > 0 {
		return fitness.Unready
	}
	return fitness.None
}

// IsLacking reports whether it has yet to restore one, or is doing so.
func (o *Owner) IsLacking(t *part.Turn) bool {
	return o.IsPartial() || o.IsRestoring() || o.NeedsRestore(t)
}

// IsHidden reports whether readers must wait, because the state machine may hold a part of a snapshot, or
// the state of an earlier replica.
func (o *Owner) IsHidden(t *part.Turn) bool { return o.holdsOld(t) || o.IsLacking(t) }

// RestoresByItself reports whether the state machine is to restore a snapshot, and needs nothing of the leader for that. One that waits
// for a proof needs further entries, or a later snapshot.
func (o *Owner) RestoresByItself(t *part.Turn) bool {
	return o.IsLacking(t) && t.Snapshot().Index > 0 && t.Deferred() == nil && (o.applying || !o.needsProof(t))
}

// AsksForSnapshot reports whether the state is partial, and only a leader's snapshot can replace it. The log stays empty until then.
func (o *Owner) AsksForSnapshot(t *part.Turn) bool {
	return o.restore.isPartial && t.Snapshot().Index == 0
}

// checkPartial stops such a node if it has bootstrapped a cluster, because that begins with empty states.
func (o *Owner) checkPartial(t *part.Turn) {
	if o.AsksForSnapshot(t) && t.Log().Last() > 0 {
		t.Fail(fmt.Errorf("raft: the state machine of node %s holds part of a lost snapshot, and its cluster is new: "+
			"discard its state, %s, then %s", t.ID(), proto.DiscardData, proto.AddAgain))
	}
}

// NoteRestored ends a restore.
func (o *Owner) NoteRestored(t *part.Turn, e Restored) {
	index := e.ID.Index
	o.applying, o.restore = false, restore{beganOld: o.restore.beganOld, isFresh: o.restore.isFresh}
	o.last, o.size, o.durable.restored = part.Mark{Index: index, Bytes: o.sizes.Total}, e.Size, index
	o.forgetSizes(t.Log().Compacted().Index)
	o.lastError, o.retryAt = "", 0
	if e.Synced.Err != nil {
		o.lastError = proto.ErrorText(e.Synced.Err)
		t.Warn("cannot make restored state durable", "", "%s", o.lastError)
	}
	o.endWaitsUpTo(t, index)
}

// NoteRestoreFailed records why a snapshot could not be opened, and logs each reason once. The next
// task is a newer snapshot, the log, or the same snapshot if it still exists.
func (o *Owner) NoteRestoreFailed(t *part.Turn, err error) {
	r := &o.restore
	o.applying = false
	if err == nil {
		r.index, r.lastError = 0, ""
		return
	}
	r.isFresh, r.reopenAt = true, t.Now+ReopenAfter
	if reason := proto.ErrorText(err); reason != r.lastError {
		r.lastError = reason
		t.Info("cannot restore snapshot", "", "%s", reason)
	}
}

// NoteReceived records the size of a snapshot that a leader has sent.
func (o *Owner) NoteReceived(size uint64) { o.size = size }
