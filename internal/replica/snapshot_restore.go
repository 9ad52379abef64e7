package replica

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// How the applier restores a snapshot. A DurableStateMachine keeps whatever part it has restored, and its index says
// nothing about that. So a file records the restore from before its first byte until a Sync has covered it. A start
// that finds the file takes the state for unusable, and restores again.

// restore has the state machine restore a snapshot.
func (a *applier) restore(id proto.EntryID, replaces proto.Index) (err error) {
	defer func() {
		a.restoring.Store(nil)
		if p := recover(); p != nil {
			err = ofApplication(fmt.Errorf("state machine panicked while it restored the snapshot of entry %d: %v\n%s", id.Index, p, debug.Stack()))
		}
	}()
	reader, err := store.SnapshotsOf(a.storage).OpenSnapshot(id)
	if store.IsSuperseded(err) { // a newer one has replaced it
		a.replica.Post(driver.RestoreFailed{})
		return nil
	}
	if err == nil {
		err = errors.Join(a.restoreFrom(reader), reader.Close())
	}
	switch {
	case err == nil:
		restored := driver.SnapshotRestored{ID: id, Size: uint64(reader.Info().Size)}
		if a.machine.isDurable() && id.Index > a.alreadyApplied {
			a.unsynced, a.lastCommand, a.checkpoint = &unsyncedRestore{replaces: replaces, at: id, sessions: a.sessions.Encode()}, 0, nil
			restored.Synced = a.persist(id, true)
		}
		a.reached, a.midChange = id.Index, false
		a.replica.Post(restored)
	case store.IsOpenFailure(err) && !a.midChange:
		a.replica.Post(driver.RestoreFailed{Err: err})
	case !a.stopped.Load():
		return fmt.Errorf("state machine could not restore the snapshot of entry %d: %w", id.Index, store.DiskError(err))
	}
	return nil
}

// restoreFrom replaces the sessions and the state with those of a snapshot.
func (a *applier) restoreFrom(reader *snapshot.Reader) error {
	index := proto.Index(reader.Info().Index)
	isNewer := index > a.alreadyApplied // otherwise the state must not go back
	if isNewer && a.machine.isDurable() {
		if err := store.SnapshotsOf(a.storage).Files.BeginRestore(); err != nil {
			return fmt.Errorf("the restore cannot be recorded: %w", err)
		}
	}
	a.midChange = true
	if err := a.restoreSessions(reader); err != nil || !isNewer {
		return err
	}
	read := &progress{SnapshotTransfer: proto.SnapshotTransfer{Index: index, Total: uint64(reader.DataSize())}, began: a.now()}
	a.restoring.Store(read)
	err := a.machine.Restore(a.ctx, io.TeeReader(reader, read), reader.DataSize())
	return cmp.Or(reader.Err(), ofApplication(err)) // the state machine may have taken a failed read for the end
}

func (a *applier) restoreSessions(reader *snapshot.Reader) error {
	var m proto.SnapshotMetadata
	if err := proto.UnmarshalSnapshotMetadata(&m, reader.Metadata()); err != nil {
		return err
	}
	table, err := session.Decode(m.Sessions)
	if err == nil {
		*a.sessions = *table
	}
	return err
}

// unsyncedRestore is a complete restore whose record is still on the disk. A Sync may lag, so only an index that the
// earlier state did not have shows that it covers the restore. AppliedIndex cannot help: it may load the state anew.
type unsyncedRestore struct {
	replaces    proto.Index // see [driver.ApplyTask]
	hasCommands bool        // commands have followed the restore

	at       proto.EntryID // of the snapshot
	sessions []byte        // in it
}

// syncFirstCommands ends the record of a restore that has not raised the index, once commands have. Otherwise the
// record stays until a Sync succeeds before a compaction or a snapshot.
func (a *applier) syncFirstCommands(applied proto.Entries) {
	if u := a.unsynced; u != nil && !u.hasCommands && a.lastCommand > 0 {
		u.hasCommands = true
		var last proto.EntryID
		for entry := range applied.All() {
			last = proto.EntryID{Index: entry.Index, Term: entry.Term}
		}
		a.replica.Post(driver.RestoreSynced{StateSynced: a.persistRestore(u, last)}) // the next sync reports a lasting error
	}
}

// sync has the state machine make its state durable, and removes the record of a restore which that covers.
func (a *applier) sync() (proto.Index, error) {
	index, err := a.machine.Sync()
	if err != nil || a.unsynced == nil || index <= a.unsynced.replaces {
		return index, err
	}
	if err := store.SnapshotsOf(a.storage).Files.EndRestore(); err != nil {
		return 0, fmt.Errorf("the record of the last restore cannot be removed: %w", err)
	}
	a.unsynced = nil
	return index, nil
}

// keptState returns what a DurableStateMachine has kept from an earlier process or disk. dir holds the snapshots.
func (m MachineFuncs) keptState(fs vfs.FS, dir string) (applied proto.Index, isPartial bool, err error) {
	if isPartial, err = snapshot.IsRestoring(fs, dir); err != nil {
		return 0, false, err
	}
	applied, err = guard.Get(theMachine, m.AppliedIndex) // even of a partial state, because a state machine may open its files here
	if isPartial {
		return 0, true, nil
	}
	return applied, false, err
}
