package wal

import (
	"errors"
	iofs "io/fs"

	"github.com/raft/raft/internal/store/vfs"
)

// Even a write to allocated space may find none. On XFS, cp shares the written blocks of a file with its copy, and a write to
// such a block needs a new one. Unwritten blocks are not shared. So on such a volume a log with Options.KeepsReserve
// keeps a file that it never writes, the ballast, and cuts a piece off it for each write that is refused. Once that is
// used up, a refused write is undone, and counts as a full disk.

const (
	ballastSpare  = shrinkSpare - 1 // the number in its name; unlike other spares it outlasts Close and Open
	ballastPieces = 4
	ballastPiece  = 256 << 10 // XFS copies up to 128 KiB at a time
)

// ballast belongs to the holder of the turn.
type ballast struct {
	file    vfs.File // nil: there is none
	size    int64
	isWhole bool // this process has allocated it, and has not cut it since
}

// openBallast opens the ballast of an earlier process, because recovery may need it.
func (j *journal) openBallast() error {
	if j.options.ReadOnly || !j.space().SharesBlocks {
		return nil
	}
	file, err := j.fs.Open(j.path(fileName(ballastSpare, spareSuffix)))
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	j.ballast.file = file
	j.ballast.size, err = file.Size()
	return err
}

// renewBallast allocates the ballast if that is due, and the volume has space to spare. It also does so with one that has its
// size, because in a copy of the directory that is a hole. After an error the next call tries again.
func (j *journal) renewBallast() {
	b := &j.ballast
	if b.isWhole {
		return
	}
	space := j.space()
	size := min(ballastPieces*ballastPiece, space.Total/64&^(4<<10-1))
	if !space.SharesBlocks || space.Free < 2*size {
		return
	}
	if b.file == nil {
		file, err := j.fs.Create(j.path(fileName(ballastSpare, spareSuffix)))
		if err != nil {
			return
		}
		b.file = file
	}
	b.size = 0
	if b.file.Truncate(0) == nil && b.file.Allocate(size) == nil {
		b.size, b.isWhole = size, b.file.Sync() == nil && j.fs.SyncDir(j.dir) == nil
		j.lacksBlocks.Store(false)
	}
}

// insist repeats a write or a rename while it finds no space, and the ballast has some to give.
func (j *journal) insist(write func() error) error {
	for b := &j.ballast; ; {
		err := write()
		if !vfs.IsNoSpace(err) || b.file == nil {
			return err
		}
		j.lacksBlocks.Store(true)
		b.isWhole = false
		rest := max(0, b.size-ballastPiece)
		if rest == b.size || b.file.Truncate(rest) != nil {
			return err
		}
		b.size = rest
	}
}

// writeAt is insist for a single write.
func (j *journal) writeAt(file vfs.File, b []byte, offset int64) error {
	return j.insist(func() error {
		_, err := file.WriteAt(b, offset)
		return err
	})
}

// undo clears the part of a batch that was written before the refusal, so that no later write can complete it.
func (j *journal) undo(s *segment, written int64) error {
	if written == 0 {
		return nil
	}
	if _, err := s.file.WriteAt(make([]byte, written), j.position); err != nil {
		return err
	}
	return s.file.Sync()
}
