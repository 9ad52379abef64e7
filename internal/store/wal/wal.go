package wal

import (
	"errors"

	"github.com/raft/raft/internal/store/vfs"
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
	// that finds no space fails with ErrNoSpace, and the log stays usable.
	KeepsReserve bool

	// ReadOnly reads, checks and syncs a log without changing it. The leftovers of a crash
	// stay, and Append fails. Like MustExist, it creates no log.
	ReadOnly bool

	evenSegments      bool  // files do not shrink with the free space, so that the contents of one fit another
	firstSegmentBytes int64 // for tests; 0: the constant firstSegmentBytes
}

// ErrNoLog is returned by Open with MustExist or ReadOnly if the directory has never held a log.
var ErrNoLog = errors.New("there is no log")

// CorruptError reports where a log is damaged.
type CorruptError = vfs.CorruptError

// Log is an open log. Append and Close are called from one goroutine at a time,
// Read from any.
type Log struct {
	journal
	records records // owned by the goroutine that appends
	index   index   // guarded by mu; written by the goroutine that appends
}

// Open opens the log in a directory, and locks it until Close. It creates the directory if needed. The
// error matches vfs.ErrLocked if the log is already open. It is a *CorruptError if the log is damaged, and
// then no file was changed.
func Open(fs vfs.FS, dir string, options Options) (*Log, Contents, error) {
	l := new(Log)
	if err := l.open(fs, dir, options, &logReplay{index: &l.index}); err != nil {
		return nil, Contents{}, err
	}
	if !options.ReadOnly {
		l.removeCompacted()
	}
	return l, l.Contents(), nil
}

// Contents returns what is durable at present. It may be called from any
// goroutine.
func (l *Log) Contents() Contents {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.index.contents()
}

// Append makes a batch durable, atomically, before it returns. The bodies must not change while it runs.
// The space of compacted entries is freed later, in whole segments.
//
// After an error from the disk all further appends fail, because the fate of the bytes is unknown until
// the log is opened again. A batch that does not fit the log is also an error, but changes nothing.
func (l *Log) Append(b Batch) error {
	l.beginAppend()
	defer l.endTurn()
	if err := l.Err(); err != nil {
		return err
	}
	if err := l.leaveDamagedSegment(); err != nil {
		return l.fail(err)
	}
	r := &l.records
	if err := l.index.prepare(r, &b); err != nil || r.empty() {
		return err
	}
	l.beginBatch()
	l.buffer = r.appendTo(l.buffer)
	for _, run := range b.Runs {
		l.pieces = append(l.pieces, run.Body)
	}
	bodies, err := l.writeBatch()
	if err != nil {
		return err
	}
	l.mu.Lock()
	l.index.apply(r, bodies)
	l.mu.Unlock()
	if r.compact != (Position{}) {
		l.removeCompacted()
	}
	return nil
}

// leaveDamagedSegment ends the active segment if it is damaged. Open would refuse it, and compaction removes only the
// segments before the active one. Without space for another file the next Append tries again.
func (l *Log) leaveDamagedSegment() error {
	if !l.active().isDamaged.Load() {
		return nil
	}
	err := l.switchSegment(0)
	if err == nil {
		l.removeCompacted()
	}
	if errors.Is(err, ErrNoSpace) {
		return nil
	}
	return err
}

// removeCompacted removes the segments whose entries are all compacted.
func (l *Log) removeCompacted() {
	l.mu.Lock()
	n := l.index.popObsolete()
	l.mu.Unlock()
	l.removeOldest(n)
}
