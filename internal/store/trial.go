package store

import (
	"context"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/snapshot"
	"github.com/raft/raft/internal/vfs"
)

// BeginTrial durably keeps the state in a view, which it closes, until [UndoTrial] or [DiscardTrial].
func (s *Snapshots) BeginTrial(ctx context.Context, view proto.SnapshotView) error {
	job, isClosed := proto.SnapshotJob{View: view}, false
	err := s.Files.BeginTrial(func(file io.Writer) error {
		return asBackup(file, func(w io.Writer) error {
			isClosed = true
			return writeState(ctx, job, w)
		})
	})
	if !isClosed {
		_ = CloseView(job) // err says more
	}
	return err
}

// DiscardTrial removes the state that BeginTrial has kept in a directory, if there is one.
func DiscardTrial(fs vfs.FS, dir string) error {
	file, err := snapshot.OpenTrial(fs, dir)
	if file == nil || err != nil {
		return err
	}
	_ = file.Close() // it was not even read
	return snapshot.EndTrial(fs, dir)
}

// UndoTrial passes the state that BeginTrial has kept in a directory to restore, if there is one, and then removes it.
// It checks the whole file first.
func UndoTrial(fs vfs.FS, dir string, restore func(state io.Reader, size int64) error) error {
	file, err := snapshot.OpenTrial(fs, dir)
	if file == nil || err != nil {
		return err
	}
	err = restoreFromFile(file, restore)
	_ = file.Close() // it was only read
	if err != nil {
		return err
	}
	return snapshot.EndTrial(fs, dir)
}

func restoreFromFile(file vfs.File, restore func(io.Reader, int64) error) error {
	state, err := stateIn(file)
	if err != nil {
		return err
	}
	size, err := io.Copy(io.Discard, state)
	if err != nil {
		return err
	}
	if state, err = stateIn(file); err != nil {
		return err
	}
	return restore(state, size)
}
