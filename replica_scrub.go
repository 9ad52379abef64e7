package raft

import (
	"fmt"

	"github.com/raft/raft/internal/vfs"
)

// scrub reads the log, if it is in a data directory, and the snapshots. Damage to an older snapshot
// does not match ErrCorrupt, because the node does not need that file. Any goroutine may call it
// while the replica has a disk.
func (r *replica) scrub(pace vfs.Pace) error {
	if err := r.files.Scrub(pace); err != nil {
		return diskError(err)
	}
	for i, info := range r.snapshots.files.List() {
		switch err := r.snapshots.files.Scrub(info.ID, pace); {
		case err != nil && i == 0:
			return diskError(err)
		case err != nil:
			return fmt.Errorf("an older snapshot, which the next one replaces: %w", err)
		}
	}
	return nil
}
