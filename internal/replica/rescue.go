package replica

import (
	"context"
	"errors"

	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// A replica that leaves damaged files behind first saves the state of its state machine, which may be the last good
// copy. While it serves, its driver decides about that.

// mustSaveState reports whether a replica that ceases to serve for a cause has a state that its files may lack.
func (r *Replica) mustSaveState(cause error) bool {
	switch d := r.driver; {
	case !d.HasState():
		return false
	case errors.Is(cause, proto.ErrOlderCopy), d.MayGiveUpDisk():
		return false
	case cause != nil && errors.Is(cause, d.View().Damage): // a leader has checked its own copy, and has agreed to the repair
		return false
	default:
		return d.IsDamaged() || store.IsDamage(cause)
	}
}

// saveState takes a snapshot once all work on the disk has ended. It also drops the log that the snapshot covers, so
// that the next start needs no damaged entry.
func (r *Replica) saveState() error {
	task := r.driver.LastCapture(r.applier.reached)
	if task == nil {
		return nil
	}
	var events eventList
	r.applier.replica = &events
	if err := r.applier.capture(task); err != nil {
		return err
	}
	captured := events[0].(state.Captured)
	if captured.Err != nil {
		return captured.Err
	}
	if written := r.snapshots.Write(context.Background(), captured.Job); written.Err != nil && !written.Superseded {
		return written.Err
	}
	if batch, ok := r.driver.LastCompaction(captured.Job.Metadata); ok {
		_ = r.storage.Save(batch) // a log that cannot be written any more is refused at the next start
	}
	return nil
}
