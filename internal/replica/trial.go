package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
)

// A leader tries the state of a backup before the cluster commits to it, because a state that the state machine
// refuses would stop every member. Its own state waits in a file meanwhile, so that a DurableStateMachine gets it back
// after a crash too.

// try has the state machine restore the state of a backup, and then its own again.
func (a *applier) try(call *core.RestoreCall) error {
	snapshots := store.SnapshotsOf(a.storage)
	if refusal := a.keepOwnState(snapshots); refusal != nil {
		if err := store.DiscardTrial(snapshots.FS, snapshots.Dir); err != nil { // the next start would take the state back to here
			return fmt.Errorf("the copy of the state cannot be removed: %w", store.DiskError(err))
		}
		a.replica.Post(core.TrialEnded{Call: call, Err: fmt.Errorf("the present state cannot be kept for the trial: %w", refusal)})
		return nil
	}
	a.midChange = true
	applied, refusal := a.machine.tryState(a.ctx, call)
	wasKept, err := a.machine.undoTrial(a.ctx, snapshots.FS, snapshots.Dir)
	switch {
	case err != nil && a.stopped.Load():
		return nil
	case err != nil:
		return err
	case !wasKept:
		return trialError(snapshots.Dir, errors.New("the file is gone"))
	}
	a.midChange = false
	a.replica.Post(core.TrialEnded{Call: call, Applied: applied, Err: refusal})
	return nil
}

func (a *applier) keepOwnState(snapshots *store.Snapshots) (err error) {
	defer recoverMachinePanic(&err)
	view, err := a.captureView()
	if err != nil {
		return err
	}
	return snapshots.BeginTrial(a.ctx, view)
}

// tryState has the state machine restore the state of a backup. It returns the index that a DurableStateMachine finds there.
func (m MachineFuncs) tryState(ctx context.Context, call *core.RestoreCall) (applied proto.Index, err error) {
	defer recoverMachinePanic(&err)
	state, err := call.Source.Open()
	if err == nil {
		err = m.restoreWhole(ctx, state, call.Size)
	}
	if err == nil && m.isDurable() {
		applied, err = m.AppliedIndex()
	}
	if err != nil {
		return 0, fmt.Errorf("the state machine refuses its state: %w", err)
	}
	return applied, nil
}

// undoTrial gives the state machine its own state back, if that was kept in a directory of snapshots.
func (m MachineFuncs) undoTrial(ctx context.Context, fs vfs.FS, dir string) (wasKept bool, err error) {
	err = store.UndoTrial(fs, dir, func(state io.Reader, size int64) (err error) {
		defer recoverMachinePanic(&err)
		wasKept = true
		if err = m.restoreWhole(ctx, state, size); err == nil && m.isDurable() {
			_, err = m.Sync()
		}
		return err
	})
	if err != nil {
		return false, trialError(dir, err)
	}
	return wasKept, nil
}

// trialError never looks like damage, because a repair would keep the state that is being tried.
func trialError(dir string, cause error) error {
	return fmt.Errorf("the state machine has tried a backup, and cannot get its own state back from %s: %s. "+
		"If that persists, replace this member by a new one with an empty directory and state", dir, proto.ErrorText(cause))
}

// endInterruptedTrial deals with a trial that an earlier process has left. Only a DurableStateMachine still has its effect.
func (m MachineFuncs) endInterruptedTrial(ctx context.Context, fs vfs.FS, dir string) error {
	if !m.isDurable() {
		return store.DiscardTrial(fs, dir)
	}
	_, err := m.undoTrial(ctx, fs, dir)
	return err
}

// restoreWhole restores a state. The state machine may have taken a failed read for the end.
func (m MachineFuncs) restoreWhole(ctx context.Context, state io.Reader, size int64) error {
	r := &watchedReader{Reader: state}
	err := m.Restore(ctx, r, size)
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

func recoverMachinePanic(err *error) {
	if p := recover(); p != nil {
		*err = fmt.Errorf("the state machine panicked: %v\n%s", p, debug.Stack())
	}
}
