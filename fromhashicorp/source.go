package fromhashicorp

import (
	"fmt"
	"runtime/debug"
	"slices"

	hashicorp "github.com/hashicorp/raft"

	"github.com/raft/raft"
)

// Source is the data of one stopped server. [OpenCopy] returns a Source for the usual stores. For other stores,
// fill in the fields yourself. Open such stores on copies of their files, because opening a store may repair or
// delete files.
type Source struct {
	ID  hashicorp.ServerID // its LocalID
	Log hashicorp.LogStore

	// Snapshots must list every complete snapshot or return an error, and must verify the snapshots that it opens.
	// A bare FileSnapshotStore omits snapshots with unreadable metadata, so use [OpenCopy] for its files.
	Snapshots hashicorp.SnapshotStore

	// OpenCopy sets the rest.
	release        func() error
	originals      []original
	doubts         []string     // the signs that Log has lost its last entries
	remarks        []string     // other findings for the operator
	damagedEntries []indexRange // which Log may return all the same
}

// indexRange is the entries from first on, and before end.
type indexRange struct{ first, end uint64 }

// Close removes the copies that [OpenCopy] made. It does nothing for a Source that does not come from OpenCopy.
func (s Source) Close() error {
	if s.release == nil {
		return nil
	}
	return s.release()
}

// entry reads an entry, and checks that it is the one at index.
func (s Source) entry(index uint64) (*hashicorp.Log, error) {
	entry := new(hashicorp.Log)
	if err := guard(func() error { return s.Log.GetLog(index, entry) }); err != nil {
		return nil, s.damaged("cannot read entry %d: %w", index, err)
	}
	if slices.ContainsFunc(s.damagedEntries, func(r indexRange) bool { return r.first <= index && index < r.end }) {
		return nil, s.damaged("cannot read entry %d: its batch is damaged", index)
	}
	if entry.Index != index || entry.Term == 0 {
		return nil, s.damaged("entry %d claims index %d and term %d", index, entry.Index, entry.Term)
	}
	return entry, nil
}

// damaged returns an error that names the source, and matches raft.ErrCorrupt.
func (s Source) damaged(format string, args ...any) error {
	return fmt.Errorf("%w: source %s: %w", raft.ErrCorrupt, s.ID, fmt.Errorf(format, args...))
}

// guard turns a panic in the program's code or in a store into an error. The stores and their decoders panic on
// damaged bytes, and BoltDB reads beyond the mapping of a truncated file.
func guard(call func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
	}()
	return call()
}
