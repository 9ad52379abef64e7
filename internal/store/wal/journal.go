package wal

import (
	"cmp"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/store/vfs"
)

// journal is a sequence of batches in segment files. It does not interpret their records.
type journal struct {
	fs      vfs.FS
	volume  *vfs.Volume // fs, with Options.KeepsReserve
	dir     string
	options Options
	lock    io.Closer
	catalog catalog

	// Owned by the goroutine that appends.
	position   int64    // in the last segment, where the next batch goes
	next       uint64   // its number
	previous   uint32   // the checksum of the one before
	confirmed  uint64   // next, after the last empty batch of an erasure
	failed     error    // of an earlier call; prevents further writes. Only the holder of the turn sets it
	buffer     []byte   // head and records of a batch
	pieces     [][]byte // of a batch
	spare      chan spare
	reserve    int64 // the size of the reserve at the end of the active segment
	elections  int64 // what a Shared adds to it for its keys
	usualBatch int64 // a moving average of the sizes of batches; only a Shared keeps it
	hasMarker  bool  // the file markerName exists
	ballast    ballast

	turn      chan struct{} // holds a value during an Append, a probe, Log.Shrink or a step of an erasure; guards the next two
	mostFiles int64         // the largest Room.Files so far
	probedAt  uint64        // next, at the last probe
	owesProbe atomic.Bool
	expected  atomic.Int64 // see ExpectGrowth
	probeName string       // of the file that a probe allocates

	erasing   chan struct{} // holds a value during an erasure
	releasing sync.Mutex    // held while recycled files are removed or cleared

	mu       sync.RWMutex // never held for I/O; also guards the catalog
	segments []*segment   // oldest first; written by the goroutine that appends

	recycled   []spare        // guarded by mu: files of removed segments
	removals   []*segment     // guarded by mu: to be removed, oldest first
	removing   bool           // guarded by mu: removeAll is running
	removeErr  error          // guarded by mu
	background sync.WaitGroup // waits for spares
	remover    sync.WaitGroup // waits for removeAll
	closing    chan struct{}  // closed to end waits for descriptors

	spareBytes  atomic.Int64          // the size of the file in spare; 0 if there is none
	awaitsSpare atomic.Bool           // an Append needs the next file
	shortage    atomic.Pointer[error] // why that file cannot be created yet
	lacksBlocks atomic.Bool           // allocated space has refused a write since the ballast was renewed
}

// catalog is what a journal needs of the index that its records build.
type catalog interface {
	// base returns what the header of the next segment must repeat.
	base() base
	// addSegment announces the segment that holds the following batches.
	addSegment(s *segment)
}

// open locks a directory, replays its batches, and prepares for appending.
func (j *journal) open(fs vfs.FS, dir string, options Options, replay replayer) error {
	if err := j.lockDir(fs, dir, options, replay.target()); err != nil {
		return err
	}
	if err := j.start(replay); err != nil {
		return errors.Join(err, j.release())
	}
	return nil
}

// lockDir makes a journal without segments, which must be released.
func (j *journal) lockDir(fs vfs.FS, dir string, options Options, c catalog) error {
	if options.SegmentBytes == 0 {
		options.SegmentBytes = 32 << 20
	}
	if options.SegmentBytes < 1<<10 || options.SegmentBytes > maxSegmentBytes {
		return fmt.Errorf("a segment of %d bytes: want %d to %d", options.SegmentBytes, 1<<10, maxSegmentBytes)
	}
	if options.Random == nil {
		options.Random = systemRandom
	}
	if options.MustExist || options.ReadOnly {
		if err := checkExists(fs, dir); err != nil {
			return err
		}
	}
	if err := fs.MkdirAll(dir); err != nil {
		return err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return err
	}
	j.init(fs, dir, options, lock, c)
	return nil
}

func (j *journal) init(fs vfs.FS, dir string, options Options, lock io.Closer, c catalog) {
	*j = journal{fs: fs, dir: dir, options: options, lock: lock, catalog: c, next: 1, closing: make(chan struct{}), turn: make(chan struct{}, 1)}
	j.erasing = make(chan struct{}, 1)
	if options.KeepsReserve {
		j.volume = vfs.VolumeOf(fs, dir)
		j.probeName = j.path(fileName(probeSpare, spareSuffix))
		j.fs = j.volume
	}
}

// start recovers the existing files, and creates those that a new log lacks.
func (j *journal) start(replay replayer) error {
	if err := j.openBallast(); err != nil {
		return err
	}
	if err := j.recover(replay); err != nil {
		return err
	}
	if j.options.ReadOnly {
		j.failed = errReadOnly
		return nil
	}
	j.sizeReserve()
	if len(j.segments) == 0 {
		if err := j.addSegment(1, 0); err != nil {
			return err
		}
	}
	if err := j.createMarker(); err != nil {
		return err
	}
	j.renewBallast()
	j.startSpare()
	return nil
}

func (j *journal) sizeReserve() {
	if space := j.space(); space.IsKnown() {
		j.reserve = j.reserveFor(space.Total)
	}
}

// checkExists returns ErrNoLog if a directory has never held a log.
func checkExists(fs vfs.FS, dir string) error {
	names, err := fs.List(dir)
	if err != nil && !errors.Is(err, iofs.ErrNotExist) {
		return err
	}
	for _, name := range names {
		if _, ok := fileNumber(name, segmentSuffix); ok || name == markerName {
			return nil
		}
	}
	return ErrNoLog
}

// Segments returns how many files hold the log. It may be called from any goroutine.
func (j *journal) Segments() int {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return len(j.segments)
}

func systemRandom() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// Err returns the error that prevents appending, or nil. It is for the goroutine that appends.
func (j *journal) Err() error {
	j.mu.RLock()
	defer j.mu.RUnlock()
	return cmp.Or(j.failed, j.removeErr)
}

// fail records err, which prevents further writes.
func (j *journal) fail(err error) error {
	j.failed = err
	return err
}

// active is the segment that is written to.
func (j *journal) active() *segment { return j.segments[len(j.segments)-1] }

// CheckName returns a *CorruptError if the file that is written to was cut short, deleted, moved or replaced.
// Every Append checks that after its sync. CheckName may be called from any goroutine.
func (j *journal) CheckName() error {
	active := func() *segment {
		j.mu.RLock()
		defer j.mu.RUnlock()
		return j.active()
	}
	s := active()
	s.use.RLock() // an erasure may replace the file
	err := s.checkName()
	s.use.RUnlock()
	if s == active() { // otherwise compaction may have removed it
		return err
	}
	return nil
}

// Shortage returns the system's error while an Append waits for a file descriptor, and otherwise
// nil. It may be called from any goroutine.
func (j *journal) Shortage() error {
	if err := j.shortage.Load(); err != nil && j.awaitsSpare.Load() {
		return *err
	}
	return nil
}

// CancelWaits ends any wait for a file descriptor, so that an Append which needs a new file fails. It may be
// called while Append runs, by a caller that is about to close the log.
func (j *journal) CancelWaits() {
	select {
	case <-j.closing:
	default:
		close(j.closing)
	}
}

// Close marks the log as complete, so that any later loss is noticed, and releases the directory. It also
// returns the error of an earlier Append.
func (j *journal) Close() error {
	j.CancelWaits()
	j.turn <- struct{}{}
	defer j.endTurn()
	err := j.Err()
	if err == nil {
		j.beginBatch()
		_, err = j.writeBatch()
	}
	j.failed = errClosed
	return errors.Join(err, j.release())
}

// Abandon releases the directory without writing to the log. It is for a caller that
// finds that the log is not its own.
func (j *journal) Abandon() error {
	j.turn <- struct{}{}
	defer j.endTurn()
	j.failed = errClosed
	return j.release()
}

var (
	errClosed   = errors.New("the log is closed")
	errReadOnly = errors.New("the log was opened to be read only")
)

// release waits for the background work, and closes all files and the lock.
func (j *journal) release() error {
	j.CancelWaits()
	j.background.Wait()
	j.remover.Wait()
	err := j.dropSpares()
	if j.ballast.file != nil {
		err = errors.Join(err, j.ballast.file.Close())
	}
	for _, s := range append(j.removals, j.segments...) {
		s.use.Lock()
		err = errors.Join(err, s.file.Close())
		s.use.Unlock()
	}
	return errors.Join(err, j.lock.Close())
}
