package state

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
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

func (o *Owner) holdsOld(t *part.Turn) bool {
	return o.restore.beganOld && t.Applied <= core.BootstrapIndex
}

// AwaitsLeader reports whether the state machine holds the state of an earlier replica, and only a leader can end that.
func (o *Owner) AwaitsLeader(t *part.Turn) bool {
	return o.holdsOld(t) && (t.Commit() <= core.BootstrapIndex || o.needsProof(t) && t.Commit() < t.Settings().OldState)
}

// needsProof reports whether the state machine holds commands of an earlier replica that the group must be shown to have.
func (o *Owner) needsProof(t *part.Turn) bool {
	return o.holdsOld(t) && t.Settings().OldState > 0 && t.Commit() > core.BootstrapIndex && !isOldSuperseded(t)
}

func isOldSuperseded(t *part.Turn) bool {
	return t.Settings().GivenUp == proto.AnyState && proto.HistoryOf(t.Term()) > 0
}

// CheckOld returns an error if the old state has commands that a recovery or a restore has left behind.
func CheckOld(t *part.Turn) error {
	old := t.Settings().OldState
	if gap := t.Configuration().Gap; gap.Skips(old) && !isOldSuperseded(t) {
		return fmt.Errorf("%w: group %d was recovered or restored from a state of entry %d, and host %s keeps a newer state: %s",
			proto.ErrOtherDisk, t.Settings().Group, gap.After.Index, t.ID(), proto.StateWithoutLog(old))
	}
	return nil
}

// keepsOld reports whether the applier must get no task. It stops a node whose group lacks the old state.
func (o *Owner) keepsOld(t *part.Turn, reachable proto.Index) bool {
	if !o.needsProof(t) {
		return false
	}
	old, committed, err := t.Settings().OldState, t.ConfigurationAt(t.Commit()), CheckOld(t)
	if err == nil && t.Counts(committed) && committed.Index <= old {
		err = t.UnprovenStateError()
	}
	if err != nil {
		t.Fail(err)
	}
	return err != nil || reachable < old
}
