package recovery

import (
	"errors"
	iofs "io/fs"
	"path/filepath"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/snapshot"
	"github.com/raft/raft/internal/store/vfs"
)

// How the retained entries are read that the first start after a recovery has set aside.

func isRetainedFile(name string) bool { return snapshot.LastRetained(filepath.Base(name)) > 0 }

func readRetainedFile(name string, first proto.Index, visit func(proto.LogEntry) bool) error {
	err := store.ReadRetained(vfs.OSForReading(), filepath.ToSlash(name), func(e proto.LogEntry) bool { return e.Index < first || visit(e) })
	if err != nil {
		return inspectionError(name, err)
	}
	return nil
}

// visitRetainedAndLog visits each entry once, although the log still has the retained ones after an interrupted start.
func visitRetainedAndLog(storage store.Storage, next proto.Index, visit func(proto.LogEntry) bool) error {
	snapshots := store.SnapshotsOf(storage)
	names, err := snapshots.FS.List(snapshots.Dir) // they sort by their first entry
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if proto.Index(snapshot.LastRetained(name)) < max(next, 1) {
			continue
		}
		wantsMore := true
		err := store.ReadRetained(snapshots.FS, snapshots.Dir+"/"+name, func(e proto.LogEntry) bool {
			if e.Index >= next {
				next, wantsMore = e.Index+1, visit(e)
			}
			return wantsMore
		})
		if err != nil || !wantsMore {
			return err
		}
	}
	return visitLog(next, visit)(storage)
}
