package store

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/snapshot"
)

// BeginTrial durably keeps the state in a view, which it closes.
func (s *Snapshots) BeginTrial(ctx context.Context, view proto.SnapshotView) (*snapshot.Trial, error) {
	job, isClosed := proto.SnapshotJob{View: view}, false
	trial, err := s.Files.BeginTrial(func(file io.Writer) error {
		return writeAside(&sparingWriter{file: file, check: s.checkTrialSpace}, func(w io.Writer) error {
			isClosed = true
			return writeState(ctx, job, w)
		})
	})
	if !isClosed {
		_ = CloseView(job) // err says more
	}
	return trial, asDiskFull(err)
}

// maxStateInMemory bounds what KeepInMemory holds.
const maxStateInMemory = 1 << 30

// KeepInMemory returns the state in a view, which it closes, and the size of that state.
func KeepInMemory(ctx context.Context, view proto.SnapshotView) (state io.Reader, size int64, err error) {
	var kept memoryCopy
	if err := cmp.Or(writeState(ctx, proto.SnapshotJob{View: view}, &kept), kept.err); err != nil {
		return nil, 0, err
	}
	return io.MultiReader(kept.parts...), kept.size, nil
}

// memoryCopy keeps what is written in parts, because one growing slice would take twice as much.
type memoryCopy struct {
	parts []io.Reader
	last  *bytes.Buffer
	size  int64
	err   error // a view may ignore it
}

func (c *memoryCopy) Write(p []byte) (int, error) {
	const partBytes = 64 << 10
	c.size += int64(len(p))
	if c.size > maxStateInMemory {
		c.err = fmt.Errorf("the state has more than the %d bytes that are kept in memory", maxStateInMemory)
		return 0, c.err
	}
	if c.last == nil || c.last.Available() < len(p) {
		c.last = bytes.NewBuffer(make([]byte, 0, max(partBytes, len(p))))
		c.parts = append(c.parts, c.last)
	}
	return c.last.Write(p)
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
