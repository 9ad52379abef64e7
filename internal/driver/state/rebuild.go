package state

import (
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// What every node does with a decided restore: it builds the snapshot. restore.go in package core has the whole picture.

// RebuildJob asks for a snapshot of the pieces among some entries. Written reports its end.
type RebuildJob struct {
	Metadata    proto.SnapshotMetadata
	First, Last proto.Index
	Terms       proto.TermStarts
}

// rebuildRetryTimeouts is the pause after a snapshot could not be built, in election timeouts.
const rebuildRetryTimeouts = 2

// Rebuild returns the job once the decision is applied, so that all callers from before it have their answers, or reports that
// it waits for the view. A follower waits for its leader to do so first, because the snapshot brings a later term, which would depose that.
func (o *Owner) Rebuild(t *part.Turn) (job *RebuildJob, awaitsView bool) {
	if !t.Restore().IsDecided() {
		o.rebuildAt = 0
		return nil, false
	}
	decision := t.Configuration()
	waitsForLeader := t.Role() == proto.Follower && t.Leader() != "" && t.Term() < decision.Restore.To.Term
	if waitsForLeader || !isRebuildDue(t) || t.Now < o.rebuildAt {
		return nil, false
	}
	if o.HasView() {
		return nil, true
	}
	after := decision
	after.Restore.From = 0
	to := after.Restore.To
	job = &RebuildJob{
		Metadata: proto.SnapshotMetadata{EntryID: to, Configuration: proto.ConfigurationEntry{Index: to.Index, Data: after.Encode()}},
		First:    decision.Restore.From + 1, Last: decision.Index, Terms: t.Log().Terms(),
	}
	o.view = view{purpose: ForRebuild, kind: proto.ToFile, phase: open, movedAt: t.Now, rebuilt: &job.Metadata}
	return job, false
}

// isRebuildDue reports whether the decision of a restore is applied. A witness that was removed for it may have got that too.
func isRebuildDue(t *part.Turn) bool {
	return !t.IsWitness() && t.Restore().IsDecided() && t.Configuration().Index <= min(t.Finished(), t.Commit())
}

// Rebuilding returns the snapshot that is being built, or nil. It is nil too once a leader's snapshot has been faster.
func (o *Owner) Rebuilding(t *part.Turn) *proto.SnapshotMetadata {
	if m := o.view.rebuilt; m != nil && m.Index > t.Commit() {
		return m
	}
	return nil
}

func (o *Owner) endRebuild(t *part.Turn, e Written) {
	o.rebuildAt = 0
	switch {
	case o.Rebuilding(t) == nil:
	case e.Err == nil:
		o.lastError = ""
	default:
		o.rebuildAt = t.Now + rebuildRetryTimeouts*t.ElectionTimeout()
		if !e.Superseded { // otherwise a leader's snapshot is about to be installed
			o.lastError = proto.ErrorText(e.Err)
			t.Warn("cannot complete restore", "", "%s", o.lastError)
		}
	}
}
