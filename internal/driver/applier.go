package driver

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// The tasks of the applier, and what their results mean for the core and for the other parts.

// schedule gives the applier its next task, if it is free. The callers that wait for entries move to the task, because the outcome of a
// committed entry is final.
func (d *Driver) schedule() {
	t := &d.turn
	if !d.state.TakesTask(t, d.lag.Reachable(t)) {
		return
	}
	if call := d.restore.BeginCheck(t); call != nil {
		d.state.BeginTask(t.Now)
		d.work.Apply = &ApplyTask{Check: call}
		return
	}
	task, needsRepeats := d.state.Next(d.stateFacts(), d.settings.MaxApplyBytes)
	if needsRepeats {
		d.recordRetention(d.feed.SaveRepeats(t))
	}
	if task.Capture != nil && task.Capture.Kind != proto.ToBackup {
		proto.ForReadersIn(&task.Capture.Metadata).RetainedFrom = d.feed.RetainedFrom(t)
	}
	if task.Capture != nil && task.Capture.Purpose.Compares() {
		d.comparison.NoteAsked(t)
	}
	if d.state.IsApplying() {
		d.work.Apply = placed(&d.spareTask, ApplyTask{Task: task, Waiting: ClaimWaiting(&d.commands.waiting, task.Last)})
	}
}

// noteCompacted ends a task whose entries are gone. If a snapshot has replaced them, the callers that
// wait for them do not learn their outcome.
func (d *Driver) noteCompacted(e EntriesCompacted) {
	t, cause := &d.turn, ErrReplacedBySnapshot
	if t.Log().Compacted().Index <= t.Applied {
		cause = fmt.Errorf("raft: node %s cannot read the log to apply entries from %d on: %w, and no snapshot has replaced them", t.ID(), t.Applied+1, proto.ErrCompacted)
		t.Fail(cause)
	}
	d.state.EndTask()
	d.Abandon(e.Waiting, cause)
}

func (d *Driver) noteRestored(e state.Restored) {
	t := &d.turn
	t.Applied = e.ID.Index
	d.room.SnapshotEnded(0)
	d.noteDurable(e.Synced)
	d.state.NoteRestored(t, e)
	d.record(d.comparison.JudgeRestored(t, e.ID))
	d.endReplacedWaits(e.ID.Index) // the log may still have them
	d.commands.finish(t.Finished())
}

// noteCaptured hands a captured state to its job.
func (d *Driver) noteCaptured(e state.Captured) {
	d.comparison.NoteView(e.Job.View)
	d.noteDurable(e.Synced)
	switch purpose := d.state.NoteCaptured(&d.turn, e); {
	case e.Err != nil && purpose == state.ForComparison:
		d.record(d.comparison.Publish(&d.turn, compare.ChecksumComputed{Index: e.Job.Metadata.Index, Err: e.Err}))
	case e.Err != nil:
	case e.Job.Kind == proto.ToFollower:
		d.work.Stream = &e.Job
		d.step(d.state.OfferStream(e.Job.Metadata.EntryID))
	default:
		d.work.Snapshot = &e.Job
	}
}

// NoteProgress records how many bytes such jobs have written so far.
func (d *Driver) NoteProgress(written int64) { d.state.NoteProgress(&d.turn, written) }

// noteWritten follows the end of one.
func (d *Driver) noteWritten(e state.Written) {
	t := &d.turn
	rebuilt, hasSessions := d.state.Rebuilding(t), d.state.HasSessions()
	purpose := d.state.NoteWritten(t, e)
	if purpose.TakesSnapshot() {
		d.noteSnapshot(e, hasSessions)
	}
	switch purpose {
	case state.ForComparison:
		d.record(d.comparison.Publish(t, compare.ChecksumComputed{Index: e.ID.Index, Sum: e.Sum, Err: e.Err}))
	case state.ForRescue:
		if isGood := e.Err == nil || e.Superseded && e.Newest.Index >= e.ID.Index; isGood && d.damage.NoteSaved() {
			d.core.CompactLog(e.ID.Index)
			d.damage.NoteDropped(t, e.ID.Index, d.core.NoteChange()) // the storage removes files when it writes, even if the log was this short already
		}
	case state.ForRebuild:
		d.room.FilesChanged()
		if rebuilt != nil && e.Err == nil {
			d.step(core.Rebuilt{SnapshotMetadata: *rebuilt})
			if t.ResumesLeading() {
				t.HoldsCalls = true
				d.reads.HoldForNextTerm()
			}
		}
	}
}

// noteSnapshot compacts the log, if there is a new snapshot.
func (d *Driver) noteSnapshot(e state.Written, hasSessions bool) {
	d.room.SnapshotEnded(e.Lacked)
	switch {
	case e.Superseded:
		d.core.SnapshotTaken(e.Newest)
	case e.Err == nil:
		d.core.NoteSessionsIn(hasSessions)
		d.core.SnapshotTaken(e.ID)
		d.trim(d.state.Newest())
		d.turn.Info("snapshot taken", "", "it covers entry %d, in %d bytes; the log starts at %d", e.ID.Index, e.Size, d.core.Log().FirstKept())
	}
}

// noteSynced compacts the log of a DurableStateMachine.
func (d *Driver) noteSynced(e state.Synced) {
	if e.Err != nil {
		d.state.EndSync(&d.turn, e)
		return
	}
	d.room.FilesChanged()
	d.noteDurable(e)
	d.trim(d.state.EndSync(&d.turn, e))
}

func (d *Driver) noteDurable(e state.Synced) {
	if e.HasCommands {
		d.core.NoteSyncedCommands()
	}
	if d.state.NoteDurable(e) {
		d.core.NoteSessionsIn(e.SessionBytes > 0 && e.Index >= d.core.Log().Compacted().Index) // a restore may have ended older ones
	}
}

// LastCapture begins the rescue of a node that has stopped with its state machine at an entry. It returns the task that
// captures that state, or nil if no snapshot can be taken there.
func (d *Driver) LastCapture(applied proto.Index) *state.CaptureTask {
	d.turn.Applied = applied
	return d.state.LastCapture(&d.turn)
}

// LastWrite returns the write that records the repeats of a node that has stopped, or nil. All earlier writes must have succeeded.
func (d *Driver) LastWrite(hasFailed bool) (*proto.SaveBatch, error) {
	if hasFailed || d.room.WriteWaits() {
		return nil, errors.New("the last write to the log has not succeeded")
	}
	if d.core.IsWriting() {
		d.core.Step(d.turn.Now, core.SaveDone{})
	}
	d.recordRetention(d.feed.SaveRepeats(&d.turn))
	if batch, ok := d.core.NextWrite(d.turn.Now); ok {
		return &batch, nil
	}
	return nil, nil
}

// LastCompaction returns the write that ends that rescue, or false if the log has to stay. The hard state is not written
// with it, so it must say already that snapshots hold sessions, see [core.Core.NoteSessionsIn].
func (d *Driver) LastCompaction(saved proto.SnapshotMetadata) (proto.SaveBatch, bool) {
	c := d.core
	isRecorded := len(saved.Sessions) == 0 || !c.Settings().DurableMachine || c.Learned().KeepsSessions && c.IsSaved(c.LastChange())
	return proto.SaveBatch{Compacted: saved.EntryID, Commit: saved.Index}, saved.Index <= c.Log().Durable() && !c.WithholdsState() && isRecorded
}
