package replica

import (
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
)

// A new replica on a host may have to wait for its admission while the state machine still holds the state of an
// earlier one. The driver decides when that may go, by the first task that needs the state.

// Kept returns the last command in the state that a new replica finds, or 0 if that state is empty. Only a
// DurableStateMachine keeps one.
func (m MachineFuncs) Kept() (proto.Index, error) {
	if !m.isDurable() {
		return 0, nil
	}
	kept, err := guard.Get(theMachine, m.AppliedIndex)
	if kept == proto.PartialState { // it shows that the group has existed, and is no copy of any command
		kept = core.BootstrapIndex
	}
	return kept, err
}

// IsOfWitness reports whether there is no state machine.
func (m MachineFuncs) IsOfWitness() bool { return m.Restore == nil }

var errOldState = errors.New("the replica has not been admitted, and has no state yet")

// Concealed returns a state machine with the same extensions that shows no state. Before the replica first needs the state, it
// replaces the machine by the empty one that discard returns. The application reads a durable state directly, so reads wait
// until then. kept is the result of [MachineFuncs.Kept].
func (m MachineFuncs) Concealed(kept proto.Index, discard func() (MachineFuncs, error)) MachineFuncs {
	m.discard = discard
	m.Capture = func() (proto.SnapshotView, error) { return nil, errOldState }
	if m.Checksum != nil {
		m.Checksum = func() (uint64, error) { return 0, errOldState }
	}
	if m.isDurable() {
		m.AppliedIndex = func() (proto.Index, error) { return 0, nil }
		m.Sync, m.holdsOldState, m.oldState = m.AppliedIndex, true, kept
	}
	return m
}

// AwaitsState is [driver.Driver.AwaitsState]. Reads wait meanwhile, but there is nothing to catch up with.
func (r *Replica) AwaitsState() bool { return r.driver.AwaitsState() }

// needsState reports whether a task changes the state, or lets callers read it as that of the group. A replica gets
// such a task only as a member of a group that has elected a leader. An initial member writes entry 1 by itself.
func needsState(task *driver.ApplyTask) bool {
	return task.Last > core.BootstrapIndex || task.Restore != proto.EntryID{}
}

// discardOldState gives the replica an empty state machine, if it has a concealed one. The error has its cause only as text,
// because a repair would not help.
func (r *Replica) discardOldState() error {
	if r.machine.discard == nil {
		return nil
	}
	m, err := r.machine.discard()
	if err == nil {
		err = r.ReplaceMachine(m)
	}
	if err != nil {
		return r.discardError(err.Error())
	}
	return nil
}

func (r *Replica) discardError(cause string) error {
	return fmt.Errorf("raft: host %s cannot discard the old state of group %d: %s", r.ID(), r.settings.Core.Group, cause)
}

// prepareState discards an old state if a task needs the state. If that fails, it stops the replica and reports false.
func (r *Replica) prepareState(task *driver.ApplyTask) bool {
	if r.machine.discard == nil || !needsState(task) {
		return true
	}
	err := r.discardError("HostConfig.Open ended the goroutine that it was called from")
	defer func() {
		if err != nil {
			r.Abort(err)
		}
	}()
	err = r.discardOldState()
	return err == nil
}

// ReplaceMachine replaces the state machine by one with the same extensions, before anything has needed the state.
func (r *Replica) ReplaceMachine(m MachineFuncs) error {
	if m.isDurable() != r.machine.isDurable() || m.ChecksumSource() != r.machine.ChecksumSource() {
		return errors.New("its state machines differ in their extensions")
	}
	m.Errors = r.machine.Errors // they are among the settings
	r.machine = m.guarded().behind(&r.Gate)
	if r.applier != nil {
		r.applier.machine = r.machine
	}
	return nil
}
