package raft

import (
	"fmt"

	"github.com/raft/raft/internal/backup"
)

// createSpoolFile makes the file for a backup with a slow destination. There is one at a time,
// because it shares a disk with the log.
func (s *SnapshotStore) createSpoolFile() (backup.File, error) {
	if !s.spooling.CompareAndSwap(false, true) {
		return nil, fmt.Errorf("%w: %w: try again when that has ended", ErrOverloaded, backup.ErrBusy)
	}
	file, err := s.files.Scratch()
	if err != nil {
		s.spooling.Store(false)
		return nil, err
	}
	return spoolFile{file, s}, nil
}

type spoolFile struct {
	backup.File
	store *SnapshotStore
}

func (f spoolFile) Close() error {
	defer f.store.spooling.Store(false)
	return f.File.Close()
}
