package wal

import (
	"cmp"
	"errors"
	"time"

	"github.com/raft/raft/internal/store/vfs"
)

// spare is a file for a later segment. Its contents do not matter.
type spare struct {
	name    string
	file    vfs.File // nil: there is none
	size    int64
	written int64 // the offset up to which the file is known to have been written before
	stale   int64 // the offset up to which it may hold entries of a removed segment
}

// startSpare prepares a file for the next segment in the background.
func (j *journal) startSpare() {
	if j.options.Inline {
		return
	}
	number, size := j.active().number+1, j.nextSize()
	ready := make(chan spare, 1)
	j.spare = ready
	j.spareBytes.Store(preparing)
	j.background.Go(func() {
		s, _ := j.findSpare(number, size) // claimSpare tries again
		j.spareBytes.Store(s.size)
		ready <- s
	})
}

// firstSegmentBytes bounds the first file, so that a small log takes little space.
const firstSegmentBytes = 512 << 10

// nextSize returns the size of the next file.
func (j *journal) nextSize() int64 {
	size := cmp.Or(j.options.firstSegmentBytes, firstSegmentBytes)
	if len(j.segments) > 0 {
		size = max(size, 2*j.active().size)
	}
	space := j.space()
	j.fitReserve(space)
	return min(size, j.SegmentLimit(space))
}

// retryInterval is the pause between attempts to create a file while no descriptor is free.
const retryInterval = 50 * time.Millisecond

// findSpare returns a file for a segment. It prefers a recycled one, because a sync is much slower on
// space that is only reserved. It waits while the process has too many files open, because that is
// temporary.
func (j *journal) findSpare(number uint64, size int64) (spare, error) {
	defer j.shortage.Store(nil)
	for {
		if s, ok := j.claimRecycled(); ok {
			return s, nil
		}
		s, err := j.makeSpare(number, size)
		if !vfs.LacksDescriptors(err) {
			return s, err
		}
		j.shortage.Store(&err)
		select {
		case <-time.After(retryInterval):
		case <-j.closing:
			return spare{}, err
		}
	}
}

func (j *journal) makeSpare(number uint64, size int64) (spare, error) {
	name := j.path(fileName(number, spareSuffix))
	file, err := j.fs.Create(name)
	if err != nil {
		return spare{}, err
	}
	vfs.WriteInPlace(file)
	_, err = vfs.Reserve(file, size)
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return spare{}, errors.Join(err, file.Close(), j.fs.Remove(name))
	}
	return spare{name: name, file: file, size: size}, nil
}

// claimRecycled returns the file of a removed segment.
func (j *journal) claimRecycled() (spare, bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	n := len(j.recycled)
	if n == 0 {
		return spare{}, false
	}
	s := j.recycled[n-1]
	j.recycled = j.recycled[:n-1]
	return s, true
}

// claimSpare returns a file of at least size bytes. If the background attempt failed, it tries again,
// because space may have become free.
func (j *journal) claimSpare(number uint64, size int64) (s spare, err error) {
	j.awaitsSpare.Store(true)
	defer j.awaitsSpare.Store(false)
	if j.spare != nil {
		s = <-j.spare
		j.spare = nil
	}
	j.spareBytes.Store(preparing)                      // until the segment is added, so that MeasureSpace makes no second one
	for s.file == nil || s.file.Lost(s.name, s.size) { // a spare holds nothing, so another one will do
		if err := j.dropSpare(s); err != nil {
			return spare{}, err
		}
		if s, err = j.findSpare(number, j.nextSize()); err != nil {
			return spare{}, err
		}
		if s.written == 0 {
			break // it was just made
		}
	}
	if size > s.size {
		s.size = size
		if _, err := vfs.Reserve(s.file, size); err != nil {
			return spare{}, errors.Join(err, j.dropSpare(s))
		}
	}
	return s, nil
}

// dropSpares removes all spares. The background work must have ended.
func (j *journal) dropSpares() error {
	spares := j.recycled
	if j.spare != nil {
		spares = append(spares, <-j.spare)
	}
	j.recycled, j.spare = nil, nil
	var err error
	for _, s := range spares {
		err = errors.Join(err, j.dropSpare(s))
	}
	return err
}

func (j *journal) dropSpare(s spare) error {
	if s.file == nil {
		return nil
	}
	return errors.Join(s.file.Close(), vfs.RemoveIfExists(j.fs, s.name))
}
