package wal

import (
	"bytes"
	"io"
	"slices"

	"github.com/raft/raft/internal/store/vfs"
)

// This file reads logs that Open refuses. It changes no file. The caller must lock the directory.

// segmentNumbers returns the numbers of the segments in a directory, in order.
func segmentNumbers(fs vfs.FS, dir string) []uint64 {
	numbers, _ := existingSegments(fs, dir) // Open has reported the error
	return numbers
}

// replayPart reads segments up to the first damage or gap. It returns a log of what came before, even with
// an error. The caller must abandon that log.
func replayPart(fs vfs.FS, dir string, numbers []uint64) (l *Log, err error) {
	l = new(Log)
	l.init(fs, dir, Options{}, io.NopCloser(nil), &l.index)
	l.failed = errReadOnly
	r, all := newRecovery(&l.journal, &logReplay{index: &l.index}), segmentNumbers(fs, dir)
	for _, number := range numbers {
		isLast := !slices.Contains(all, number+1)
		if err := r.replay(number, isLast); err != nil || isLast {
			return l, err
		}
	}
	return l, nil
}

// Salvage returns the last readable state of a damaged log, or nil. That state may be outdated.
func Salvage(fs vfs.FS, dir string) []byte {
	for _, number := range slices.Backward(segmentNumbers(fs, dir)) {
		l, _ := replayPart(fs, dir, []uint64{number})
		_ = l.Abandon() // it was only read
		if l.index.state != nil {
			return l.index.state
		}
	}
	return nil
}

// Damage returns the first damage in each segment. It may report the same damage twice.
func Damage(fs vfs.FS, dir string) (found []error) {
	numbers := segmentNumbers(fs, dir)
	for i := range numbers {
		l, err := replayPart(fs, dir, numbers[i:min(i+2, len(numbers))]) // only the next segment shows where this one ends
		_ = l.Abandon()                                                  // it was only read
		if err != nil {
			found = append(found, err)
		}
	}
	return found
}

// UpToDamage returns the log as it was before its first damaged batch. The caller may only read it, and
// must abandon it. Entries before its first segment count as compacted, and so do those that were erased.
func UpToDamage(fs vfs.FS, dir string) *Log {
	l, _ := replayPart(fs, dir, segmentNumbers(fs, dir))
	x := &l.index
	absent := x.last.Index
	for _, s := range x.segments {
		if i := slices.IndexFunc(s.spans, s.isUnerased); i >= 0 {
			absent = min(absent, s.spans[i].first-1)
			break
		}
	}
	x.compacted.Index = max(x.compacted.Index, absent)
	return l
}

func (s *segment) isUnerased(run span) bool {
	body := make([]byte, run.length)
	return len(body) <= 4 || s.readAt(body, int64(run.offset)) != nil || !bytes.Equal(body, run.body().blank())
}
