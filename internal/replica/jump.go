package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// The first start after a recovery crosses the [proto.Gap]. It applies the whole log, keeps the state as that of the entry at the end of
// the gap, and has that replace the log. Then the node starts as usual, so no driver, peer or caller meets a log from before the gap.

// jumpEntries is how many entries a jump applies before it looks whether the node is stopping.
const jumpEntries = 4096

// jump takes a node to the end of the gap. After an error or a crash the next start repeats it.
func (r *Replica) jump(ctx context.Context, storage store.Storage, c *core.Core, d *driver.Driver, found state.Recovered, to proto.SnapshotMetadata) error {
	if err := c.SaveAll(storage.Save); err != nil {
		return err
	}
	if err := withRoom(ctx, storage, c, func() error { return r.setRetainedAside(ctx, storage, c) }); err != nil {
		return err
	}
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
		if failed, hasFailed := events[0].(state.RestoreFailed); hasFailed {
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
	to.Sessions, a.idleAfter, a.recent = a.sessions.Encode(), proto.EntryID{}, recentRepeats{} // no reader crosses the gap
	keep := func() error { return guard.Call(theMachine, func() error { return a.keepAs(to) }) }
	if err := withRoom(ctx, storage, c, keep); err != nil {
		return err
	}
	if err := c.Install(0, to); err != nil {
		return err
	}
	return c.SaveAll(storage.Save)
}

// openSnapshots also takes over a snapshot of this log that was missing at a recovery, and has been brought back since.
func openSnapshots(c *core.Core, snapshots *store.Snapshots) error {
	own, former := c.Settings().Fingerprint, c.Learned().RecoveredFrom
	if err := snapshots.Open(own); err != nil || former == [16]byte{} {
		return err
	}
	for _, file := range snapshots.Files.List() {
		id := proto.EntryID{Index: proto.Index(file.Index), Term: proto.Term(file.Term)}
		if !file.Foreign {
			break
		}
		if !c.Log().Matches(id.Index, id.Term) { // it may be of a restore, which the log repeats
			continue
		}
		if err := snapshots.Open(former); err != nil {
			return err
		}
		copyErr := snapshots.CopyFor(own, id)
		if err := snapshots.Open(own); err != nil || !errors.Is(copyErr, proto.ErrCorrupt) {
			return errors.Join(copyErr, err)
		}
	}
	return nil
}

// setRetainedAside copies the entries that the log keeps for a reader into a file. No other member is left to have them.
func (r *Replica) setRetainedAside(ctx context.Context, storage store.Storage, c *core.Core) error {
	first, last := c.RetainedFrom(), c.Configuration().Gap.After.Index
	if first <= c.Learned().Retention.Idle.LastMissed(c.Log().Compacted()).Index {
		return nil
	}
	if first = max(first, c.Log().FirstKept()); first > last {
		return nil
	}
	name, err := store.SnapshotsOf(storage).SetAside(first, last, func(next proto.Index) (proto.Entries, error) {
		entries, err := readLog(storage, c.Log().Terms(), next, last, r.settings.Driver.MaxApplyBytes)
		return entries, cmp.Or(err, ctx.Err())
	})
	if err != nil {
		return fmt.Errorf("it needs a copy of the retained entries %d to %d: %w", first, last, store.WithDiskFull(err))
	}
	r.env.Warn("set retained entries aside", fmt.Errorf(
		`the feed begins anew after a recovery: entries %d to %d are in the file %s: read it with "raftctl log", and then delete it`, first, last, name))
	return nil
}

// withRoom writes a file. If the volume is full, it gives up what a running node would, and tries once more.
func withRoom(ctx context.Context, storage store.Storage, c *core.Core, write func() error) error {
	err := write()
	if !errors.Is(err, proto.ErrDiskFull) {
		return err
	}
	store.MeasureSpace(storage, true)
	if newest := c.Snapshot(); newest.Index > 0 {
		_ = store.SnapshotsOf(storage).Files.DropOlder(ctx, store.FileID(newest)) // the write tells whether there is room
	}
	if err = write(); errors.Is(err, proto.ErrDiskFull) {
		return fmt.Errorf("%w. Nothing is lost: free some space on the volume, or enlarge it", err)
	}
	return err
}

// keepAs makes the present state durable as that of an entry. A durable state machine needs only a checkpoint, unless its Sync lags or fails.
func (a *applier) keepAs(m proto.SnapshotMetadata) error {
	var synced state.Synced
	if a.machine.isDurable() {
		if synced = a.persist(m.EntryID, true); synced.Index == m.Index {
			return nil
		}
	}
	view, err := a.captureView()
	if err == nil {
		err = store.SnapshotsOf(a.storage).Write(a.ctx, proto.SnapshotJob{Metadata: m, View: view}).Err
	}
	if err == nil {
		return nil
	}
	if err = store.WithDiskFull(errors.Join(err, synced.Err)); errors.Is(err, proto.ErrDiskFull) || a.ctx.Err() != nil {
		return fmt.Errorf("it needs a snapshot: %w", err)
	}
	return fmt.Errorf("it needs a snapshot: %w. Nothing is lost: mend what keeps the state machine or the disk from writing one", err)
}
