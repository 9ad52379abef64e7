package wal

import (
	"bytes"
	"slices"
	"sort"
)

// index locates the entries of a Log in its segments.
type index struct {
	outline
	segments []*indexedSegment // oldest first
}

// indexedSegment is a segment and the entries in it.
type indexedSegment struct {
	*segment
	end   uint64     // the last index of the log as of this segment's last entry
	spans []span     // the runs in this segment that were not replaced, in order
	dead  []deadBody // of the other runs and the compacted ones, until they are erased
}

// span is a run of entries in a segment.
type span struct {
	first    uint64
	count    uint32    // of entries that were not replaced
	total    uint32    // of entries in the body
	offset   uint32    // of the body
	length   uint32    // of the body
	checksum uint32    // of the body
	segment  segmentID // set only by a Shared
}

func (s span) last() uint64 { return s.first + uint64(s.count) - 1 }

func (x *index) base() base { return base{summary: x.summary} }

func (x *index) addSegment(s *segment) {
	x.segments = append(x.segments, &indexedSegment{segment: s, end: x.last.Index})
}

// apply adds a checked batch to the index. Its bodies start at offset in the last segment.
func (x *index) apply(r *records, offset int64) {
	s := x.segments[len(x.segments)-1]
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
		s.spans = append(s.spans, span{run.first, run.count, run.count, uint32(offset), run.length, run.checksum, 0})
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
	x.outline.truncate(last)
	for _, s := range slices.Backward(x.segments) {
		if s.end <= last {
			return
		}
		s.end = last
		for len(s.spans) > 0 && s.spans[len(s.spans)-1].first > last {
			s.spans, s.dead = s.spans[:len(s.spans)-1], appendDead(s.dead, s.spans[len(s.spans)-1])
		}
		if n := len(s.spans); n > 0 && s.spans[n-1].last() > last {
			s.spans[n-1].count = uint32(last - s.spans[n-1].first + 1)
		}
	}
}

// compact discards the entries up to a position. If the log ends earlier, it restarts after that position.
func (x *index) compact(to Position) {
	x.outline.compact(to)
	for _, s := range x.segments {
		for len(s.spans) > 0 && s.spans[0].last() <= to.Index {
			s.spans, s.dead = s.spans[1:], appendDead(s.dead, s.spans[0])
		}
	}
}

// popObsolete removes the fully compacted segments from the index, and returns their number. The header of a
// later segment repeats everything but their entries.
func (x *index) popObsolete() int {
	n := 0
	for n < len(x.segments)-1 && x.segments[n].end <= x.compacted.Index {
		n++
	}
	x.segments = x.segments[n:]
	return n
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
