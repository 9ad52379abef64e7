package store

import (
	"context"
	"math"

	"github.com/raft/raft/internal/wire"
)

// Erase durably removes the compacted entries from the files of a data directory, and the snapshots and the checkpoint from before
// them. It does nothing with another storage.
func Erase(ctx context.Context, storage Storage) error {
	disk, ok := storage.(onDisk)
	if !ok {
		return nil
	}
	state, err := storage.Load()
	if err == nil { // first, because the log may need their space
		err = SnapshotsOf(storage).Files.EraseBefore(ctx, uint64(state.Compacted.Index))
	}
	if err == nil {
		err = disk.eraseLog(ctx)
	}
	return DiskError(err)
}

// blankKind is the kind of an entry that was erased beside others in its run. No node applies an entry of that kind.
const blankKind = math.MaxInt8

// BlankEntries is the wal.Blanker of the entries of Raft. It leaves only their lengths.
func BlankEntries(body []byte, entries int) (unused int, ok bool) {
	reader := wire.NewReader(body)
	rest := wire.ReadEntries(&reader, entries)
	for end := len(rest); len(rest) > 0 && reader.Err() == nil; {
		_, data, next := wire.ReadEntry(rest)
		rest[1], rest = blankKind, next
		clear(data)
		if len(data) >= 4 {
			unused, ok = end-len(rest)-4, true
		}
	}
	return unused, ok
}
