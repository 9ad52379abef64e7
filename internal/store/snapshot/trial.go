package snapshot

import (
	"errors"
	"fmt"
	"io"
	iofs "io/fs"

	"github.com/raft/raft/internal/store/vfs"
)

// trialName is the file that holds a node's own state while its state machine tries another one.
const trialName = "before-trial"

// Trial is that file, open.
type Trial struct {
	vfs.File
	fs  vfs.FS
	dir string
}

// ErrTrialRemains is matched by an error of BeginTrial after which the next process may find the file.
var ErrTrialRemains = errors.New("the copy of the state cannot be removed")

// BeginTrial durably creates the file of a trial, with what write writes.
func (s *Store) BeginTrial(write func(io.Writer) error) (*Trial, error) {
	temp := tempName(ID{}, s.options.Random())
	file, err := s.fs.Create(s.path(temp))
	if err != nil {
		return nil, err
	}
	if err = write(io.NewOffsetWriter(file, 0)); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return nil, errors.Join(err, s.remove(temp))
	}
	t := &Trial{fs: s.fs, dir: s.dir}
	if err = s.fs.Rename(s.path(temp), s.path(trialName)); err == nil {
		err = s.fs.SyncDir(s.dir)
	}
	if err == nil {
		t.File, err = s.fs.Open(s.path(trialName))
	}
	if err == nil {
		return t, nil
	}
	if failed := t.remove(); failed != nil {
		return nil, fmt.Errorf("%w: %w", ErrTrialRemains, failed)
	}
	return nil, errors.Join(err, s.remove(temp))
}

// FindTrial opens the file of a trial in a directory, which need not be open. It returns nil if there is none.
func FindTrial(fs vfs.FS, dir string) (*Trial, error) {
	switch file, err := fs.Open(dir + "/" + trialName); {
	case errors.Is(err, iofs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, err
	default:
		return &Trial{file, fs, dir}, nil
	}
}

// End closes the file, and durably removes it.
func (t *Trial) End() error {
	_ = t.Close() // it was only read
	return t.remove()
}

func (t *Trial) remove() error {
	if err := vfs.RemoveIfExists(t.fs, t.dir+"/"+trialName); err != nil {
		return err
	}
	return t.fs.SyncDir(t.dir)
}
