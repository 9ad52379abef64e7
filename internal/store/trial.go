package store

import (
	"context"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// BeginTrial durably keeps the state in a view, which it closes.
func (s *Snapshots) BeginTrial(ctx context.Context, view proto.SnapshotView) (*snapshot.Trial, error) {
	job, isClosed := proto.SnapshotJob{View: view}, false
	trial, err := s.Files.BeginTrial(func(file io.Writer) error {
		return s.writeAside(file, func(w io.Writer) error {
			isClosed = true
			return writeState(ctx, job, w)
		})
	})
	if !isClosed {
		_ = CloseView(job) // err says more
	}
	return trial, err
}

// StateBefore returns the state that BeginTrial has kept, and its size. It checks the whole file first.
func StateBefore(trial *snapshot.Trial) (state io.Reader, size int64, err error) {
	if state, err = stateIn(trial); err != nil {
		return nil, 0, err
	}
	if size, err = io.Copy(io.Discard, state); err != nil {
		return nil, 0, err
	}
	state, err = stateIn(trial)
	return state, size, err
}
