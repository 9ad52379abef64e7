package wal

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	iofs "io/fs"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/vfs"
)

// Run is a sequence of consecutive entries of one term. The log does not interpret Body.
type Run struct {
	Term  uint64
	First uint64 // index of the first entry
	Count int    // of entries
	Total int    // set by Read: the entries in Body, of which those after the first Count were replaced
	Body  []byte

	Summed bool // for Append: Sum is the CRC-32C of Body, so Append need not compute it
	Sum    uint32
}

// Batch is what one Append makes durable. Its parts take effect in this order.
type Batch struct {
	State []byte // the caller's state; nil: unchanged
	// Compact discards the entries up to this one, and raises the commit index at
	// least to it. If the log ends earlier, or has an uncommitted entry of another
	// term there, the whole log is discarded and restarts after Compact. A position at
	// or below the previous one changes nothing.
	Compact Position
	Runs    []Run  // replace the log from Runs[0].First on
	Commit  uint64 // the commit index; capped at the last entry, and never lowered
}

// Contents is what a log holds, except the entries themselves.
type Contents struct {
	State     []byte // nil: none was ever appended
	Commit    uint64
	Compacted Position    // the entry before the first one that is kept
	Last      Position    // the last entry, or Compacted
	Terms     []TermStart // of the entries that are kept
}

// Options configure a log. The zero value is ready to use.
type Options struct {
	// SegmentBytes is the size to which segment files grow. The first has at most half a MiB, and each
	// later one is twice as large. A batch that does not fit gets a larger file. The default is 32 MiB.
	SegmentBytes int64

	// Inline does all work on the calling goroutine, so that the files are deterministic.
	Inline bool

	// Random returns random numbers. If it is nil, the log uses crypto/rand.
	Random func() uint64

	// MustExist makes Open return ErrNoLog, and create nothing, if the directory has never held a log.
	MustExist bool

	// Prewrite writes zeros into the fresh space after a batch, enough for many batches. A sync
	// takes up to twice as long on space that is only reserved. If the file system reserves
	// none, the disk may be full half a MiB earlier.
	Prewrite bool

	// KeepsReserve makes the log fit its files to the volume, and keep a reserve in the active one. A batch
	// that finds no room fails with ErrNoRoom, and the log stays usable.
	KeepsReserve bool

	// ReadOnly reads and checks a log without changing it. The leftovers of a crash
	// stay, and Append fails. Like MustExist, it creates no log.
	ReadOnly bool

	firstSegmentBytes int64 // for tests; 0: the constant firstSegmentBytes
}

// ErrNoLog is returned by Open with MustExist or ReadOnly if the directory has never held a log.
var ErrNoLog = errors.New("there is no log")

// CorruptError reports where a log is damaged.
type CorruptError = vfs.CorruptError

// Log is an open log. Append and Close are called from one goroutine at a time,
// Read from any.
type Log struct {
	fs      vfs.FS
	dir     string
	options Options
	lock    io.Closer

	// Owned by the goroutine that appends.
	position  int64  // in the last segment, where the next batch goes
	next      uint64 // its number
	previous  uint32 // the checksum of the one before
	failed    error  // of an earlier call; prevents further writes
	records   records
	buffer    []byte   // head and records of a batch
	pieces    [][]byte // of a batch
	spare     chan spare
	reserve   int64 // the size of the reserve at the end of the active segment
	hasMarker bool  // the file markerName exists

	mu    sync.RWMutex // never held for I/O
	index index        // written by the goroutine that appends

	recycled   []spare    // guarded by mu: files of removed segments
	removals   []*segment // guarded by mu: to be removed, oldest first
	removing   bool       // guarded by mu: removeAll is running
	removeErr  error      // guarded by mu
	background sync.WaitGroup
	closing    chan struct{} // closed to end waits for descriptors

	spareBytes  atomic.Int64          // the size of the file in spare; 0 if there is none
	awaitsSpare atomic.Bool           // an Append needs the next file
	shortage    atomic.Pointer[error] // why that file cannot be created yet
}

// Open opens the log in a directory, and locks it until Close. It creates the directory if needed. The
// error matches vfs.ErrLocked if the log is already open. It is a *CorruptError if the log is damaged, and
// then no file was changed.
func Open(fs vfs.FS, dir string, options Options) (*Log, Contents, error) {
	if options.SegmentBytes == 0 {
		options.SegmentBytes = 32 << 20
	}
	if options.SegmentBytes < 1<<10 || options.SegmentBytes > maxSegmentBytes {
		return nil, Contents{}, fmt.Errorf("a segment of %d bytes: want %d to %d", options.SegmentBytes, 1<<10, maxSegmentBytes)
	}
	if options.Random == nil {
		options.Random = systemRandom
	}
	if options.MustExist || options.ReadOnly {
		if err := checkExists(fs, dir); err != nil {
			return nil, Contents{}, err
		}
	}
	if err := fs.MkdirAll(dir); err != nil {
		return nil, Contents{}, err
	}
	lock, err := fs.Lock(dir)
	if err != nil {
		return nil, Contents{}, err
	}
	l := &Log{fs: fs, dir: dir, options: options, lock: lock, next: 1, closing: make(chan struct{})}
	if err := l.open(); err != nil {
		return nil, Contents{}, errors.Join(err, l.release())
	}
	return l, l.Contents(), nil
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

// Contents returns what is durable at present. It may be called from any
// goroutine.
func (l *Log) Contents() Contents {
	l.mu.RLock()
	defer l.mu.RUnlock()
	x := &l.index
	return Contents{State: bytes.Clone(x.state), Commit: x.commit, Compacted: x.compacted, Last: x.last, Terms: slices.Clone(x.terms)}
}

// Segments returns how many files hold the log. It may be called from any goroutine.
func (l *Log) Segments() int {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return len(l.index.segments)
}

func systemRandom() uint64 {
	var b [8]byte
	rand.Read(b[:]) // never fails
	return binary.BigEndian.Uint64(b[:])
}

// open recovers the existing files, and prepares for appending.
func (l *Log) open() error {
	if err := l.recover(); err != nil {
		return err
	}
	if l.options.ReadOnly {
		l.failed = errReadOnly
		return nil
	}
	if space := l.space(); space.IsKnown() {
		l.reserve = l.reserveFor(space.Total)
	}
	if len(l.index.segments) == 0 {
		if err := l.addSegment(1, 0); err != nil {
			return err
		}
	}
	if err := l.createMarker(); err != nil {
		return err
	}
	l.startSpare()
	l.remove(l.index.popObsolete())
	return nil
}

// Append makes a batch durable, atomically, before it returns. The bodies must not change while it runs.
// The space of compacted entries is freed later, in whole segments.
//
// After an error from the disk all further appends fail, because the fate of the bytes is unknown until
// the log is opened again. A batch that does not fit the log is also an error, but changes nothing.
func (l *Log) Append(b Batch) error {
	if err := l.appendError(); err != nil {
		return err
	}
	r := &l.records
	*r = records{state: b.State, runs: r.runs[:0]}
	l.pieces = append(l.pieces[:0], nil) // for the head
	for _, run := range b.Runs {
		if int64(run.Count) != int64(uint32(run.Count)) || int64(len(run.Body)) > maxSegmentBytes {
			return fmt.Errorf("a run of %d entries in %d bytes is too large for a log", run.Count, len(run.Body))
		}
		if !run.Summed {
			run.Sum = crc32c.Checksum(run.Body)
		}
		r.runs = append(r.runs, runRecord{run.Term, run.First, uint32(run.Count), uint32(len(run.Body)), run.Sum})
		l.pieces = append(l.pieces, run.Body)
	}
	if len(b.State) > maxStateBytes {
		return fmt.Errorf("a state of %d bytes is too large for a log, which takes %d", len(b.State), maxStateBytes)
	}
	l.index.completeRecords(r, b.Compact, b.Commit)
	if err := l.index.check(r); err != nil {
		return fmt.Errorf("batch does not fit the log: %w", err)
	}
	if r.empty() {
		return nil
	}
	if err := l.write(r); err != nil || r.compact == (Position{}) {
		return err
	}
	l.mu.Lock()
	obsolete := l.index.popObsolete()
	l.mu.Unlock()
	l.remove(obsolete)
	return nil
}

// appendError returns the error that prevents appending, or nil.
func (l *Log) appendError() error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.failed == nil {
		l.failed = l.removeErr
	}
	return l.failed
}

// write appends a batch that was checked, with the bodies in pieces.
func (l *Log) write(r *records) error {
	l.buffer = r.appendTo(append(l.buffer[:0], make([]byte, headBytes)...))
	var bodies int64
	for _, body := range l.pieces[1:] {
		bodies += int64(len(body))
	}
	if len(l.buffer) > headBytes+maxRecordsBytes || int64(len(l.buffer))+bodies > maxSegmentBytes/2 {
		return fmt.Errorf("a batch of %d runs with %d bytes is too large for a log", len(r.runs), bodies)
	}
	h := head{
		number: l.next, syncedThrough: l.next - 1, previous: l.previous,
		recordsLength: uint32(len(l.buffer) - headBytes), bodiesLength: uint32(bodies),
		recordChecksum: crc32c.Checksum(l.buffer[headBytes:]),
	}
	if err := l.makeRoom(h.length()); errors.Is(err, ErrNoRoom) {
		return err
	} else if err != nil {
		return l.fail(err)
	}
	s := l.active()
	sum := h.encode(l.buffer, s.salt, l.position)
	l.pieces[0] = l.buffer
	prewrite := l.prewriteZeros(s, l.position+h.length())
	l.pieces = append(l.pieces, zeros[:h.length()-int64(len(l.buffer))-bodies], prewrite)
	if len(prewrite) > 0 { // they may give an emptied file its full size again
		if err := s.checkName(); err != nil {
			return l.fail(err)
		}
	}
	if err := l.writeAndSync(s, l.position); err != nil {
		return l.fail(err)
	}
	if err := s.checkName(); err != nil {
		return l.fail(err)
	}
	l.mu.Lock()
	l.index.apply(r, s, l.position+int64(len(l.buffer)))
	s.filled = l.position + h.length()
	l.mu.Unlock()
	l.position += h.length()
	l.next++
	l.previous = sum
	return nil
}

// zeros is the source of padding and of prewritten space.
var zeros [512 << 10]byte

const (
	minPrewrite = 64 << 10  // of zeros
	largeBatch  = 256 << 10 // from here on zeros cost more than a faster sync saves, on disks with little bandwidth
)

// prewriteZeros returns the zeros to write after a batch that ends at end, so that later batches overwrite
// written space. It starts with few, because many logs stay small.
func (l *Log) prewriteZeros(s *segment, end int64) []byte {
	if end <= s.written {
		return nil
	}
	n := int64(0)
	if l.options.Prewrite && end-l.position < largeBatch {
		n = min(max(end, minPrewrite), int64(len(zeros)), s.size-end)
	}
	s.written = end + n
	return zeros[:n]
}

// writeAndSync writes the pieces and syncs them.
func (l *Log) writeAndSync(s *segment, offset int64) error {
	_, err := s.file.WritevAt(l.pieces, offset)
	clear(l.pieces) // the bodies are the caller's
	if err != nil {
		return err
	}
	return s.file.Sync()
}

// fail records err, which prevents further writes.
func (l *Log) fail(err error) error {
	l.failed = err
	return err
}

// active is the segment that is written to.
func (l *Log) active() *segment { return l.index.segments[len(l.index.segments)-1] }

// CheckName returns a *CorruptError if the file that is written to was cut short, deleted, moved or replaced.
// Every Append checks that after its sync. CheckName may be called from any goroutine.
func (l *Log) CheckName() error {
	active := func() *segment {
		l.mu.RLock()
		defer l.mu.RUnlock()
		return l.active()
	}
	s := active()
	if err := s.checkName(); s == active() { // otherwise compaction may have removed it
		return err
	}
	return nil
}

// Shortage returns the system's error while an Append waits for a file descriptor, and otherwise
// nil. It may be called from any goroutine.
func (l *Log) Shortage() error {
	if err := l.shortage.Load(); err != nil && l.awaitsSpare.Load() {
		return *err
	}
	return nil
}

// CancelWaits ends any wait for a file descriptor, so that an Append which needs a new file fails. It may be
// called while Append runs, by a caller that is about to close the log.
func (l *Log) CancelWaits() {
	select {
	case <-l.closing:
	default:
		close(l.closing)
	}
}

// Close marks the log as complete, so that any later loss is noticed, and releases the directory. It also
// returns the error of an earlier Append.
func (l *Log) Close() error {
	l.CancelWaits()
	err := l.appendError()
	if err == nil {
		l.records = records{runs: l.records.runs[:0]}
		l.pieces = append(l.pieces[:0], nil)
		err = l.write(&l.records)
	}
	l.failed = errClosed
	return errors.Join(err, l.release())
}

// Abandon releases the directory without writing to the log. It is for a caller that
// finds that the log is not its own.
func (l *Log) Abandon() error {
	l.failed = errClosed
	return l.release()
}

var (
	errClosed   = errors.New("the log is closed")
	errReadOnly = errors.New("the log was opened to be read only")
)

// release waits for the background work, and closes all files and the lock.
func (l *Log) release() error {
	l.CancelWaits()
	l.background.Wait()
	err := l.dropSpares()
	for _, s := range append(l.removals, l.index.segments...) {
		s.use.Lock()
		err = errors.Join(err, s.file.Close())
		s.use.Unlock()
	}
	return errors.Join(err, l.lock.Close())
}
