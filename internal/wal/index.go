package wal

import (
	"bytes"
	"fmt"
	"slices"
	"sort"
	"sync"

	"github.com/raft/raft/internal/vfs"
)

// Position identifies an entry of the log.
type Position struct{ Index, Term uint64 }

// TermStart says that the entries from First up to the next TermStart belong to Term.
type TermStart struct{ First, Term uint64 }

// index describes the log in memory, and locates its entries in the segments.
type index struct {
	summary
	terms    []TermStart // of the entries after the compacted one
	segments []*segment  // oldest first
}

// segment is one file of the log.
type segment struct {
	header
	name string
	file vfs.File
	end  uint64 // the last index of the log as of this segment's last entry

	filled int64 // where its durable batches end; guarded by the log's mu

	// written is the offset up to which the file is known to have been written before.
	// The appending goroutine owns it.
	written int64

	// spans are the runs in this segment that were not replaced, in order.
	spans []span

	// use is held for reading while the file is read, and for writing while it is
	// closed.
	use sync.RWMutex
}

// span is a run of entries in a segment.
type span struct {
	first    uint64
	count    uint32 // of entries that were not replaced
	total    uint32 // of entries in the body
	offset   uint32 // of the body
	length   uint32 // of the body
	checksum uint32 // of the body
}

func (s span) last() uint64 { return s.first + uint64(s.count) - 1 }

// termAt returns the term of an entry. It reports false unless i is between the compacted entry and the
// last one, inclusive.
func (x *index) termAt(i uint64) (uint64, bool) {
	switch {
	case i == x.last.Index:
		return x.last.Term, true
	case i == x.compacted.Index:
		return x.compacted.Term, true
	case i > x.last.Index:
		return 0, false
	}
	after := sort.Search(len(x.terms), func(n int) bool { return x.terms[n].First > i })
	if after == 0 {
		return 0, false
	}
	return x.terms[after-1].Term, true
}

// completeRecords fills in the compaction, truncation and commit index that a batch needs for the current
// log.
func (x *index) completeRecords(r *records, compact Position, commit uint64) {
	end := x.last.Index
	if compact.Index > x.compacted.Index {
		r.compact = compact
		if term, known := x.termAt(compact.Index); !known || term != compact.Term {
			r.truncate, r.last = known, x.commit // so that the log ends before the compaction point
			end = compact.Index
		}
	}
	if n := len(r.runs); n > 0 {
		if first := r.runs[0].first; first <= end {
			r.truncate, r.last = true, first-1
		}
		end = r.runs[n-1].last()
	}
	if commit = min(commit, end); commit > x.commit {
		r.commit = commit
	}
}

// check returns an error if a batch does not fit the log.
func (x *index) check(r *records) error {
	last := x.last
	if r.truncate {
		if r.last >= last.Index || r.last < x.commit || r.last < x.compacted.Index {
			return fmt.Errorf("it cuts the log behind entry %d, which ends at %d and is committed up to %d", r.last, last.Index, x.commit)
		}
		last.Index = r.last
		last.Term, _ = x.termAt(r.last)
	}
	if r.compact != (Position{}) {
		if err := x.checkCompaction(r.compact, last.Index); err != nil {
			return err
		}
		if r.compact.Index >= last.Index {
			last = r.compact
		}
	}
	for _, run := range r.runs {
		if run.count == 0 || run.first != last.Index+1 || run.term < last.Term || run.first > maxNumber {
			return fmt.Errorf("it has %d entries of term %d at index %d behind entry %d of term %d",
				run.count, run.term, run.first, last.Index, last.Term)
		}
		last = Position{run.last(), run.term}
	}
	if r.commit != 0 && (r.commit < x.commit || r.commit > last.Index) {
		return fmt.Errorf("it moves the commit index from %d to %d in a log that ends at %d", x.commit, r.commit, last.Index)
	}
	return nil
}

// checkCompaction checks a compaction against the log as truncated after last.
func (x *index) checkCompaction(to Position, last uint64) error {
	if to.Index <= x.compacted.Index || to.Index > maxNumber {
		return fmt.Errorf("it compacts up to entry %d a log that is compacted up to %d", to.Index, x.compacted.Index)
	}
	if term, known := x.termAt(to.Index); known && to.Index <= last && term != to.Term {
		return fmt.Errorf("it compacts up to entry %d of term %d, which is of term %d", to.Index, to.Term, term)
	}
	return nil
}

// apply adds a checked batch to the index. Its bodies start at offset in s.
func (x *index) apply(r *records, s *segment, offset int64) {
	if r.state != nil {
		x.state = bytes.Clone(r.state)
	}
	if r.truncate {
		x.truncate(r.last)
	}
	if r.compact != (Position{}) {
		x.compact(r.compact)
	}
	for _, run := range r.runs {
		s.spans = append(s.spans, span{run.first, run.count, run.count, uint32(offset), run.length, run.checksum})
		offset += int64(run.length)
		if len(x.terms) == 0 || x.terms[len(x.terms)-1].Term != run.term {
			x.terms = append(x.terms, TermStart{run.first, run.term})
		}
		x.last = Position{run.last(), run.term}
	}
	s.end = x.last.Index
	x.commit = max(x.commit, r.commit)
}

// truncate discards the entries after last.
func (x *index) truncate(last uint64) {
	term, _ := x.termAt(last)
	x.last = Position{last, term}
	for len(x.terms) > 0 && x.terms[len(x.terms)-1].First > last {
		x.terms = x.terms[:len(x.terms)-1]
	}
	for _, s := range slices.Backward(x.segments) {
		if s.end <= last {
			return
		}
		s.end = last
		for len(s.spans) > 0 && s.spans[len(s.spans)-1].first > last {
			s.spans = s.spans[:len(s.spans)-1]
		}
		if n := len(s.spans); n > 0 && s.spans[n-1].last() > last {
			s.spans[n-1].count = uint32(last - s.spans[n-1].first + 1)
		}
	}
}

// compact discards the entries up to a position. If the log ends earlier, it restarts after that position.
func (x *index) compact(to Position) {
	x.compacted = to
	x.commit = max(x.commit, to.Index)
	if to.Index >= x.last.Index {
		x.last = to
		x.terms = nil
	}
	kept := sort.Search(len(x.terms), func(n int) bool { return x.terms[n].First > to.Index+1 })
	if kept > 0 {
		x.terms = slices.Clone(x.terms[kept-1:])
		x.terms[0].First = to.Index + 1
	}
	for _, s := range x.segments {
		s.spans = s.spans[sort.Search(len(s.spans), func(n int) bool { return s.spans[n].last() > to.Index }):]
	}
}

// popObsolete removes the fully compacted segments from the index, and returns them. The header of a later
// segment repeats everything but their entries.
func (x *index) popObsolete() []*segment {
	n := 0
	for n < len(x.segments)-1 && x.segments[n].end <= x.compacted.Index {
		n++
	}
	out := x.segments[:n:n]
	x.segments = x.segments[n:]
	return out
}

// firstMissing returns the first entry that the log should have but lacks, or 0 if it is complete.
func (x *index) firstMissing() uint64 {
	next := x.compacted.Index + 1
	for _, s := range x.segments {
		for _, span := range s.spans {
			if span.first > next {
				return next
			}
			next = max(next, span.last()+1)
		}
	}
	if next <= x.last.Index {
		return next
	}
	return 0
}

// find returns the slice indexes of the segment and of the span that hold an entry.
func (x *index) find(i uint64) (int, int) {
	n := sort.Search(len(x.segments), func(n int) bool { return x.segments[n].end >= i })
	spans := x.segments[n].spans
	return n, sort.Search(len(spans), func(k int) bool { return spans[k].last() >= i })
}
