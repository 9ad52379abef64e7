package state

import (
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A state machine has one view at a time. The applier captures it between two tasks, and a job then writes or streams it.

// Purpose is what the state is captured for.
type Purpose uint8

// The purposes. Each has a row in uses.
const (
	unused Purpose = iota
	ForMachineComparison
	ForComparison
	ForBackup
	ForRescue
	ForSnapshot
	ForSync
	ForStream
	ForRebuild
)

// use is one purpose of the view.
type use struct {
	kind proto.ViewKind

	// isDue reports whether the state is wanted. It is asked only while the view is free, unless the use needs none. It must turn
	// false through begin or end, even after a failure, or no entry is applied. For a kind that is not written, it has to mind isAhead.
	isDue func(*Owner, *Facts) bool

	// begin says what the applier is to capture.
	begin func(*Owner, *Facts) CaptureTask

	// end takes the result of the capture if that has failed, and otherwise that of the job. It may be nil.
	end func(*Owner, *part.Turn, Written)

	needsNoView bool
	needsNoTurn bool // it does not wait for its turn among the snapshots of a host, because its caller bounds it
	givesWay    bool // a restore ends its job; the others may have the last copy of the present state
}

// uses are tried in this order whenever the applier is free, and so not at each entry. Commands wait for none, so a member whose view is
// taken at a mark misses that comparison.
var uses = [...]use{
	ForMachineComparison: {kind: proto.ToChecksum, isDue: (*Owner).wantsMachineChecksum, begin: (*Owner).beginChecksum, needsNoView: true},
	ForComparison:        {kind: proto.ToChecksum, isDue: (*Owner).wantsChecksum, begin: (*Owner).beginChecksum, givesWay: true},
	ForBackup:            {kind: proto.ToBackup, isDue: (*Owner).wantsBackup, begin: (*Owner).beginBackup, end: (*Owner).endBackup, needsNoTurn: true},
	ForRescue:            {kind: proto.ToFile, isDue: (*Owner).wantsRescue, begin: (*Owner).beginSnapshot, end: (*Owner).endSnapshot},
	ForSnapshot:          {kind: proto.ToFile, isDue: (*Owner).wantsSnapshot, begin: (*Owner).beginSnapshot, end: (*Owner).endSnapshot, givesWay: true},
	ForSync:              {kind: proto.NoView, isDue: (*Owner).wantsSync, begin: (*Owner).beginSync, needsNoView: true},
	ForStream:            {kind: proto.ToFollower, isDue: (*Owner).wantsStream, begin: (*Owner).beginStream, end: (*Owner).endStream},
	ForRebuild:           {kind: proto.ToFile, end: (*Owner).endRebuild}, // it needs no applier, see [Owner.Rebuild]
}

// Compares reports whether a use computes the checksum that the members compare.
func (p Purpose) Compares() bool { return p == ForComparison || p == ForMachineComparison }

// TakesSnapshot reports whether a use writes a snapshot of the applied entries, behind which the log is compacted.
func (p Purpose) TakesSnapshot() bool { return uses[p].kind == proto.ToFile && uses[p].begin != nil }

// isWritten reports whether such a state goes to this node's disk. It follows its entries there, and on a host it counts against the
// snapshots that are written at once.
func isWritten(kind proto.ViewKind) bool {
	return kind == proto.ToFile || kind == proto.ToBackup || kind == proto.NoView
}

// view says who has the view, and how far that one is. The zero value is free.
type view struct {
	purpose Purpose
	kind    proto.ViewKind
	phase   phase

	backup      proto.BackupTarget      // that gets it
	to          proto.NodeID            // the follower that gets it
	rebuilt     *proto.SnapshotMetadata // of the snapshot that takes its place
	hasSessions bool

	written int64         // see [Owner.NoteProgress]
	movedAt time.Duration // when its job began, last wrote something, or was told to end
}

type phase uint8

const (
	capturing phase = iota
	open
	closing
)

// CaptureTask asks the applier to capture the state, or only to make it durable.
type CaptureTask struct {
	Purpose    Purpose
	Kind       proto.ViewKind // from the row of that
	Metadata   proto.SnapshotMetadata
	SyncsFirst bool               // so that no start restores a snapshot of the state that a DurableStateMachine has
	Backup     proto.BackupTarget // with ToBackup
}

type (
	// Captured reports that the applier has captured the state, or has failed to.
	Captured struct {
		Job    proto.SnapshotJob
		Synced Synced // with CaptureTask.SyncsFirst
		Err    error
	}
	// Written reports the result of writing a captured state.
	Written proto.WriteResult
)

func (Captured) IsEvent() {}
func (Written) IsEvent()  {}

// isDue reports whether a use could begin, if the applier and the host let it.
func (o *Owner) isDue(f *Facts, u *use) bool {
	return u.isDue != nil && (o.view.purpose == unused || u.needsNoView) && u.isDue(o, f) && (!isWritten(u.kind) || o.mayWrite(f.Turn))
}

// mayWrite reports whether the state could be written as that of the applied entry.
func (o *Owner) mayWrite(t *part.Turn) bool {
	return !o.isBusy() && t.Applied > 0 && !o.isAhead(t) && !t.IsWitness() && t.KnowsConfigurationAt(t.Applied)
}

// nextUse returns the first use that may begin, or unused.
func (o *Owner) nextUse(f *Facts) Purpose {
	hasTurn := !f.IsHosted || f.Allowance.MayWrite
	for purpose := range uses {
		if u := &uses[purpose]; (hasTurn || !isWritten(u.kind) || u.needsNoTurn) && o.isDue(f, u) {
			return Purpose(purpose)
		}
	}
	return unused
}

// capture begins a use, unless that has to wait for the disk, which does not take long.
func (o *Owner) capture(f *Facts, purpose Purpose) (task *CaptureTask, needsRepeats bool) {
	u := &uses[purpose]
	if isWritten(u.kind) && f.Applied > f.Log().Durable() {
		return nil, false
	}
	needsRepeats = u.kind != proto.ToChecksum
	if needsRepeats && !f.RepeatsAreSaved {
		return nil, true
	}
	if !u.needsNoView {
		o.view = view{purpose: purpose, kind: u.kind}
	}
	task = new(u.begin(o, f))
	task.Purpose, task.Kind = purpose, u.kind
	return task, needsRepeats
}

// NoteCaptured ends a capture, and returns what it was for. Unless it has failed, its job must follow.
func (o *Owner) NoteCaptured(t *part.Turn, e Captured) Purpose {
	o.applying = false
	if e.Err != nil {
		return o.NoteWritten(t, Written{ID: e.Job.Metadata.EntryID, Err: e.Err})
	}
	o.view.phase, o.view.movedAt, o.view.hasSessions = open, t.Now, len(e.Job.Metadata.Sessions) > 0
	return o.view.purpose
}

// NoteWritten frees the view, and returns what it was for.
func (o *Owner) NoteWritten(t *part.Turn, e Written) Purpose {
	purpose := o.view.purpose
	if end := uses[purpose].end; end != nil {
		end(o, t, e)
	}
	o.view = view{}
	return purpose
}

// HasView reports whether the view is taken, or a sync is under way.
func (o *Owner) HasView() bool { return o.view.purpose != unused || o.durable.isSyncing }

// IsWriting reports whether a job writes the view, or computes its checksum.
func (o *Owner) IsWriting() bool { return o.view.phase == open && o.view.kind != proto.ToFollower }

// isBusy reports whether the state is on its way to this node's disk.
func (o *Owner) isBusy() bool {
	return o.durable.isSyncing || o.IsWriting() || isWritten(o.view.kind)
}

// DelaysRestore reports whether a restore has to wait for the view.
func (o *Owner) DelaysRestore() bool { return o.isBusy() || len(o.backups) > 0 }

// GivesWay reports whether the job of the view is to be cancelled for a restore, which needs its place and makes it obsolete. A
// snapshot after a failed rebuild goes on, because the next one may need the space that this frees.
func (o *Owner) GivesWay() bool {
	return o.IsWriting() && uses[o.view.purpose].givesWay && o.rebuildAt == 0
}

// Demand reports whether the state is written or is about to be, and whether it would be if the applier were not stuck. A replica
// whose state machine hangs must not keep the others of its host waiting, not even in a capture or a sync, unless the disk stalls for all.
func (o *Owner) Demand(f *Facts) (writes, writesLater bool) {
	isDue, isStuck := false, o.hasTaken(f.Turn, f.ElectionTimeout())
	for i := range uses {
		isDue = isDue || f.IsHosted && isWritten(uses[i].kind) && o.isDue(f, &uses[i])
	}
	usesTurn := o.isBusy() && (o.IsWriting() || !isStuck || f.Host.Stall > 0)
	return f.Allowance.MayWrite && usesTurn || isDue && !isStuck, isDue && isStuck
}

// fail begins the pause after a view has failed.
func (o *Owner) fail(t *part.Turn, err error) {
	o.lastError, o.retryAt = proto.ErrorText(err), t.Now+retryDelay
	t.Warn("no snapshot taken", "", "%s", o.lastError)
}

// retryDelay is that pause. A caller that wants a snapshot does not wait for it.
const retryDelay = time.Minute

// pauses reports whether the last view has failed too recently for another. The pause is short if commands
// may wait for it: a follower needs one, the disk is full, or the replica has used up its part of the host's log.
func (o *Owner) pauses(f *Facts) bool {
	p := &f.Pressure
	if o.isAwaited || f.RescueIsAwaited || p.IsFull && !p.SnapshotLacked || p.ExceedsShare {
		return o.pausesBriefly(f.Turn)
	}
	return f.Now < o.retryAt
}

func (o *Owner) pausesBriefly(t *part.Turn) bool {
	return t.Now < o.retryAt-max(0, retryDelay-4*t.ElectionTimeout())
}

// Retry ends the pause.
func (o *Owner) Retry() { o.retryAt = 0 }

func (o *Owner) wantsChecksum(f *Facts) bool { return f.WantsChecksum && !o.isAhead(f.Turn) }

func (o *Owner) wantsMachineChecksum(f *Facts) bool {
	return o.wantsChecksum(f) && !f.ChecksumNeedsView
}

func (o *Owner) beginChecksum(f *Facts) CaptureTask {
	return CaptureTask{Metadata: proto.SnapshotMetadata{EntryID: proto.EntryID{Index: f.Applied}}}
}

// IsComputingChecksum reports whether the view is taken for one.
func (o *Owner) IsComputingChecksum() bool { return o.view.kind == proto.ToChecksum }

// LastCaptured returns the last entry of the view that is open, unless that is for a checksum or a backup.
func (o *Owner) LastCaptured() (proto.Index, bool) {
	return o.captured.Index, o.view.kind != proto.ToChecksum && o.view.kind != proto.ToBackup
}
