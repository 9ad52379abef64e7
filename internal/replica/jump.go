package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// The first start after a recovery crosses the [proto.Gap]. It applies the whole log, keeps the state as that of the entry at the end of
// the gap, and has that replace the log. Then the node starts as usual, so no driver, peer or caller meets a log from before the gap.

// jumpEntries is how many entries a jump applies before it looks whether the node is stopping.
const jumpEntries = 4096

// jump takes a node to the end of the gap. After an error or a crash the next start repeats it.
func (r *Replica) jump(ctx context.Context, storage store.Storage, c *core.Core, d *driver.Driver, found driver.RecoveredState, to proto.SnapshotMetadata) error {
	var events eventList
	a := newApplier(r.machine, r.sessions, storage, r.settings.Driver.MaxApplyBytes, r.env.Now, &events)
	r.applier = a
	defer func() {
		a.stop()
		r.applier = nil
	}()
	a.ctx, a.lastCommand = ctx, found.LastCommand
	_, a.reached = d.Progress()
	if snapshot := c.Snapshot(); a.reached == 0 && snapshot.Index > 0 {
		replaces := found.LastCommand
		if found.IsPartial {
			replaces = snapshot.Index
		}
		if err := a.restore(snapshot, replaces); err != nil {
			return err
		}
		if failed, hasFailed := events[0].(driver.RestoreFailed); hasFailed {
			return fmt.Errorf("the snapshot of entry %d cannot be opened: %w", snapshot.Index, cmp.Or(failed.Err, proto.ErrCompacted))
		}
	}
	for log := c.Log(); a.reached < log.Last(); events = nil {
		task := driver.ApplyTask{First: a.reached + 1, Last: min(log.Last(), a.reached+jumpEntries), Terms: log.Terms()}
		if err := cmp.Or(a.applyAll(&task), ctx.Err()); err != nil {
			return err
		}
		if a.reached < task.Last {
			return fmt.Errorf("entry %d cannot be read: %w", a.reached+1, proto.ErrCompacted)
		}
	}
	to.Sessions = a.sessions.Encode()
	if err := guard.Call(theMachine, func() error { return a.keepAs(to) }); err != nil {
		return err
	}
	if err := c.Install(0, to); err != nil {
		return err
	}
	return c.SaveAll(storage.Save)
}

// keepAs makes the present state durable as that of an entry. A durable state machine needs only a checkpoint, unless its Sync lags or fails.
func (a *applier) keepAs(m proto.SnapshotMetadata) error {
	var synced driver.StateSynced
	if a.machine.isDurable() {
		if synced = a.persist(m.EntryID, true); synced.Index == m.Index {
			return nil
		}
	}
	view, err := a.captureView()
	if err == nil {
		err = store.SnapshotsOf(a.storage).Write(a.ctx, proto.SnapshotJob{Metadata: m, View: view}).Err
	}
	if err != nil {
		return errors.Join(fmt.Errorf("it needs a snapshot: %w", store.WithDiskFull(err)), synced.Err)
	}
	return nil
}
