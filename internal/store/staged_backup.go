package store

import (
	"fmt"
	"io"
	"math"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/backup"
	"github.com/raft/raft/internal/store/vfs"
)

// StagedState is the state of a backup in a temporary file beside the snapshots, where it can be read more than
// once. The file has the format of a backup, so damage to it is noticed. It is a [proto.RestoreSource].
type StagedState struct {
	Size  int64
	Close func() error // removes the file; any goroutine may call it, more than once

	file   vfs.File
	pieces io.Reader // nil before the first piece
	done   int64     // bytes of the pieces so far
}

// Stage copies a state to a temporary file. There is one at a time, because it shares a disk with the log.
func (s *Snapshots) Stage(state io.Reader) (*StagedState, error) {
	if !s.staging.CompareAndSwap(false, true) {
		return nil, proto.ErrOtherRestore
	}
	file, err := s.Files.Scratch()
	if err != nil {
		s.staging.Store(false)
		return nil, asDiskFull(err)
	}
	staged := &StagedState{file: file, Close: sync.OnceValue(func() error {
		defer s.staging.Store(false)
		return file.Close()
	})}
	isStaged := false
	defer func() {
		if !isStaged { // also if the reader panics
			_ = staged.Close() // the next start removes what remains
		}
	}()
	staged.Size, err = writeAside(&sparingWriter{file: io.NewOffsetWriter(file, 0), snapshots: s}, state)
	if isStaged = err == nil; !isStaged {
		return nil, asDiskFull(err)
	}
	return staged, nil
}

// writeAside writes a state to a file in the format of a backup, without metadata, and returns the size of the state.
func writeAside(file io.Writer, state io.Reader) (int64, error) {
	b, err := backup.NewWriter(file, nil)
	if err != nil {
		return 0, err
	}
	size, err := io.Copy(b, state)
	if err != nil {
		return 0, err
	}
	return size, b.Close()
}

// sparingWriter leaves the space that the node needs for other files.
type sparingWriter struct {
	file      io.Writer
	snapshots *Snapshots
	size      int64
}

func (w *sparingWriter) Write(p []byte) (int, error) {
	w.size += int64(len(p))
	if err := w.snapshots.checkStagingSpace(w.size, int64(len(p))); err != nil {
		return 0, err
	}
	return w.file.Write(p)
}

// asDiskFull makes an error match ErrDiskFull if a copy of a state has found no space.
func asDiskFull(err error) error {
	if vfs.IsNoSpace(err) {
		return fmt.Errorf("%w: a copy of the state does not fit: %w", proto.ErrDiskFull, err)
	}
	return err
}

// stateIn returns the state in a file that writeAside has written.
func stateIn(file vfs.File) (io.Reader, error) {
	return backup.NewReader(io.NewSectionReader(file, 0, math.MaxInt64))
}

// CheckedStateIn returns the state in such a file, and its size. It checks the whole file first.
func CheckedStateIn(file vfs.File) (state io.Reader, size int64, err error) {
	if state, err = stateIn(file); err != nil {
		return nil, 0, err
	}
	if size, err = io.Copy(io.Discard, state); err != nil {
		return nil, 0, err
	}
	state, err = stateIn(file)
	return state, size, err
}

// Open returns a reader of the whole state.
func (s *StagedState) Open() (io.Reader, error) { return stateIn(s.file) }

// NextPiece returns up to size further bytes. With the last piece the file is removed, to free space for the snapshot.
func (s *StagedState) NextPiece(size int) (piece []byte, isLast bool, err error) {
	if s.pieces == nil {
		if s.pieces, err = s.Open(); err != nil {
			return nil, false, err
		}
	}
	piece = make([]byte, min(int64(size), s.Size-s.done))
	if _, err := io.ReadFull(s.pieces, piece); err != nil {
		return nil, false, err
	}
	if s.done += int64(len(piece)); s.done < s.Size {
		return piece, false, nil
	}
	_ = s.Close() // the next start removes what remains
	return piece, true, nil
}
