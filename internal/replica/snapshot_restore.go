package replica

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"runtime/debug"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// How the applier restores a snapshot. A DurableStateMachine keeps whatever part it has restored, and a crash may take it back
// to the state before. So a file records the restore from before its first byte until a Sync has covered it. A start that finds
// the file takes the state for unusable, and restores again. The file is lost with its directory, so a partial state also
// says itself what it is.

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
		a.replica.Post(state.RestoreFailed{})
		return nil
	}
	if err == nil {
		err = errors.Join(a.restoreFrom(reader), reader.Close())
	}
	switch {
	case err == nil:
		restored := state.Restored{ID: id, Size: uint64(reader.Info().Size)}
		if a.machine.isDurable() && id.Index > a.alreadyApplied {
			a.unsynced, a.lastCommand, a.checkpoint = &unsyncedRestore{replaces: replaces, at: id, sessions: a.sessions.Encode()}, 0, nil
			restored.Synced = a.persist(id, true)
		}
		a.reached, a.midChange = id.Index, false
		a.replica.Post(restored)
	case store.IsOpenFailure(err) && !a.midChange:
		a.replica.Post(state.RestoreFailed{Err: err})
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
	read := &progress{Index: index, Total: uint64(reader.DataSize()), began: a.now()}
	a.restoring.Store(read)
	err := a.machine.Restore(a.ctx, io.TeeReader(reader, read), reader.DataSize())
	return cmp.Or(reader.Err(), ofApplication(err)) // a fault of the file is not one of the state machine
}

func (a *applier) restoreSessions(reader *snapshot.Reader) error {
	var m proto.SnapshotMetadata
	if err := proto.UnmarshalSnapshotMetadata(&m, reader.Metadata()); err != nil {
		return err
	}
	table, err := session.Decode(m.Sessions)
	if err == nil {
		at := proto.EntryID{Index: proto.Index(reader.Info().Index), Term: proto.Term(reader.Info().Term)}
		*a.sessions, a.idleAfter, a.recent = *table, cmp.Or(proto.ForReadersIn(&m).IdleAfter, at), recentRepeats{after: at.Index}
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
// record stays until a Sync succeeds before a compaction or a snapshot. It also syncs the first commands of a state that
// began empty, see [checkEmptyState].
func (a *applier) syncFirstCommands(applied proto.Entries) {
	u := a.unsynced
	if a.lastCommand == 0 || u == nil && !a.awaitsFirstSync || u != nil && u.hasCommands {
		return
	}
	var last proto.EntryID
	for entry := range applied.All() {
		last = proto.EntryID{Index: entry.Index, Term: entry.Term}
	}
	var synced state.Synced // the next sync reports a lasting error
	a.awaitsFirstSync = false
	if u == nil { // without a checkpoint, see [applier.persistRestore]
		index, err := a.sync()
		synced.HasCommands = err == nil && index > 0
	} else {
		u.hasCommands, synced = true, a.persistRestore(u, last)
	}
	a.replica.Post(state.RestoreSynced{Synced: synced})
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

// checkEmptyState keeps the log from a state machine that has gone back to index 0. Nothing shows that it is empty: it may hold a
// part of a snapshot, from a time that the directory does not know. So it restores a snapshot first, and without one the start fails.
func checkEmptyState(c *core.Core, found *state.Recovered) error {
	switch v := c.View(); {
	case !c.Settings().DurableMachine || !c.Learned().HasSyncedCommands || found.IsPartial || found.LastCommand > 0 || v.First > 1:
		return nil
	case v.Snapshot > 0:
		found.IsPartial, found.Applied, found.Checkpoint = true, 0, proto.Checkpoint{}
		return nil
	}
	return fmt.Errorf("raft: the state machine of node %s %w, or holds a part of a snapshot: it has made commands durable, and now reports "+
		"none. Give it its data back, or replace this member: "+proto.DiscardData+" and its state, then "+proto.AddAgain+". If no other member "+
		"has the data, empty the state machine and recover the cluster from this node, whose log has all commands", c.ID(), errLostState)
}

// keptState returns what a DurableStateMachine has kept from an earlier process or disk. dir holds the snapshots.
func (m MachineFuncs) keptState(fs vfs.FS, dir string) (applied proto.Index, isPartial bool, err error) {
	if isPartial, err = snapshot.IsRestoring(fs, dir); err != nil {
		return 0, false, err
	}
	applied, err = guard.Get(theMachine, m.AppliedIndex) // even of a partial state, because a state machine may open its files here
	if isPartial || err == nil && applied == proto.PartialState {
		return 0, true, nil
	}
	return applied, false, err
}
