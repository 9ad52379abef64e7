// Package state looks after the state machine. It says what the applier does next, who has the view of the state, and how far the
// log is compacted (thesis §5.1, §5.1.2).
//
//   - tasks.go: the applier's next task. restore.go: how the state is replaced. old.go: when that of an earlier replica may go.
//   - view.go: the table of all that uses the view. snapshots.go, stream.go, rebuild.go: those uses.
//   - claims.go: how far the log is compacted. erasure.go: when those entries leave the files. durable.go: the files of a DurableStateMachine.
package state

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Owner is what a driver knows about the state machine, its view and its snapshots.
type Owner struct {
	settings Settings

	applying      bool          // the applier has a task
	applyingSince time.Duration // when it got that
	handedOut     proto.Index   // the last entry that it got; callers may get their results before Turn.Applied says so
	kept          proto.Index   // a DurableStateMachine has applied up to here before a repair, and the sessions must catch up
	sizes         part.Sizes

	restore restore
	view    view
	stream  stream
	durable durable
	erasure erasure

	size     uint64      // of the newest snapshot
	last     part.Mark   // what that covers, or what the state machine has made durable
	covered  proto.Index // the log may be compacted up to here
	captured part.Mark   // what the last captured state covers; more is applied while it is written

	wanted    bool // this node needs a snapshot
	isAwaited bool // a follower in contact needs one, by the last step
	waiters   []snapshotWaiter
	requested proto.Index          // the last snapshot that a caller has asked for
	backups   []proto.BackupTarget // that wait for the view

	lastError string        // why the last view has failed
	retryAt   time.Duration // no attempt before, because of that
	rebuildAt time.Duration // the same for the snapshot of a restore; 0 unless the last one has failed
}

// Settings are the parts of Config that say when snapshots are taken. They may change while a node runs.
type Settings struct {
	SnapshotEntries int // 0: only when a caller or a follower needs one
	SnapshotBytes   int
	TrailingEntries int
}

// Facts are what the use of the view and of the log depends on.
type Facts struct {
	*part.Turn
	Pressure part.Pressure
	Claims   []part.Claim // of others on the log

	WantsChecksum, ChecksumNeedsView bool
	WantsRescue, RescueIsAwaited     bool         // a snapshot is to take the place of damaged files, for which a follower may wait
	StreamTo                         proto.NodeID // the first follower that waits for a view; "": none
	RestoreHasBegun                  bool         // commands wait for the restore of a caller
	RepeatsAreSaved                  bool         // the disk has what readers of the log need to know of the applied entries
}

// New returns the owner of an empty state.
func New(s Settings) Owner { return Owner{settings: s, restore: restore{isFresh: true}} }

// Tune replaces the settings.
func (o *Owner) Tune(s Settings) { o.settings = s }

// Settings returns them.
func (o *Owner) Settings() Settings { return o.settings }

// Recovered is what a node that starts has found beside its log.
type Recovered struct {
	SnapshotBytes uint64      // of the snapshot that the core was given
	Partial       proto.Index // the last entry of an incomplete snapshot; 0 if there is none
	Damaged       []DamagedSnapshot

	// The last entry that a DurableStateMachine has applied. If the log of a new incarnation does not reach
	// it, it is in Kept instead, and the sessions must catch up.
	Applied, Kept proto.Index
	LastCommand   proto.Index // what it says itself; a checkpoint may show that further entries hold no command

	Checkpoint         proto.Checkpoint // zero unless there is one that fits
	CheckpointDamage   error
	IsBehindCheckpoint bool // the state machine has lost commands that it had made durable

	// A DurableStateMachine has not finished a restore, so its state is of no use. Applied is 0 then.
	IsPartial bool

	// A DurableStateMachine holds the state of an earlier replica, until it gets more than entry 1. Applied is 0 then.
	IsOld bool
}

// DamagedSnapshot is a snapshot that failed its check at the start.
type DamagedSnapshot struct {
	Index proto.Index
	Err   error
}

// Resume continues with what a start has found.
func (o *Owner) Resume(t *part.Turn, found Recovered) {
	isDurable := t.Settings().DurableMachine
	o.size, o.kept = found.SnapshotBytes, found.Kept
	for _, snapshot := range found.Damaged {
		t.Info("pass over snapshot", "", "the snapshot of entry %d is damaged: %v", snapshot.Index, snapshot.Err)
		o.wanted = isDurable // otherwise nothing on disk would hold its sessions
	}
	if found.CheckpointDamage != nil {
		t.Info("pass over checkpoint", "", "it is damaged: %v", found.CheckpointDamage)
		o.wanted = true // that replaces it too
	}
	if isDurable {
		o.restore = restore{isPartial: found.IsPartial, beganOld: found.IsOld}
		o.ResumeAt(min(found.Applied, max(t.Log().Compacted().Index, t.Snapshot().Index)))
	}
}

// ResumeAt has the next snapshot count from an entry.
func (o *Owner) ResumeAt(index proto.Index) { o.last = part.Mark{Index: index} }

// Kept returns the last entry that a DurableStateMachine has applied before a repair, or 0.
func (o *Owner) Kept() proto.Index { return o.kept }

// Sizes returns those of the applied entries. The caller must not keep them.
func (o *Owner) Sizes() part.Sizes { return o.sizes }

// Stored returns what the state has on the disk. A sync covers no entry after the last command, because the state machine knows
// only the indexes of commands.
func (o *Owner) Stored(t *part.Turn) part.Stored {
	compacted := t.Log().Compacted().Index
	return part.Stored{
		SnapshotBytes: o.size, CheckpointBytes: int64(o.durable.sessionBytes), SinceSnapshot: int64(o.sizes.Total - o.last.Bytes),
		IsWriting:    o.IsWriting(),
		CouldCompact: !t.IsWitness() && t.Commit() > compacted && (t.Commit() > o.durable.complete || o.covered > compacted),
		MustGrow:     t.Restore().IsUnderWay() || o.isAhead(t),
	}
}

// isAhead reports whether the state machine has more than the log or the sessions, after a repair.
func (o *Owner) isAhead(t *part.Turn) bool { return t.Applied < o.kept || t.Applied > t.Commit() }

// Stop ends all waits.
func (o *Owner) Stop(t *part.Turn, err error) {
	o.endWaits(t, err)
	o.erasure.end(t, len(o.erasure.waiters), err)
	if o.view.backup != nil {
		t.End(o.view.backup.End, 0, err)
	}
	for _, job := range o.backups {
		t.End(job.End, 0, err)
	}
	o.view.backup, o.backups = nil, nil
}

// AddNeed adds what the state waits for.
func (o *Owner) AddNeed(t *part.Turn, n *part.Need) {
	n.WakeIfLater(o.usualTime(t))
	n.WakeAt(o.restore.reopenAt)
	n.WakeIfLater(o.retryAt)
	n.HasWork = n.HasWork || o.applying || o.IsWriting()
}

// Explain adds the snapshots, and what is wrong with them, to a status.
func (o *Owner) Explain(t *part.Turn, s *proto.Status) {
	s.SnapshotIndex, s.SnapshotBytes = max(t.Snapshot().Index, o.durable.lastRemoved), o.size
	if index := o.restore.index; index > 0 {
		s.Addf(proto.CauseRestoring, "the state machine is restoring the snapshot of entry %d", index)
	} else if deferred := t.Deferred(); deferred != nil {
		s.Addf(proto.CauseRestoring, "the snapshot of entry %d waits for the retained entries that it covers, and the log ends at %d", deferred.Index, t.Log().Last())
	} else if o.AsksForSnapshot(t) {
		s.Addf(proto.CauseRestoring, "the state machine holds part of a snapshot, and waits for a complete one from its leader: "+
			"a leader of version 0.4.0 sends that only once it has compacted its log")
	} else if o.restore.isPartial {
		s.Addf(proto.CauseRestoring, "the state machine holds part of a snapshot, and waits for a complete one")
	}
	if reason := o.restore.lastError; reason != "" {
		s.Addf(proto.CauseSnapshotFailed, "the state machine waits for its snapshot: %s", reason)
	}
	if o.lastError != "" {
		s.Addf(proto.CauseSnapshotFailed, "no snapshot could be taken: %s", o.lastError)
	}
	if in := t.Incoming(); in != nil && in.LastError() != "" {
		s.Addf(proto.CauseSnapshotFailed, "the snapshot that %s sends cannot be stored: %s", in.Peer(), in.LastError())
	}
}
