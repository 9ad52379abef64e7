package driver

import (
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A DurableStateMachine keeps its own state. So a sync lets its node compact the log, and a snapshot is only a second copy,
// which goes once it has served its purpose.

// durableState is what a driver knows about the state that a DurableStateMachine has on its disk.
type durableState struct {
	index        proto.Index // a start needs neither entries nor a snapshot up to here
	sessionBytes uint64      // in the last checkpoint
	complete     proto.Index // the applied index at the last sync that covered all commands
	restored     proto.Index // the last snapshot that it has restored
	requested    proto.Index // the last one that a caller has asked for

	removed     UselessFiles // what was last asked for
	isRemoving  bool
	lastRemoved proto.Index // the newest snapshot that was among them
}

// StateSynced reports that the state machine has made its state durable.
type StateSynced struct {
	Index        proto.Index // the log may be compacted up to here
	SessionBytes uint64      // of the checkpoint that this rests on; 0 if there never was a session
	IsComplete   bool        // the state machine has made all commands durable
	HasCommands  bool        // it has made some durable
	Err          error
}

// RestoreSynced reports a sync after the first commands of an empty state, or of a restore that the sync before could not cover.
type RestoreSynced struct{ StateSynced }

// UselessFiles names the files that end before some entries.
type UselessFiles struct{ SnapshotsBefore, CheckpointBefore proto.Index }

// handleSynced compacts the log of a DurableStateMachine.
func (d *Driver) handleSynced(now time.Duration, e StateSynced) {
	p := &d.compaction
	d.applying, p.capturing = false, false
	d.noteSync(now, e.Err)
	if e.Err != nil {
		d.snapshotFailed(now, e.Err)
		return
	}
	d.space.FilesChanged()
	d.noteDurable(e)
	d.compact(now, p.markAt(d.durable.index), p.size)
	p.last = p.captured // even if less is durable, it is not asked again at once
	if e.IsComplete {
		d.durable.complete = p.captured.index
	}
}

func (d *Driver) noteDurable(e StateSynced) {
	if e.HasCommands {
		d.core.NoteSyncedCommands()
	}
	if e.Index > 0 && e.Index >= d.durable.index {
		d.durable.index, d.durable.sessionBytes = e.Index, e.SessionBytes
		d.core.NoteSessionsIn(e.SessionBytes > 0 && e.Index >= d.core.Log().Compacted().Index) // a restore may have ended older ones
	}
}

// removeUselessFiles removes the snapshots that the log has left behind, and those that the durable state covers. Of the
// latter the newest stays if this node has taken it or a caller has asked for it, until a leader sends another.
func (d *Driver) removeUselessFiles(now time.Duration) {
	c, s := d.core, &d.durable
	if !c.Settings().DurableMachine || c.IsInstalling() || d.needsRestore() || d.compaction.isPartial || d.hasView() {
		return
	}
	compacted, newest := c.Log().Compacted().Index, c.Snapshot().Index
	useless := UselessFiles{compacted, compacted}
	if newest > 0 && newest <= s.index && !d.mayHaveToSendSnapshot(now) {
		useless.SnapshotsBefore = max(compacted, newest)
		if newest == s.restored && newest != s.requested || c.Incoming() != nil {
			useless.SnapshotsBefore = max(compacted, newest+1)
		}
	}
	isNewestUseless := newest > 0 && newest < useless.SnapshotsBefore
	if !isNewestUseless && useless.SnapshotsBefore <= s.removed.SnapshotsBefore && compacted <= s.removed.CheckpointBefore || s.isRemoving {
		return
	}
	if isNewestUseless {
		s.lastRemoved, s.restored = max(s.lastRemoved, newest), 0
		c.SnapshotRemoved()
	}
	s.removed, s.isRemoving, d.work.Useless = useless, true, &useless
}

// mayHaveToSendSnapshot reports whether a follower may need the newest snapshot soon. After a restore each may, until it has
// built its own. A node that withholds its state can send nothing else.
func (d *Driver) mayHaveToSendSnapshot(now time.Duration) bool {
	c := d.core
	lacksIt := func(p *follower) bool { return p.Match() < c.Snapshot().Index && now < p.Contact()+c.ElectionTimeout() }
	return c.WithholdsState() || c.HasRestoredSnapshot() && (c.Leader() == "" || slices.ContainsFunc(d.followers, lacksIt))
}

// FilesRemoved reports the end of Work.Useless.
type FilesRemoved struct{}

func (FilesRemoved) IsEvent() {}

func (d *Driver) handleFilesRemoved() {
	d.durable.isRemoving = false
	d.space.FilesChanged()
}
