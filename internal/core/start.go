package core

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

	// The last entry that a DurableStateMachine has applied. If the log of a new disk does not reach
	// it, it is in Kept instead, see [Driver].
	Applied, Kept proto.Index

	// A DurableStateMachine has not finished a restore, so its state is of no use. Applied is 0 then.
	IsPartial bool
}

// DamagedSnapshot is a snapshot that failed its check at the start.
type DamagedSnapshot struct {
	Index proto.Index
	Err   error
}

// Resume makes a new driver continue with what its node has found.
func (d *Driver) Resume(found RecoveredState) {
	c := d.core
	c.keepFirstName()
	c.recordName()
	c.partial, d.compaction.size, d.kept = found.Partial, found.SnapshotBytes, found.Kept
	for _, snapshot := range found.Damaged {
		c.info("pass over snapshot", "", "that of entry %d is damaged: %v", snapshot.Index, snapshot.Err)
		d.compaction.wanted = d.core.settings.DurableMachine // otherwise nothing on disk would hold its sessions
	}
	if d.core.settings.DurableMachine {
		c.commitTo(found.Applied) // a state machine is given only committed entries
		d.applied, d.compaction.isPartial = found.Applied, found.IsPartial
		d.compaction.fresh, d.compaction.last = false, appliedMark{index: min(found.Applied, max(c.log.Compacted().Index, c.snapshot.Index))}
	}
}

// keepFirstName records the cluster name that a disk is about to give up, if that is the first. The fingerprint is a
// hash of the name at the founding, so Node.Found needs it to recognize its list.
func (c *Core) keepFirstName() {
	if l := &c.learned; l.FirstName == "" && l.LastUse.Cluster != c.settings.Cluster && !c.isNew() {
		l.FirstName = l.LastUse.Cluster // recordName has it saved
	}
}

// ResumeAt makes the driver of a new disk continue with a state machine and sessions that are at an entry.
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
	d.core.electionDeadline += now
	d.core.quietUntil += now
	d.core.startedAt += now
	if d.budget.disk.Share.Step > 0 { // a host starts thousands of replicas, which have just measured the same volume
		d.budget.dueAt = Never // the first step brings it forward to the usual interval
	}
	d.backlog.movedAt, d.comparison.since = now, now
}

// AbandonedDisk returns the disk that the log names for this node, if the node gave that up as an older
// copy and ended before a leader agreed to the repair. Otherwise it returns 0.
func (c *Core) AbandonedDisk() uint64 {
	named := c.configuration.Origins[c.settings.ID].Disk
	if !c.settings.Repairs || !c.removed || c.settings.AsksToJoin || !proto.DisksDiffer(named, c.settings.Incarnation) {
		return 0
	}
	return named
}

// HasBeenMember reports whether the disk with this state counts in a committed configuration, or has left the cluster.
func HasBeenMember(state proto.StorageState) bool {
	h := state.HardState
	c, err := New(Settings{ID: h.ID, Incarnation: h.Incarnation, Join: true, ElectionTimeout: 1}, state, 0, 0)
	return err == nil && c.configuration.Index > 0 && (c.removed || c.ConfigurationAt(c.commitIndex).Disk(h.ID) == h.Incarnation)
}
