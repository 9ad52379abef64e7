package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/raft/raft/internal/wire/crc32c"
)

// Spool is a pipe whose writer rarely waits for its reader. It buffers unread bytes in memory up to a
// limit, and beyond that in a file. Before it creates the file, the writer waits for up to a second in
// total. So a reader that is nearly as fast needs no file.
type Spool struct {
	limit  int
	create func() (File, error)

	mu        sync.Mutex // guards what follows; never held for I/O, because the event loop calls End
	changed   sync.Cond
	pieces    [][]byte      // oldest first; those of the file follow
	from      int           // how much of the first one was read
	free      [][]byte      // for reuse: new memory is slower than a disk
	bytes     int           // of the pieces
	file      File          // nil until it is needed
	taken     int64         // bytes read from the file
	written   int64         // to the file
	sums      [2]uint32     // checksums of the bytes written to the file, and of those read
	waitLeft  time.Duration // how long the writer may still wait
	retries   int           // how many more seconds it may wait while create returns ErrBusy
	failure   error         // of a write; the reader gets it at once
	end       error         // why nothing follows; io.EOF if all was written
	abandoned bool          // the reader has closed the spool
}

// File is a file that is removed when it is closed.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
}

// NewSpool returns a spool with a limit in bytes. create makes the file.
func NewSpool(limit int, create func() (File, error)) *Spool {
	s := &Spool{limit: limit, create: create, waitLeft: time.Second, retries: 4}
	s.changed.L = &s.mu
	return s
}

// ErrBusy is matched by the error of create while no file is available. The writer then keeps to the pace
// of the reader. It fails with that error after it has waited for five seconds in total.
var ErrBusy = errors.New("the temporary file for a slow destination is in use by another backup")

var errAbandoned = errors.New("nobody reads the backup any more")

// Write buffers a copy of p. It splits a large p into parts, so that a fast reader needs no file.
func (s *Spool) Write(p []byte) (written int, err error) {
	for part := range slices.Chunk(p, partBytes) {
		n, err := s.Offer(part)
		for errors.Is(err, ErrBusy) && s.extendWait() {
			n, err = s.Offer(part)
		}
		written += n
		if err != nil {
			s.fail(err)
			return written, err
		}
	}
	return written, nil
}

// extendWait gives the writer another second. It reports false if no retry is left.
func (s *Spool) extendWait() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.retries--
	s.waitLeft = time.Second
	return s.retries >= 0
}

// fail records that the state has a gap, even if the writer ignores the error. It frees the file at
// once, because the log may need the space.
func (s *Spool) fail(err error) {
	s.mu.Lock()
	if s.failure == nil {
		s.failure = fmt.Errorf("the state is incomplete: %w", err)
	}
	s.mu.Unlock()
	_ = s.Close() // the next start removes a file that is left
}

// unlocked runs f without mu, which the caller holds.
func (s *Spool) unlocked(f func()) {
	s.mu.Unlock()
	defer s.mu.Lock()
	f()
}

// wake ends waits. It takes mu, so that it misses no wait that is about to begin.
func (s *Spool) wake() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.changed.Broadcast()
}

// Offer buffers what it can of p. After an error the spool stays usable, and the caller keeps the rest.
func (s *Spool) Offer(p []byte) (n int, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitCapacity(len(p))
	switch {
	case s.abandoned:
		return 0, errAbandoned
	case s.end != nil:
		return 0, s.end
	}
	if s.file == nil && s.bytes+len(p) <= s.limit {
		s.keep(p)
		n = len(p)
	} else {
		n, err = s.spill(p)
	}
	s.changed.Broadcast()
	return n, err
}

// awaitCapacity waits until the queue in memory has capacity, as far as the writer may.
func (s *Spool) awaitCapacity(size int) {
	for s.file == nil && s.bytes > 0 && s.bytes+size > s.limit && s.waitLeft > 0 && s.end == nil && !s.abandoned {
		began := time.Now()
		alarm := time.AfterFunc(s.waitLeft, s.wake)
		s.changed.Wait()
		alarm.Stop()
		s.waitLeft -= time.Since(began)
	}
}

// keep adds p to the pieces in memory.
func (s *Spool) keep(p []byte) {
	s.bytes += len(p)
	for len(p) > 0 {
		last := len(s.pieces) - 1
		if last < 0 || len(s.pieces[last]) == cap(s.pieces[last]) {
			s.pieces = append(s.pieces, s.newPiece())
			last++
		}
		piece := s.pieces[last]
		size := min(len(p), cap(piece)-len(piece))
		s.pieces[last], p = append(piece, p[:size]...), p[size:]
	}
}

// newPiece returns an empty piece.
func (s *Spool) newPiece() []byte {
	last := len(s.free) - 1
	if last < 0 {
		return make([]byte, 0, partBytes)
	}
	piece := s.free[last]
	s.free = s.free[:last]
	return piece
}

// spill adds p to the file.
func (s *Spool) spill(p []byte) (n int, err error) {
	file, offset := s.file, s.written
	if file == nil {
		s.unlocked(func() { file, err = s.create() })
		if err != nil {
			return 0, err
		}
		if s.abandoned {
			s.unlocked(func() { err = file.Close() })
			return 0, errors.Join(errAbandoned, err)
		}
		s.file = file
	}
	s.unlocked(func() { n, err = file.WriteAt(p, offset) })
	s.written, s.sums[0] = offset+int64(n), crc32c.Extend(s.sums[0], p[:n])
	return n, err
}

// unspill reads from the file and verifies it. The backup's checksums are computed later, and would hide
// damage here.
func (s *Spool) unspill(p []byte) (n int, err error) {
	file, offset := s.file, s.taken
	p = p[:min(int64(len(p)), s.written-offset)]
	s.unlocked(func() { n, err = file.ReadAt(p, offset) })
	if n < len(p) {
		return 0, cmp.Or(s.failure, fmt.Errorf("its temporary file cannot be read: %v", err)) // io.EOF would end the state
	}
	s.taken, s.sums[1] = offset+int64(n), crc32c.Extend(s.sums[1], p)
	if s.taken == s.written && s.sums[0] != s.sums[1] {
		return 0, errors.New("its temporary file does not hold what was written")
	}
	return n, nil
}

// End says that nothing follows. The reader gets err after everything that was written. Only the first call counts.
func (s *Spool) End(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.end == nil {
		s.end = err
	}
	s.changed.Broadcast()
}

// Len returns how many bytes are unread.
func (s *Spool) Len() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int64(s.bytes) + s.written - s.taken
}

// Read blocks until bytes are available or the spool has ended.
func (s *Spool) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for {
		switch {
		case s.failure != nil:
			return 0, s.failure
		case len(s.pieces) > 0:
			n := copy(p, s.pieces[0][s.from:])
			s.bytes -= n
			if s.from += n; s.from == len(s.pieces[0]) {
				s.free = append(s.free, s.pieces[0][:0])
				s.pieces, s.from = s.pieces[1:], 0
			}
			s.changed.Broadcast()
			return n, nil
		case s.taken < s.written:
			return s.unspill(p)
		case s.end != nil:
			return 0, s.end
		}
		s.changed.Wait()
	}
}

// Close ends reading, and removes the file. Later writes fail.
func (s *Spool) Close() error {
	s.mu.Lock()
	file := s.file
	s.abandoned, s.pieces, s.free, s.file = true, nil, nil, nil
	s.changed.Broadcast()
	s.mu.Unlock()
	if file == nil {
		return nil
	}
	return file.Close()
}
