package driver

import (
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// What a driver is given between its creation and its first step.

// RecoveredState is what a node that starts has found beside its log.
type RecoveredState struct {
	SnapshotBytes uint64      // of the snapshot that the core was given
	Partial       proto.Index // the last entry of an incomplete snapshot; 0 if there is none
	Damaged       []DamagedSnapshot

	// The last entry that a DurableStateMachine has applied. If the log of a new incarnation does not reach
	// it, it is in Kept instead, see [Driver].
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

// Resume makes a new driver continue with what its node has found.
func (d *Driver) Resume(found RecoveredState) {
	c := d.core
	c.Resume(found.Partial, found.Applied)
	d.compaction.size, d.kept = found.SnapshotBytes, found.Kept
	for _, snapshot := range found.Damaged {
		c.Info("pass over snapshot", "", "the snapshot of entry %d is damaged: %v", snapshot.Index, snapshot.Err)
		d.compaction.wanted = d.core.Settings().DurableMachine // otherwise nothing on disk would hold its sessions
	}
	if found.CheckpointDamage != nil {
		c.Info("pass over checkpoint", "", "it is damaged: %v", found.CheckpointDamage)
		d.compaction.wanted = true // that replaces it too
	}
	if old := c.Settings().OldState; old > 0 && c.IsNew() && d.isInPeers(c.ID()) {
		c.Warn("wait to be added", "", "it does not bootstrap, because %s", proto.StateWithoutLog(old))
	}
	if c.IsWitness() {
		d.applied = c.Commit()
	}
	if d.core.Settings().DurableMachine {
		d.applied, d.compaction.isPartial = found.Applied, found.IsPartial
		d.compaction.beganOld, d.retention.countedFrom = found.IsOld, found.Applied
		d.pin.received = found.SnapshotBytes // the first step drops that unless a restore is due
		d.noteDurable(StateSynced{Index: found.Checkpoint.Index, SessionBytes: uint64(len(found.Checkpoint.Sessions))})
		d.compaction.fresh, d.compaction.last = false, appliedMark{index: min(found.Applied, max(c.Log().Compacted().Index, c.Snapshot().Index))}
	}
}

// ResumeAt makes the driver of a new incarnation continue with a state machine and sessions that are at an entry.
func (d *Driver) ResumeAt(applied proto.Index) {
	d.applied, d.compaction.last = applied, appliedMark{index: applied}
}

// HasPartialState reports whether the state machine can continue only from a snapshot.
func (d *Driver) HasPartialState() bool { return d.compaction.isPartial }

// RestoreFirst makes a DurableStateMachine begin with the newest snapshot, like any other.
func (d *Driver) RestoreFirst() { d.compaction.fresh = true }

// Progress returns where the applier begins. Commands up to kept change only the sessions. reached
// is the entry that both the state machine and the sessions reflect. There is none while a restore
// is due, because a DurableStateMachine gets its sessions only from that.
func (d *Driver) Progress() (kept, reached proto.Index) {
	if d.needsRestore() {
		return d.kept, 0
	}
	return d.kept, d.applied
}

// StartClock shifts the waits of a driver that was made at time 0, so that they begin now. The time
// in which a node reads its storage must not count, because no leader can reach it meanwhile.
func (d *Driver) StartClock(now time.Duration) {
	d.core.StartClock(now)
	d.space.Start()
	d.backlog.Start(now)
	d.comparison.since = now
}
