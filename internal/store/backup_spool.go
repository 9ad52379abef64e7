package store

import (
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
)

// CreateSpoolFile makes the file for a view with a slow destination. There is one at a time,
// because it shares a disk with the log.
func (s *Snapshots) CreateSpoolFile() (backup.File, error) {
	if !s.spooling.CompareAndSwap(false, true) {
		return nil, fmt.Errorf("%w: %w: try again when that has ended", proto.ErrOverloaded, backup.ErrBusy)
	}
	file, err := s.Files.Scratch()
	if err != nil {
		s.spooling.Store(false)
		return nil, err
	}
	return spoolFile{file, s}, nil
}

type spoolFile struct {
	backup.File
	store *Snapshots
}

// WriteAt leaves the space that the log and the next snapshot need, so that a slow backup stops no commands.
func (f spoolFile) WriteAt(p []byte, offset int64) (int, error) {
	if err := f.store.checkSpareSpace(int64(len(p))); err != nil {
		return 0, err
	}
	return f.File.WriteAt(p, offset)
}

func (f spoolFile) Close() error {
	defer f.store.spooling.Store(false)
	return f.File.Close()
}
