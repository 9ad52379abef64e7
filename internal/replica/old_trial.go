package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// Versions up to 0.4.0 try a backup on the leader's own state machine, whose state waits in a file meanwhile. If such a
// process ends then, a DurableStateMachine may hold the backup, or a part of either state. That file may be the only copy
// of its own state, so it stays until a Sync has covered its return. Each start until then restores it again.

// undoTrial gives the state machine its own state back, if a directory of snapshots has such a file. Any other than a
// DurableStateMachine gets that from the log.
func (r *Replica) undoTrial(ctx context.Context, fs vfs.FS, dir string) error {
	if r.hasUndoneTrial { // before a repair
		return nil
	}
	file, err := snapshot.OpenBeforeTrial(fs, dir)
	if file == nil {
		return err
	}
	remove := func() error { return snapshot.RemoveBeforeTrial(fs, dir) }
	var undone *undoneTrial
	if r.machine.isDurable() {
		undone, err = r.machine.restoreOwnState(ctx, file)
	}
	_ = file.Close() // it was only read
	switch {
	case err != nil:
		if store.IsDamage(store.DiskError(err)) { // a repair would keep the state of the backup
			err = errors.New(err.Error())
		}
		return fmt.Errorf("the state machine has tried a backup, and cannot get its own state back: %w. "+
			"If that persists, replace this member: "+proto.DiscardData+" and its state, then "+proto.AddAgain, err)
	case undone == nil:
		return remove()
	}
	undone.remove = remove
	r.machine.Sync, r.hasUndoneTrial = undone.Sync, true
	_, err = guard.Get(theMachine, undone.Sync)
	return err
}

// undoneTrial is a DurableStateMachine that has its own state again, though perhaps not on its disk.
type undoneTrial struct {
	own           proto.Index // of the state in the file
	found, synced proto.Index // what AppliedIndex and Sync have said about the state that this has replaced

	sync   func() (proto.Index, error)
	remove func() error // the file; nil once it is gone
}

func (m MachineFuncs) restoreOwnState(ctx context.Context, file vfs.File) (*undoneTrial, error) {
	state, size, err := store.CheckedStateIn(file)
	if err != nil {
		return nil, err
	}
	u := &undoneTrial{sync: m.Sync}
	return u, guard.Call(theMachine, func() (err error) {
		if u.found, err = m.AppliedIndex(); err != nil { // first, because a state machine may open its files here
			return err
		}
		if u.synced, err = m.Sync(); err != nil {
			return err
		}
		if err := m.Restore(ctx, state, size); err != nil {
			return err
		}
		u.own, err = m.AppliedIndex()
		return err
	})
}

// Sync removes the file once the state machine reports an index that the replaced state did not have. A Sync may lag, so
// any other may be about that state. What the file holds is durable in any case.
func (u *undoneTrial) Sync() (proto.Index, error) {
	index, err := u.sync()
	if err != nil || u.remove == nil {
		return index, err
	}
	mayBeFromBefore := index == u.own && u.synced != u.found // the disk may not have seen the trial yet
	if index < u.own || index == u.found || index == u.synced || mayBeFromBefore {
		return u.own, nil
	}
	if err := u.remove(); err != nil {
		return 0, fmt.Errorf("the copy of the state from before a trial cannot be removed: %w", err)
	}
	u.remove = nil
	return index, nil
}
