package main

import (
	"context"
	"io"

	"github.com/raft/raft"
)

// CheckBackup lets Node.Restore replace the state. It restores the backup into a temporary instance.
func (*journal) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	snapshot, err := io.ReadAll(r)
	if err != nil {
		return 0, err
	}
	return 0, new(journal).Restore(snapshot)
}
