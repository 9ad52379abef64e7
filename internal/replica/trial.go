package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// A leader tries the state of a backup before the cluster commits to it, because a state that the state machine
// refuses would stop every member. Its own state waits in a file meanwhile, so that a DurableStateMachine gets it back
// after a crash too. Any other state machine gets it back from the log after a crash, so memory will do if the disk is full.
// A state machine that can check a state without restoring it needs no copy.

// try has the state machine restore the state of a backup, and then its own again.
func (a *applier) try(call *driver.RestoreCall) error {
	if a.machine.CheckBackup != nil {
		applied, refusal := a.machine.checkState(call)
		a.replica.Post(driver.TrialEnded{Call: call, Applied: applied, Err: refusal})
		return nil
	}
	undo, err := a.keepOwnState()
	if errors.Is(err, snapshot.ErrTrialRemains) { // the next start takes the state back to here, so it must not change
		return err
	}
	if err != nil {
		a.replica.Post(driver.TrialEnded{Call: call, Err: fmt.Errorf("the present state cannot be kept for the trial: %w", err)})
		return nil
	}
	a.midChange = true
	applied, refusal := a.machine.tryState(call.Source.Context(), call) // a stop ends the call too
	if err := undo(); err != nil {
		if a.stopped.Load() {
			return nil
		}
		return err
	}
	a.midChange = false
	a.replica.Post(driver.TrialEnded{Call: call, Applied: applied, Err: refusal})
	return nil
}

// keepOwnState copies the state, and returns the function that gives it back to the state machine.
func (a *applier) keepOwnState() (undo func() error, err error) {
	view, err := guard.Get(theMachine, a.captureView)
	if err != nil {
		return nil, err
	}
	trial, err := store.SnapshotsOf(a.storage).BeginTrial(a.ctx, view)
	if !errors.Is(err, proto.ErrDiskFull) || errors.Is(err, snapshot.ErrTrialRemains) {
		return func() error { return a.machine.undoTrial(a.ctx, trial) }, err
	}
	if !a.machine.isDurable() {
		undo, failed := a.keepInMemory()
		if failed == nil {
			return undo, nil
		}
		err = fmt.Errorf("%w, and %w", err, failed)
	}
	return nil, fmt.Errorf("%w. A state machine that implements BackupChecker needs no copy", err)
}

func (a *applier) keepInMemory() (undo func() error, err error) {
	view, err := guard.Get(theMachine, a.captureView)
	if err != nil {
		return nil, err
	}
	state, size, err := store.KeepInMemory(a.ctx, view)
	return func() error {
		if err := a.machine.restoreWhole(a.ctx, state, size); err != nil {
			return fmt.Errorf("the state machine has tried a backup, and cannot get its own state back: %w. Start the node again", err)
		}
		return nil
	}, err
}

// checkState is tryState for a state machine that keeps its own state meanwhile.
func (m MachineFuncs) checkState(call *driver.RestoreCall) (applied proto.Index, err error) {
	ctx := call.Source.Context()
	state, err := call.Source.Open()
	if err == nil {
		r := &watchedReader{Reader: contextReader{ctx, state}}
		applied, err = guard.Get(theMachine, func() (proto.Index, error) { return m.CheckBackup(ctx, r) })
		_, _ = io.Copy(io.Discard, r) // the file may be damaged where the state machine has not looked
		err = cmp.Or(r.err, guard.Error(err))
	}
	if err != nil {
		return 0, fmt.Errorf("the state machine refuses the backup's state: %w", err)
	}
	return applied, nil
}

// tryState has the state machine restore the state of a backup. It returns the index that a DurableStateMachine finds there.
func (m MachineFuncs) tryState(ctx context.Context, call *driver.RestoreCall) (applied proto.Index, err error) {
	state, err := call.Source.Open()
	if err == nil {
		err = m.restoreWhole(ctx, contextReader{ctx, state}, call.Size)
	}
	if err == nil && m.isDurable() {
		applied, err = guard.Get(theMachine, m.AppliedIndex)
	}
	if err != nil {
		return 0, fmt.Errorf("the state machine refuses the backup's state: %w", err)
	}
	return applied, nil
}

// undoTrial gives the state machine its own state back, and ends the trial. Damage to the file does not look like damage
// to the storage, because a repair would keep the state that is being tried.
func (m MachineFuncs) undoTrial(ctx context.Context, trial *snapshot.Trial) error {
	err := m.restoreKept(ctx, trial)
	if err == nil {
		return trial.End()
	}
	_ = trial.Close() // it was only read
	if store.IsDamage(store.DiskError(err)) {
		err = errors.New(err.Error())
	}
	return fmt.Errorf("the state machine has tried a backup, and cannot get its own state back: %w. "+
		"If that persists, replace this member: "+proto.DiscardData+" and its state, and add it again", err)
}

func (m MachineFuncs) restoreKept(ctx context.Context, trial *snapshot.Trial) error {
	state, size, err := store.StateBefore(trial)
	if err == nil {
		err = m.restoreWhole(ctx, state, size)
	}
	if err == nil && m.isDurable() {
		_, err = guard.Get(theMachine, m.Sync)
	}
	return err
}

// endInterruptedTrial ends a trial that an earlier process has left in a directory of snapshots, if there is one. Only a
// DurableStateMachine still has its effect.
func (m MachineFuncs) endInterruptedTrial(ctx context.Context, fs vfs.FS, dir string) error {
	switch trial, err := snapshot.FindTrial(fs, dir); {
	case trial == nil:
		return err
	case m.isDurable():
		return m.undoTrial(ctx, trial)
	default:
		return trial.End()
	}
}

// restoreWhole restores a state. The state machine may have taken a failed read for the end.
func (m MachineFuncs) restoreWhole(ctx context.Context, state io.Reader, size int64) error {
	r := &watchedReader{Reader: state}
	err := guard.Call(theMachine, func() error { return m.Restore(ctx, r, size) })
	return cmp.Or(r.err, err)
}

// watchedReader keeps the first error of a read.
type watchedReader struct {
	io.Reader
	err error
}

func (r *watchedReader) Read(p []byte) (int, error) {
	n, err := r.Reader.Read(p)
	if err != io.EOF {
		r.err = cmp.Or(r.err, err)
	}
	return n, err
}
