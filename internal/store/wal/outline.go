package wal

import (
	"bytes"
	"fmt"
	"slices"
	"sort"

	"github.com/raft/raft/internal/wire/crc32c"
)

// Position identifies an entry of the log.
type Position struct{ Index, Term uint64 }

// TermStart says that the entries from First up to the next TermStart belong to Term.
type TermStart struct{ First, Term uint64 }

// outline describes one log in memory, without the places of its entries.
type outline struct {
	summary
	terms []TermStart // of the entries after the compacted one
}

// termAt returns the term of an entry. It reports false unless i is between the compacted entry and the
// last one, inclusive.
func (x *outline) termAt(i uint64) (uint64, bool) {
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

// contents returns a copy.
func (x *outline) contents() Contents {
	return Contents{State: bytes.Clone(x.state), Commit: x.commit, Compacted: x.compacted, Last: x.last, Terms: append([]TermStart(nil), x.terms...)}
}

// prepare sets r to the records of a batch. It returns an error if the batch does not fit the log.
func (x *outline) prepare(r *records, b *Batch) error {
	*r = records{state: b.State, runs: r.runs[:0]}
	for _, run := range b.Runs {
		if int64(run.Count) != int64(uint32(run.Count)) || int64(len(run.Body)) > maxSegmentBytes {
			return fmt.Errorf("a run of %d entries in %d bytes is too large for a log", run.Count, len(run.Body))
		}
		if !run.Summed {
			run.Sum = crc32c.Checksum(run.Body)
		}
		r.runs = append(r.runs, runRecord{run.Term, run.First, uint32(run.Count), uint32(len(run.Body)), run.Sum})
	}
	if len(b.State) > maxStateBytes {
		return fmt.Errorf("a state of %d bytes is too large for a log, which takes %d", len(b.State), maxStateBytes)
	}
	x.completeRecords(r, b.Compact, b.Commit)
	if err := x.check(r); err != nil {
		return fmt.Errorf("batch does not fit the log: %w", err)
	}
	return nil
}

// completeRecords fills in the compaction, truncation and commit index that a batch needs for the current
// log.
func (x *outline) completeRecords(r *records, compact Position, commit uint64) {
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
func (x *outline) check(r *records) error {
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
func (x *outline) checkCompaction(to Position, last uint64) error {
	if to.Index <= x.compacted.Index || to.Index > maxNumber {
		return fmt.Errorf("it compacts up to entry %d a log that is compacted up to %d", to.Index, x.compacted.Index)
	}
	if term, known := x.termAt(to.Index); known && to.Index <= last && term != to.Term {
		return fmt.Errorf("it compacts up to entry %d of term %d, which is of term %d", to.Index, to.Term, term)
	}
	return nil
}

// positionsAfter returns the positions of the log after a checked batch. The state is nil.
func (x *outline) positionsAfter(r *records) summary {
	after := summary{commit: max(x.commit, r.commit, r.compact.Index), compacted: x.compacted, last: x.last}
	if r.compact != (Position{}) {
		after.compacted = r.compact
		if r.truncate || r.compact.Index >= x.last.Index {
			after.last = r.compact
		}
	}
	if n := len(r.runs); n > 0 {
		after.last = Position{r.runs[n-1].last(), r.runs[n-1].term}
	}
	return after
}

// noteTerm records the term of a kept entry. Entries may be noted in any order.
func (x *outline) noteTerm(index, term uint64) {
	i := sort.Search(len(x.terms), func(n int) bool { return x.terms[n].First > index })
	switch {
	case i > 0 && x.terms[i-1].Term == term:
		return
	case i > 0 && x.terms[i-1].First == index: // compact had to guess, because this entry was not noted yet
		i--
		x.terms[i].Term = term
	default:
		x.terms = slices.Insert(x.terms, i, TermStart{index, term})
	}
	if i+1 < len(x.terms) && x.terms[i+1].Term == term {
		x.terms = slices.Delete(x.terms, i+1, i+2)
	}
}

// truncate discards the entries after last.
func (x *outline) truncate(last uint64) {
	term, _ := x.termAt(last)
	x.last = Position{last, term}
	for len(x.terms) > 0 && x.terms[len(x.terms)-1].First > last {
		x.terms = x.terms[:len(x.terms)-1]
	}
}

// compact discards the entries up to a position. If the log ends earlier, it restarts after that position.
func (x *outline) compact(to Position) {
	x.compacted = to
	x.commit = max(x.commit, to.Index)
	if to.Index >= x.last.Index {
		x.last = to
		x.terms = x.terms[:0]
	}
	kept := sort.Search(len(x.terms), func(n int) bool { return x.terms[n].First > to.Index+1 })
	if kept > 0 {
		x.terms = slices.Delete(x.terms, 0, kept-1)
		x.terms[0].First = to.Index + 1
	}
}
