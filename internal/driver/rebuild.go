package driver

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// What every node does with a decided restore: it builds the snapshot. restore.go in package core has the whole picture.

// rebuild is a driver's work on the snapshot of a decided restore.
type rebuild struct {
	metadata *proto.SnapshotMetadata // of the snapshot that is being written; nil: none
	retryAt  time.Duration           // no attempt before; 0 unless the last one has failed
}

// RebuildJob asks for a snapshot of the pieces among some entries. SnapshotWritten reports its end.
type RebuildJob struct {
	Metadata    proto.SnapshotMetadata
	First, Last proto.Index
	Terms       proto.TermStarts
}

// rebuildRetryTimeouts is the pause after a snapshot could not be built, in election timeouts.
const rebuildRetryTimeouts = 2

// advanceRebuild builds the snapshot once the decision is applied, so that all callers from before it have their answers.
// A follower waits for its leader to do so first, because the snapshot brings a later term, which would depose that.
func (d *Driver) advanceRebuild(now time.Duration) {
	c, decision := d.core, d.core.Configuration()
	if !decision.Restore.IsDecided() {
		d.rebuild.retryAt = 0
		return
	}
	waitsForLeader := c.Role() == proto.Follower && c.Leader() != "" && c.Term() < decision.Restore.To.Term
	if waitsForLeader || !d.isRebuildDue() || now < d.rebuild.retryAt {
		return
	}
	if d.hasView() {
		d.claimView()
		return
	}
	after := decision
	after.Restore.From = 0
	to := after.Restore.To
	job := &RebuildJob{
		Metadata: proto.SnapshotMetadata{EntryID: to, Configuration: proto.ConfigurationEntry{Index: to.Index, Data: after.Encode()}},
		First:    decision.Restore.From + 1, Last: decision.Index, Terms: c.Log().Terms(),
	}
	d.rebuild.metadata, d.compaction.writing, d.work.Rebuild = &job.Metadata, true, job
}

// isRebuildDue reports whether the decision of a restore is applied. A witness that was removed for it may have got that too.
func (d *Driver) isRebuildDue() bool {
	c := d.core
	return !c.IsWitness() && c.Configuration().Restore.IsDecided() && c.Configuration().Index <= min(d.applied, c.Commit(), c.Log().Durable())
}

// hasView reports whether the state is being captured or streamed, or a snapshot is being written.
func (d *Driver) hasView() bool {
	return d.compaction.writing || d.compaction.capturing || d.comparison.viewing || d.stream.phase != streamClosed
}

// claimView gives up the snapshot or the checksum that is being written, because a restore needs its place and makes it
// obsolete. A backup or a rescue may be the last copy of the present state, so it goes on. So does a snapshot after a
// failed rebuild, which may need the space that this frees.
func (d *Driver) claimView() {
	isNeeded := d.compaction.copying != nil || d.rescue.isWriting || d.rebuild != rebuild{}
	d.work.CancelsView = d.compaction.writing && !isNeeded
}

// handleRebuilt puts the snapshot in place of the log.
func (d *Driver) handleRebuilt(now time.Duration, e SnapshotWritten) {
	c, metadata := d.core, *d.rebuild.metadata
	d.rebuild = rebuild{}
	d.space.FilesChanged()
	switch {
	case metadata.Index <= c.Commit(): // a leader's snapshot was faster
	case e.Err != nil:
		d.rebuild.retryAt = now + rebuildRetryTimeouts*c.ElectionTimeout()
		if !e.Superseded { // otherwise a leader's snapshot is about to be installed
			d.compaction.lastError = proto.ErrorText(e.Err)
			c.Warn("cannot complete restore", "", "%s", d.compaction.lastError)
		}
	default:
		d.compaction.lastError = ""
		d.step(now, core.Rebuilt{SnapshotMetadata: metadata})
		if c.ResumesLeading() {
			d.holdsCalls = true
			d.reads.holdForNextTerm()
		}
	}
}

// snapshotLimit returns the entry that a snapshot of the present state is to cover. That precedes the pieces of a
// restore, which the log must keep. They have not changed the state. The entry is always applied. For a state
// that lags, the core may have forgotten the configuration, and return a later one.
func (d *Driver) snapshotLimit() (index proto.Index, isAmidRestore bool) {
	if r := d.core.ConfigurationAt(d.applied).Restore; r.IsUnderWay() && r.From <= d.applied {
		return r.From, true
	}
	return d.applied, false
}
