package host

import (
	"context"
	"errors"
	iofs "io/fs"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// EraseLog implements [store.LogWriter].
func (t *Tenant) EraseLog(ctx context.Context) error { return t.host.eraseLog(ctx, t.key()) }

// eraseLog removes from the files of the log what some groups have discarded. The saves of all groups go on between its steps.
func (h *Host) eraseLog(ctx context.Context, keys ...uint64) error {
	return h.log.Erase(ctx, h.betweenWrites, store.BlankEntries, keys...)
}

// betweenWrites is a [wal.Guard].
func (h *Host) betweenWrites(step func() error) error {
	w := &h.writer
	w.lock()
	defer w.unlock()
	if w.closed != nil {
		return w.closed
	}
	err := step()
	if failure := h.log.Err(); failure != nil {
		h.failLog(failure)
	}
	return err
}

// eraseDeleted durably removes the directory and the entries of a replica that has a tombstone.
func (h *Host) eraseDeleted(group proto.GroupID, generation uint64) error {
	if err := vfs.RemoveAll(h.settings.FS, h.settings.Dir+groupsDir+"/"+dirName(group, generation)); err != nil {
		return err
	}
	if err := h.syncGroupsDir(); err != nil {
		return err
	}
	return h.eraseLog(context.Background(), uint64(group))
}

func (h *Host) syncGroupsDir() error {
	if err := h.settings.FS.SyncDir(h.settings.Dir + groupsDir); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// resumeErasures follows removeDeletedDirs. It erases the entries of deleted replicas, because a crash may have interrupted that.
// A full disk does not prevent the start.
func (h *Host) resumeErasures(deleted []uint64) error {
	if len(deleted) == 0 || h.DamageAtStart != nil {
		return nil
	}
	if err := h.syncGroupsDir(); err != nil {
		return err
	}
	err := h.log.Erase(context.Background(), wal.Unguarded, store.BlankEntries, deleted...)
	if errors.Is(err, wal.ErrNoSpace) {
		return h.log.Err()
	}
	return err
}
