package wal

import (
	"errors"
	"fmt"
	"io"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/wire/crc32c"
)

// ErrCompacted is returned by Read for entries that were compacted.
var ErrCompacted = errors.New("the entries were compacted")

// maxGap is the largest gap between two bodies that one read spans.
const maxGap = 4 << 10

// fileRange is a range of one file that holds the bodies of several runs.
type fileRange struct {
	segment *segment
	locks   bool // it holds the read lock of the segment
	offset  int64
	length  int64
	spans   []span
	terms   []uint64
}

// Read returns the runs that hold the entries from first to last. It stops at about
// maxBytes, but returns at least one run. The first run may begin before first. Read
// may be called from any goroutine. It neither waits for a running Append nor sees
// its entries.
//
// The error matches ErrCompacted if first was compacted. It is a *CorruptError if the bytes are damaged.
func (l *Log) Read(first, last uint64, maxBytes int) ([]Run, error) {
	ranges, err := l.locate(first, last, maxBytes)
	if err != nil {
		return nil, err
	}
	return readRanges(ranges)
}

// readRanges returns the runs in the ranges, and unlocks their files.
func readRanges(ranges []fileRange) (runs []Run, err error) {
	defer unlockFiles(ranges)
	for _, p := range ranges {
		if runs, err = p.read(runs); err != nil {
			return nil, p.segment.noteDamage(err)
		}
	}
	return runs, nil
}

// locate returns the ranges to read. Their files stay open until unlockFiles is called.
func (l *Log) locate(first, last uint64, maxBytes int) ([]fileRange, error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	x := &l.index
	if err := x.checkRead(first, last); err != nil {
		return nil, err
	}
	plan := readPlan{maxBytes: maxBytes}
	for n, k := x.find(first); n < len(x.segments); n, k = n+1, 0 {
		s := x.segments[n]
		for _, next := range s.spans[k:] {
			if next.first > last || !plan.add(&x.outline, s.segment, next) {
				return plan.ranges, nil
			}
		}
	}
	return plan.ranges, nil
}

// checkRead returns an error unless the log keeps the entries from first to last.
func (x *outline) checkRead(first, last uint64) error {
	switch {
	case first <= x.compacted.Index:
		return fmt.Errorf("%w: entry %d is asked for, the log begins behind %d", ErrCompacted, first, x.compacted.Index)
	case first > last || last > x.last.Index:
		return fmt.Errorf("entries %d to %d are asked for, the log ends at %d", first, last, x.last.Index)
	}
	return nil
}

// readPlan collects the ranges of one read.
type readPlan struct {
	ranges          []fileRange
	bytes, maxBytes int
}

// add adds a span of the log x, and locks its file. It reports false if the plan is full.
func (r *readPlan) add(x *outline, s *segment, next span) bool {
	gap, near := gapBefore(r.ranges, s, next)
	size := int(gap) + int(next.length)
	if len(r.ranges) > 0 && r.bytes+size > r.maxBytes {
		return false
	}
	r.bytes += size
	if !near {
		locks := !r.hasLocked(s)
		if locks {
			s.use.RLock()
		}
		r.ranges = append(r.ranges, fileRange{segment: s, locks: locks, offset: int64(next.offset)})
	}
	p := &r.ranges[len(r.ranges)-1]
	p.length += int64(size)
	p.spans = append(p.spans, next)
	term, _ := x.termAt(next.last()) // its first one may be compacted
	p.terms = append(p.terms, term)
	return true
}

// hasLocked reports whether an earlier range holds the lock of a file. A second read lock would wait for
// a pending close.
func (r *readPlan) hasLocked(s *segment) bool {
	for i := len(r.ranges) - 1; i >= 0; i-- {
		if r.ranges[i].segment == s {
			return true
		}
	}
	return false
}

// unlockFiles allows the files to be closed.
func unlockFiles(ranges []fileRange) {
	for _, p := range ranges {
		if p.locks {
			p.segment.use.RUnlock()
		}
	}
}

// gapBefore returns the number of bytes between the last range and a span, and whether one read should
// cover both.
func gapBefore(ranges []fileRange, s *segment, next span) (gap int64, near bool) {
	if len(ranges) == 0 {
		return 0, false
	}
	p := ranges[len(ranges)-1]
	gap = int64(next.offset) - (p.offset + p.length)
	if p.segment != s || gap < 0 || gap > maxGap {
		return 0, false
	}
	return gap, true
}

// read reads the range, verifies its runs and appends them to runs.
func (p fileRange) read(runs []Run) ([]Run, error) {
	bytes, err := p.load()
	if err != nil {
		return nil, err
	}
	for i, s := range p.spans {
		body := p.body(bytes, s)
		if err := p.segment.checkBody(s, body); err != nil {
			return nil, err
		}
		runs = append(runs, Run{Term: p.terms[i], First: s.first, Count: int(s.count), Total: int(s.total), Body: body})
	}
	return runs, nil
}

// load returns the bytes of the range, unverified.
func (p fileRange) load() ([]byte, error) {
	bytes := make([]byte, p.length)
	return bytes, p.segment.readAt(bytes, p.offset)
}

// body returns the part of the loaded bytes that belongs to a span.
func (p fileRange) body(bytes []byte, s span) []byte {
	start := int64(s.offset) - p.offset
	return bytes[start : start+int64(s.length) : start+int64(s.length)]
}

// readAt fills b with bytes that were written.
func (s *segment) readAt(b []byte, offset int64) error {
	if n, err := s.file.ReadAt(b, offset); err == io.EOF && n < len(b) {
		return vfs.Corruptf(s.name, offset+int64(n), "it ends there, before entries that were written")
	} else if n < len(b) {
		return fmt.Errorf("%s: %w", s.name, err)
	}
	return nil
}

// checkBody returns a *CorruptError unless body is what was written for a span.
func (s *segment) checkBody(run span, body []byte) error {
	if run.isLost() {
		return lostError(s, run)
	}
	if crc32c.Checksum(body) != run.checksum {
		return damageError(s, run)
	}
	return nil
}

func damageError(in *segment, s span) error {
	return vfs.Corruptf(in.name, int64(s.offset), "entries %d to %d are not what was written", s.first, s.last())
}
