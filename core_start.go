package raft

import "time"

// What a driver is told between its creation and its first step.

// foundState is what a node that starts has found beside its log.
type foundState struct {
	snapshotBytes uint64 // of the snapshot that the core was given
	partial       Index  // the last entry of an incomplete snapshot; 0 if there is none
	damaged       []damagedSnapshot

	// The last entry that a DurableStateMachine has applied. If the log of a new disk does not reach
	// it, it is in kept instead, see [driver].
	applied, kept Index
}

type damagedSnapshot struct {
	index Index
	err   error
}

// resume makes a new driver continue with what its node has found.
func (d *driver) resume(found foundState) {
	c := d.core
	c.recordName()
	c.partial, d.compaction.size, d.kept = found.partial, found.snapshotBytes, found.kept
	for _, snapshot := range found.damaged {
		c.note("pass over snapshot", "", "that of entry %d is damaged: %v", snapshot.index, snapshot.err)
		d.compaction.wanted = d.core.settings.durableMachine // otherwise nothing on disk would hold its sessions
	}
	if d.core.settings.durableMachine {
		c.commitTo(found.applied) // a state machine is given only committed entries
		d.applied = found.applied
		d.compaction.fresh, d.compaction.last = false, mark{index: min(found.applied, max(c.log.compacted.Index, c.snapshot.Index))}
	}
}

// resumeAt makes the driver of a new disk go on with a state machine and sessions that are at an entry.
func (d *driver) resumeAt(applied Index) {
	d.applied, d.compaction.last = applied, mark{index: applied}
}

// restoreFirst makes a DurableStateMachine begin with the newest snapshot, like any other.
func (d *driver) restoreFirst() { d.compaction.fresh = true }

// progress returns where the applier begins. Commands up to kept change only the sessions. reached
// is the entry that both the state machine and the sessions reflect. There is none while a restore
// is due, because a DurableStateMachine gets its sessions only from that.
func (d *driver) progress() (kept, reached Index) {
	if d.needsRestore() {
		return d.kept, 0
	}
	return d.kept, d.applied
}

// startClock shifts the waits of a driver that was made at time 0, so that they begin now. The time
// in which a node reads its storage must not count, because no leader can reach it meanwhile.
func (d *driver) startClock(now time.Duration) {
	d.core.electionDeadline += now
	d.core.quietUntil += now
	d.backlog.movedAt, d.comparison.since = now, now
}

// renouncedDisk returns the disk that the log names for this node, if the node gave that up as an older
// copy and ended before a leader agreed to the repair. Otherwise it returns 0.
func (c *core) renouncedDisk() uint64 {
	if !c.settings.repairs || !c.removed || c.settings.asksToJoin {
		return 0
	}
	return c.configuration.origins[c.settings.id].disk
}
