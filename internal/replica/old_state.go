package replica

import (
	"errors"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
)

// A new replica on a host may have to wait for its admission while the state machine still holds the state of an
// earlier one. Package host has that discarded before the first task that needs the state.

// Kept returns the last command in the state that a new replica finds, or 0 if that state is empty. Only a
// DurableStateMachine keeps one.
func (m MachineFuncs) Kept() (proto.Index, error) {
	if !m.isDurable() {
		return 0, nil
	}
	return guard.Get(theMachine, m.AppliedIndex)
}

// IsOfWitness reports whether there is no state machine.
func (m MachineFuncs) IsOfWitness() bool { return m.Restore == nil }

var errOldState = errors.New("the replica has not been admitted, and has no state yet")

// Concealed returns a state machine with the same extensions that shows no state. It must get no task for which
// [NeedsState] holds. The application reads a durable state directly, so reads wait for such a task. kept is
// the result of [MachineFuncs.Kept].
func (m MachineFuncs) Concealed(kept proto.Index) MachineFuncs {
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

// NeedsState reports whether a task changes the state, or lets callers read it as that of the group. A replica gets
// such a task only as a member of a group that has elected a leader. An initial member writes entry 1 by itself.
func NeedsState(task *driver.ApplyTask) bool {
	return task.Last > core.BootstrapIndex || task.Restore != proto.EntryID{}
}

// ReplaceMachine replaces the state machine by one with the same extensions. It may be called before Start, or in
// place of [Replica.Apply] while no task has needed the state.
func (r *Replica) ReplaceMachine(m MachineFuncs) error {
	if m.isDurable() != r.machine.isDurable() || m.ChecksumSource() != r.machine.ChecksumSource() {
		return errors.New("its state machines differ in their extensions")
	}
	m.Errors = r.machine.Errors // they are among the settings
	r.machine = m.guarded()
	if r.applier != nil {
		r.applier.machine = r.machine
	}
	return nil
}
