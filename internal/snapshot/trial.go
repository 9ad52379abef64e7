package snapshot

import (
	"errors"
	"io"
	iofs "io/fs"

	"github.com/raft/raft/internal/vfs"
)

// trialName is the file that holds a node's own state while its state machine tries another one.
const trialName = "before-trial"

// BeginTrial durably creates the file of a trial, with what write writes. After an error there may be such a file,
// but only a complete one.
func (s *Store) BeginTrial(write func(io.Writer) error) error {
	temp := tempName(ID{}, s.options.Random())
	file, err := s.fs.Create(s.path(temp))
	if err != nil {
		return err
	}
	if err = write(io.NewOffsetWriter(file, 0)); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = s.fs.Rename(s.path(temp), s.path(trialName))
	}
	if err != nil {
		return errors.Join(err, s.remove(temp))
	}
	return s.fs.SyncDir(s.dir)
}

// OpenTrial opens the file of a trial in a directory, which need not be open. It returns nil if there is none.
func OpenTrial(fs vfs.FS, dir string) (vfs.File, error) {
	file, err := fs.Open(dir + "/" + trialName)
	if errors.Is(err, iofs.ErrNotExist) {
		return nil, nil
	}
	return file, err
}

// EndTrial durably removes the file of a trial, if there is one.
func EndTrial(fs vfs.FS, dir string) error {
	if err := vfs.RemoveIfExists(fs, dir+"/"+trialName); err != nil {
		return err
	}
	return fs.SyncDir(dir)
}
