package host

import (
	"context"
	"errors"
	iofs "io/fs"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// EraseLog implements [store.LogWriter]. The saves of all groups go on between its steps.
func (t *Tenant) EraseLog(ctx context.Context) error {
	return t.host.log.Erase(ctx, t.host.betweenWrites, store.BlankEntries, t.key())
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

// unerased is the groups with a tombstone whose entries may still be in the files.
type unerased struct {
	erasing chan struct{} // holds a value while a caller erases

	mu   sync.Mutex // guards keys
	keys []uint64
}

func (u *unerased) add(keys ...uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.keys = append(u.keys, keys...)
}

func (u *unerased) take() (keys []uint64) {
	u.mu.Lock()
	defer u.mu.Unlock()
	keys, u.keys = u.keys, nil
	return keys
}

// removeDir removes the directory of a replica that has a tombstone.
func (h *Host) removeDir(group proto.GroupID, generation uint64) error {
	return vfs.RemoveAll(h.settings.FS, h.settings.Dir+groupsDir+"/"+dirName(group, generation))
}

// eraseDeleted durably erases what is left of all deleted replicas. So callers at the same time share the syncs, and any
// call completes what an error has left.
func (h *Host) eraseDeleted(guard wal.Guard) error {
	h.unerased.erasing <- struct{}{}
	defer func() { <-h.unerased.erasing }()
	keys := h.unerased.take()
	if len(keys) == 0 {
		return nil
	}
	err := h.syncGroupsDir()
	if err == nil {
		err = h.log.Erase(context.Background(), guard, store.BlankEntries, keys...)
	}
	if err != nil {
		h.unerased.add(keys...)
	}
	return err
}

func (h *Host) syncGroupsDir() error {
	if err := h.settings.FS.SyncDir(h.settings.Dir + groupsDir); !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	return nil
}

// resumeErasures follows removeDeletedDirs. It erases the entries of deleted replicas, because a crash may have interrupted that.
// A full disk does not prevent the start.
func (h *Host) resumeErasures() error {
	if h.DamageAtStart != nil {
		return nil
	}
	err := h.eraseDeleted(wal.Unguarded)
	if errors.Is(err, wal.ErrNoSpace) {
		return h.log.Err()
	}
	return err
}
