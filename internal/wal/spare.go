package wal

import (
	"cmp"
	"errors"
	"time"

	"github.com/raft/raft/internal/vfs"
)

// spare is a file for a later segment. Its contents do not matter.
type spare struct {
	name    string
	file    vfs.File // nil: there is none
	size    int64
	written int64 // the offset up to which the file is known to have been written before
}

// startSpare prepares a file for the next segment in the background.
func (l *Log) startSpare() {
	if l.options.Inline {
		return
	}
	number, size := l.active().number+1, l.nextSize()
	ready := make(chan spare, 1)
	l.spare = ready
	l.spareBytes.Store(preparing)
	l.background.Go(func() {
		s, _ := l.findSpare(number, size) // claimSpare tries again
		l.spareBytes.Store(s.size)
		ready <- s
	})
}

// firstSegmentBytes bounds the first file, so that a small log takes little space.
const firstSegmentBytes = 512 << 10

// nextSize returns the size of the next file.
func (l *Log) nextSize() int64 {
	size := cmp.Or(l.options.firstSegmentBytes, firstSegmentBytes)
	if len(l.index.segments) > 0 {
		size = max(size, 2*l.active().size)
	}
	return min(size, l.SegmentLimit(l.space()))
}

// retryInterval is the pause between attempts to create a file while no descriptor is free.
const retryInterval = 50 * time.Millisecond

// findSpare returns a file for a segment. It prefers a recycled one, because a sync is much slower on
// space that is only reserved. It waits while the process has too many files open, because that is
// temporary.
func (l *Log) findSpare(number uint64, size int64) (spare, error) {
	defer l.shortage.Store(nil)
	for {
		if s, ok := l.claimRecycled(); ok {
			return s, nil
		}
		s, err := l.makeSpare(number, size)
		if !vfs.LacksDescriptors(err) {
			return s, err
		}
		l.shortage.Store(&err)
		select {
		case <-time.After(retryInterval):
		case <-l.closing:
			return spare{}, err
		}
	}
}

func (l *Log) makeSpare(number uint64, size int64) (spare, error) {
	name := l.path(fileName(number, spareSuffix))
	file, err := l.fs.Create(name)
	if err != nil {
		return spare{}, err
	}
	err = file.Allocate(size)
	if err == nil {
		err = file.Sync()
	}
	if err != nil {
		return spare{}, errors.Join(err, file.Close(), l.fs.Remove(name))
	}
	return spare{name, file, size, 0}, nil
}

// claimRecycled returns the file of a removed segment.
func (l *Log) claimRecycled() (spare, bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := len(l.recycled)
	if n == 0 {
		return spare{}, false
	}
	s := l.recycled[n-1]
	l.recycled = l.recycled[:n-1]
	return s, true
}

// claimSpare returns a file of at least size bytes. If the background attempt failed, it tries again,
// because space may have become free.
func (l *Log) claimSpare(number uint64, size int64) (s spare, err error) {
	l.awaitsSpare.Store(true)
	defer l.awaitsSpare.Store(false)
	if l.spare != nil {
		s = <-l.spare
		l.spare = nil
	}
	l.spareBytes.Store(preparing)                      // until the segment is added, so that MeasureRoom makes no second one
	for s.file == nil || s.file.Lost(s.name, s.size) { // a spare holds nothing, so another one will do
		if err := l.dropSpare(s); err != nil {
			return spare{}, err
		}
		if s, err = l.findSpare(number, l.nextSize()); err != nil {
			return spare{}, err
		}
		if s.written == 0 {
			break // it was just made
		}
	}
	if size > s.size {
		s.size = size
		if err := s.file.Allocate(size); err != nil {
			return spare{}, errors.Join(err, l.dropSpare(s))
		}
	}
	return s, nil
}

// dropSpares removes all spares. The background work must have ended.
func (l *Log) dropSpares() error {
	spares := l.recycled
	if l.spare != nil {
		spares = append(spares, <-l.spare)
	}
	l.recycled, l.spare = nil, nil
	var err error
	for _, s := range spares {
		err = errors.Join(err, l.dropSpare(s))
	}
	return err
}

func (l *Log) dropSpare(s spare) error {
	if s.file == nil {
		return nil
	}
	return errors.Join(s.file.Close(), vfs.RemoveIfExists(l.fs, s.name))
}
