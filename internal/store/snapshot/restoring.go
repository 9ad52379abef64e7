package snapshot

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// RestoringName is an empty file. It exists from before a durable state machine begins to restore a snapshot until the
// restored state is durable. It describes the state machine, so it stays when the snapshots beside it are set aside.
const RestoringName = "restoring"

// BeginRestore durably records that the state machine may hold a part of a snapshot. The error matches
// [ErrNotOpened] if the system lacks space or descriptors for the moment.
func (s *Store) BeginRestore() error {
	file, err := s.fs.Create(s.path(RestoringName))
	if err == nil {
		err = errors.Join(file.Sync(), file.Close())
	}
	if err == nil || errors.Is(err, iofs.ErrExist) {
		err = s.fs.SyncDir(s.dir)
	}
	if vfs.IsNoSpace(err) || vfs.LacksDescriptors(err) {
		return fmt.Errorf("%w: %w", ErrNotOpened, err)
	}
	return err
}

// EndRestore durably removes that record.
func (s *Store) EndRestore() error {
	if err := s.remove(RestoringName); err != nil {
		return err
	}
	return s.fs.SyncDir(s.dir)
}

// IsRestoring reports whether a directory, which need not be open, has that record.
func IsRestoring(fs vfs.FS, dir string) (bool, error) {
	names, err := fs.List(dir)
	if errors.Is(err, iofs.ErrNotExist) {
		return false, nil
	}
	return slices.Contains(names, RestoringName), err
}
