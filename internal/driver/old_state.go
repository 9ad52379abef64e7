package driver

import (
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A host discards the state of an earlier replica before the first task that needs the state machine. That state may be the
// last copy of its commands, and being admitted does not prove that it is not: the group may have begun anew elsewhere. So the
// task waits until the group has committed as far as the old state reaches.
//
// An index alone is no proof either, because a new group soon passes any. So the replica names its incarnation only to a cluster that
// counts on an earlier one, or to which a deletion has given the state up. No other gets a slot for this host, which would be that
// proof for the next replica. A recovery makes another cluster.
//
// The entry that admits this incarnation is written after the old state was. If it is committed with an index that the old state
// covers, the group has another history, and never gets these commands. A group that was recovered or restored lacks what lies
// in its gap. An operator who has deleted the replica has chosen that group's state over it.

func (d *Driver) holdsOldState() bool {
	return d.compaction.beganOld && d.applied <= core.BootstrapIndex
}

// AwaitsState reports whether the state machine holds the state of an earlier replica, and only a leader can end that.
func (d *Driver) AwaitsState() bool {
	c := d.core
	return d.holdsOldState() && (c.Commit() <= core.BootstrapIndex || d.needsProof() && c.Commit() < c.Settings().OldState)
}

// needsProof reports whether the state machine holds commands of an earlier replica that the group must be shown to have.
func (d *Driver) needsProof() bool {
	c := d.core
	return d.holdsOldState() && c.Settings().OldState > 0 && c.Commit() > core.BootstrapIndex && !d.isOldStateSuperseded()
}

func (d *Driver) isOldStateSuperseded() bool {
	return d.core.Settings().GivenUp == proto.AnyState && proto.HistoryOf(d.core.Term()) > 0
}

// checkMayBeAdded refuses the question for this incarnation, unless the cluster that asks may replace the old state.
func (d *Driver) checkMayBeAdded(question *proto.VoteRequest) error {
	s := d.core.Settings()
	named, _ := proto.FindIncarnation(proto.ListedMembers(question), s.ID)
	asker := clusterOf(question.Header)
	countsOnEarlier := question.Added > 0 || proto.IncarnationsDiffer(named, s.Incarnation) || d.core.Heir() == asker
	isOwn := d.core.Configuration().Index > 0 // it has joined a cluster, and refuses all others
	if countsOnEarlier || isOwn || s.GivenUp.Covers(s.OldState, asker) {
		return nil
	}
	return fmt.Errorf("%w: %s", proto.ErrCannotFollow, proto.ErrorText(d.core.UnprovenStateError()))
}

// CheckOldState returns an error if the old state has commands that a recovery or a restore has left behind.
func (d *Driver) CheckOldState() error {
	c, old := d.core, d.core.Settings().OldState
	if gap := c.Configuration().Gap; gap.Skips(old) && !d.isOldStateSuperseded() {
		return fmt.Errorf("%w: group %d was recovered or restored from a state of entry %d, and host %s keeps a newer state: %s",
			proto.ErrOtherDisk, c.Settings().Group, gap.After.Index, c.ID(), proto.StateWithoutLog(old))
	}
	return nil
}

// restoresByItself reports whether the state machine is to restore a snapshot, and needs nothing of the leader for that. One that waits
// for a proof needs further entries, or a later snapshot.
func (d *Driver) restoresByItself() bool {
	return d.lacksState() && d.core.Snapshot().Index > 0 && (d.applying || !d.needsProof())
}

// keepsOldState reports whether the applier must get no task. It stops a node whose group lacks the old state.
func (d *Driver) keepsOldState(now time.Duration) bool {
	c, old := d.core, d.core.Settings().OldState
	if !d.needsProof() {
		return false
	}
	committed, err := c.ConfigurationAt(c.Commit()), d.CheckOldState()
	if err == nil && c.Counts(committed) && committed.Index <= old {
		err = c.UnprovenStateError()
	}
	if err != nil {
		_ = c.Fail(err)
	}
	return err != nil || d.backlog.Reachable(d.position(now)) < old
}
