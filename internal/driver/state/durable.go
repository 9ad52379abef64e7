package state

import (
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// A DurableStateMachine keeps its own state. So a sync lets its node compact the log, and a snapshot is only a second copy,
// which goes once it has served its purpose.

// durable is what is known about the state that a DurableStateMachine has on its disk.
type durable struct {
	index        proto.Index // a start needs neither entries nor a snapshot up to here
	sessionBytes uint64      // in the last checkpoint
	complete     proto.Index // the applied index at the last sync that covered all commands
	restored     proto.Index // the last snapshot that it has restored

	isSyncing bool
	syncAt    time.Duration // no sync to free space before, because the last one failed
	resyncAt  time.Duration // no sync of the same entries before

	removed     UselessFiles // what was last asked for
	isRemoving  bool
	lastRemoved proto.Index // the newest snapshot that was among them
}

type (
	// Synced reports that the state machine has made its state durable.
	Synced struct {
		Index        proto.Index // the log may be compacted up to here
		SessionBytes uint64      // of the checkpoint that this rests on; 0 if there never was a session
		IsComplete   bool        // the state machine has made all commands durable
		HasCommands  bool        // it has made some durable
		Err          error
	}
	// RestoreSynced reports a sync after the first commands of an empty state, or of a restore that the sync before could not cover.
	RestoreSynced struct{ Synced }
	// FilesRemoved reports that the UselessFiles are gone.
	FilesRemoved struct{}
)

func (Synced) IsEvent()       {}
func (FilesRemoved) IsEvent() {}

// UselessFiles names the files that end before some entries.
type UselessFiles struct{ SnapshotsBefore, CheckpointBefore proto.Index }

// wantsSync asks for one beside a stream only if the log could then be compacted, because some databases wait for an open view.
func (o *Owner) wantsSync(f *Facts) bool {
	if !f.Settings().DurableMachine {
		return false
	}
	switch _, isAmidRestore := f.SnapshotLimit(); {
	case o.view.purpose != ForStream:
		return o.isCompactionDue(f)
	case o.awaitsSpace(f) || isAmidRestore || o.isCoveredClaimed(f):
		return false
	default:
		return o.syncsForSpace(f) || !o.pauses(f) && (o.logIsLong(f.Turn) || o.isUrgent(f))
	}
}

// syncsForSpace reports whether the log can be compacted without a snapshot that has found no space. A full node
// also asks again after a sync that did not cover everything, because no further command would make it do so.
func (o *Owner) syncsForSpace(f *Facts) bool {
	p := &f.Pressure
	if !f.Settings().DurableMachine || f.Now < o.durable.syncAt {
		return false
	}
	return p.SnapshotLacked && int64(o.sizes.Total-o.last.Bytes) >= p.Margin || p.IsFull && o.covered < o.last.Index && f.Now >= o.durable.resyncAt
}

func (o *Owner) beginSync(f *Facts) CaptureTask {
	o.durable.isSyncing = true
	return o.beginSnapshot(f)
}

// EndSync ends the task of a sync, after NoteDurable. It returns what the state machine has made durable.
func (o *Owner) EndSync(t *part.Turn, e Synced) part.Mark {
	d := &o.durable
	o.applying, d.isSyncing, d.resyncAt = false, false, t.Now+t.ElectionTimeout()
	if e.Err != nil {
		d.syncAt = t.Now + 10*t.ElectionTimeout()
		o.endSnapshot(t, Written{Err: e.Err})
		return part.Mark{}
	}
	o.last, o.covered, o.lastError = o.captured, d.index, "" // even if less is durable, it is not asked again at once
	if e.IsComplete {
		d.complete = o.captured.Index
	}
	return o.sizes.At(d.index)
}

// NoteDurable records the result of any sync, and reports whether it is the latest.
func (o *Owner) NoteDurable(e Synced) bool {
	isLatest := e.Index > 0 && e.Index >= o.durable.index
	if isLatest {
		o.durable.index, o.durable.sessionBytes = e.Index, e.SessionBytes
	}
	return isLatest
}

// Useless returns the files to remove, or nil: the snapshots that the log has left behind, and those that the durable state covers. Of the
// latter the newest stays if this node has taken it or a caller has asked for it, until a leader sends another.
func (o *Owner) Useless(t *part.Turn) (files *UselessFiles, includesNewest bool) {
	d := &o.durable
	lacksCovered := t.IsInstalling() || t.Deferred() != nil || t.Snapshot().Index > t.Log().Durable()
	if !t.Settings().DurableMachine || lacksCovered || o.NeedsRestore(t) || o.IsPartial() || o.HasView() || d.isRemoving {
		return nil, false
	}
	compacted, newest := t.Log().Compacted().Index, t.Snapshot().Index
	useless := UselessFiles{compacted, compacted}
	if newest > 0 && newest <= d.index && !mayHaveToSendSnapshot(t) {
		useless.SnapshotsBefore = max(compacted, newest)
		if newest == d.restored && newest != o.requested || t.Incoming() != nil {
			useless.SnapshotsBefore = max(compacted, newest+1)
		}
	}
	includesNewest = newest > 0 && newest < useless.SnapshotsBefore
	if !includesNewest && useless.SnapshotsBefore <= d.removed.SnapshotsBefore && compacted <= d.removed.CheckpointBefore {
		return nil, false
	}
	if includesNewest {
		d.lastRemoved, d.restored = max(d.lastRemoved, newest), 0
	}
	d.removed, d.isRemoving = useless, true
	return new(useless), includesNewest
}

// mayHaveToSendSnapshot reports whether a follower may need the newest snapshot soon. After a restore each may, until it has
// built its own. A node that withholds its state can send nothing else.
func mayHaveToSendSnapshot(t *part.Turn) bool {
	lacksIt := func(p *part.Follower) bool { return p.Match() < t.Snapshot().Index && t.IsInContact(p) }
	return t.WithholdsState() || t.HasRestoredSnapshot() && (t.Leader() == "" || slices.ContainsFunc(t.Followers, lacksIt))
}

// NoteRemoved records that those files are gone.
func (o *Owner) NoteRemoved() { o.durable.isRemoving = false }
