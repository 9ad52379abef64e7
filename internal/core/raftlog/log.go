// Package raftlog is the log as the core sees it.
package raftlog

import (
	"fmt"
	"math"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire/crc32c"
)

// Log is a [View] that can be changed.
type Log struct{ view }

type view = View

// View returns what others may know of the log. It follows later changes.
func (l *Log) View() *View { return &l.view }

// View is a log that can only be read. It knows the term of every entry that it keeps. The entries from
// CachedFrom on are in memory, and the storage has the others. Index 0, with term 0, precedes the first
// entry.
//
//	compacted   1st kept ........ CachedFrom ..... durable ......... submitted ...... last
//	  forgotten | in the storage  | and in memory  | being written | not submitted
type View struct {
	compacted           proto.EntryID    // the entry before the first one that is kept
	submittedCompaction proto.Index      // the compaction up to here was submitted to the storage
	terms               proto.TermStarts // of all entries that are kept; elements below len are never overwritten
	newest              proto.TermStart  // a copy of the last of terms, which saves most steps a cache miss
	end                 proto.Index      // the index of the last entry
	durable             proto.Index      // the last index up to which this log is on disk
	submitted           proto.Index      // the last index handed to the storage, including the write under way
	writing             proto.Index      // becomes durable when the write under way ends; a truncation lowers it

	runs        []proto.EntryRun // in memory, up to the last; messages share them, so elements below len are never overwritten
	cachedBytes int              // their weight
	evicted     int              // the weight of evicted runs that the array still refers to
	grown       uint64           // bytes of all entries ever appended
}

// New returns the log of a storage. None of its entries is in memory.
func New(state proto.StorageState) Log {
	l := Log{view{
		compacted: state.Compacted, submittedCompaction: state.Compacted.Index, end: state.Last,
		durable: state.Last, submitted: state.Last, writing: state.Last,
	}}
	l.setTerms(slices.Clip(state.Terms))
	return l
}

func (l *Log) setTerms(terms proto.TermStarts) {
	l.terms, l.newest = terms, (proto.TermStart{})
	if len(terms) > 0 {
		l.newest = terms[len(terms)-1]
	}
}

// Compacted returns the entry before the first one that is kept.
func (l *View) Compacted() proto.EntryID { return l.compacted }

// SubmittedCompaction returns up to where the storage was told to compact the log.
func (l *View) SubmittedCompaction() proto.Index { return l.submittedCompaction }

// Durable returns the last index up to which the log is on disk.
func (l *View) Durable() proto.Index { return l.durable }

// Writing returns the last index that is durable once the write under way has ended.
func (l *View) Writing() proto.Index { return l.writing }

// Submitted returns the last index that was handed to the storage.
func (l *View) Submitted() proto.Index { return l.submitted }

// Terms returns where the terms of the kept entries start.
func (l *View) Terms() proto.TermStarts { return l.terms }

// LastTermStart returns the index at which the last term of the log starts, or 0.
func (l *View) LastTermStart() proto.Index { return l.newest.First }

// Cached returns the entries in memory.
func (l *View) Cached() proto.Entries { return proto.EntriesOfRuns(l.runs) }

// CachedBytes returns the weight of the entries in memory.
func (l *View) CachedBytes() int { return l.cachedBytes }

// Grown returns the bytes of all entries that were ever appended.
func (l *View) Grown() uint64 { return l.grown }

// Last returns the index of the last entry.
func (l *View) Last() proto.Index { return l.end }

// LastTerm returns the term of the last entry.
func (l *View) LastTerm() proto.Term {
	term, _ := l.Term(l.end)
	return term
}

// FirstKept returns the index of the first entry after the compacted ones, whether there is one or not.
func (l *View) FirstKept() proto.Index { return l.compacted.Index + 1 }

// CachedFrom returns the index of the first entry in memory, or last+1 if there is none.
func (l *View) CachedFrom() proto.Index {
	if len(l.runs) == 0 {
		return l.end + 1
	}
	return l.runs[0].First
}

// IsCached reports whether the entries from index on are in memory. Each run has an entry, so for recent ones it need
// not load the oldest run.
func (l *View) IsCached(index proto.Index) bool {
	return index > l.end-proto.Index(len(l.runs)) || index >= l.CachedFrom()
}

// Term returns the term of the entry at index, and whether the log knows it. It does not know the terms of
// compacted entries but the last one.
func (l *View) Term(index proto.Index) (proto.Term, bool) {
	switch {
	case index < l.compacted.Index || index > l.end:
		return 0, false
	case index == l.compacted.Index:
		return l.compacted.Term, true
	case index >= l.newest.First:
		return l.newest.Term, true
	default:
		return l.terms.Term(index), true
	}
}

// Matches reports whether the log has an entry of that term at index. If so, it equals the other log up to
// there (thesis §3.5, Log Matching).
func (l *View) Matches(index proto.Index, term proto.Term) bool {
	have, ok := l.Term(index)
	return ok && have == term
}

// MoreUpToDate reports whether this log is more up-to-date than one that ends with that entry. The later
// term wins, then the longer log (thesis §3.6.1).
func (l *View) MoreUpToDate(index proto.Index, term proto.Term) bool {
	if l.LastTerm() != term {
		return l.LastTerm() > term
	}
	return l.Last() > index
}

// LastPossibleMatch returns the last entry at or before index whose term does not exceed term. Beyond it this log
// cannot agree with a log that has an entry of that term at index, since terms never fall along a log.
// Compacted entries are committed, so the result is never before the last of them unless index is. Then its
// term is unknown and 0.
func (l *View) LastPossibleMatch(index proto.Index, term proto.Term) (proto.Index, proto.Term) {
	index = min(index, l.Last())
	for i := l.terms.Position(index); i >= 0 && l.terms[i].Term > term; i-- {
		index = l.terms[i].First - 1
	}
	have, _ := l.Term(index)
	return index, have
}

// From is [proto.EntriesFrom] for the entries in memory.
func (l *View) From(index proto.Index, maxBytes int) proto.Entries {
	if index > l.end {
		return proto.Entries{}
	}
	if !l.IsCached(index) {
		panic(fmt.Sprintf("raft: entries from %d on are not in memory, only those from %d on", index, l.CachedFrom()))
	}
	return proto.EntriesFrom(proto.EntriesOfRuns(l.runs), index, maxBytes)
}

// AppendRun appends entries of one term.
func (l *Log) AppendRun(r proto.EntryRun) {
	if len(l.terms) == 0 || l.LastTerm() != r.Term {
		l.setTerms(append(l.terms, proto.TermStart{First: r.First, Term: r.Term}))
	}
	l.runs = append(l.runs, r)
	l.cachedBytes += runWeight(r)
	l.grown += uint64(len(r.Body))
	l.end = r.Last()
}

// ReplaceFrom appends entries after it has removed everything from their first index on. The removed entries
// stop being durable. The end of a write under way does not count for the new entries.
func (l *Log) ReplaceFrom(entries proto.Entries) error {
	first := entries.First()
	if first < l.FirstKept() || first > l.Last()+1 {
		return fmt.Errorf("%w: entries at %d do not continue a log from %d to %d", proto.ErrInvalidMessage, first, l.FirstKept(), l.Last())
	}
	if first <= l.Last() {
		l.truncate(first)
	}
	for _, r := range proto.RunsOf(entries) {
		l.AppendRun(r)
	}
	return nil
}

// truncate removes the entries from index on. Messages may still share them.
func (l *Log) truncate(index proto.Index) {
	l.end = index - 1
	n := l.terms.Position(index)
	if l.terms[n].First < index {
		n++
	}
	l.setTerms(slices.Clip(l.terms[:n]))
	l.keep(proto.RunsOf(proto.EntriesUpTo(proto.EntriesOfRuns(l.runs), l.end)))
	l.durable = min(l.durable, l.end)
	l.submitted = min(l.submitted, l.end)
	l.writing = min(l.writing, l.end)
}

// Compact forgets the entries up to the last one that a snapshot covers (§5.1). If the log has no such entry
// it conflicts with the snapshot, or ends before it. Then the snapshot replaces the whole log.
func (l *Log) Compact(to proto.EntryID) {
	if !l.Matches(to.Index, to.Term) {
		l.compacted, l.end, l.submitted = to, to.Index, to.Index
		l.setTerms(nil)
		// The next write makes this durable.
		l.durable, l.writing = min(l.durable, to.Index-1), min(l.writing, to.Index-1)
		l.keep(nil)
		return
	}
	l.compacted = to
	if n := l.terms.Position(to.Index + 1); to.Index == l.end {
		l.setTerms(nil)
	} else {
		l.setTerms(append(proto.TermStarts{{First: to.Index + 1, Term: l.terms[n].Term}}, l.terms[n+1:]...))
	}
	l.submitted = max(l.submitted, to.Index)
	if l.CachedFrom() <= to.Index {
		l.keep(proto.RunsOf(proto.EntriesFrom(proto.EntriesOfRuns(l.runs), to.Index+1, math.MaxInt)))
	}
}

// keep has only these runs in memory. It copies them, so that the old array can be freed.
func (l *Log) keep(runs []proto.EntryRun) {
	l.runs = append([]proto.EntryRun(nil), runs...)
	l.cachedBytes, l.evicted = 0, 0
	for _, r := range l.runs {
		l.cachedBytes += runWeight(r)
	}
}

// The bounds of one write. More than a storage can take at once may gather while a disk hangs.
const (
	maxWriteBytes = 64 << 20
	MaxWriteRuns  = 1 << 15
)

// IsSubmitted reports whether everything was handed to the storage.
func (l *View) IsSubmitted() bool {
	return l.submitted == l.end && l.submittedCompaction == l.compacted.Index
}

// NextWrite returns what the next write is to contain and marks it as submitted: how far the log is compacted, and
// entries. If a snapshot replaces the log, that is a write without entries.
func (l *Log) NextWrite() (compacted proto.EntryID, e proto.Entries) {
	if l.submittedCompaction < l.compacted.Index {
		compacted, l.submittedCompaction = l.compacted, l.compacted.Index
	}
	if l.durable >= compacted.Index {
		e = l.From(l.submitted+1, maxWriteBytes)
	}
	if runs := proto.RunsOf(e); len(runs) > MaxWriteRuns {
		e = proto.EntriesOfRuns(runs[:MaxWriteRuns:MaxWriteRuns])
	}
	l.submitted = max(l.submitted, proto.LastIndex(e))
	l.writing = l.submitted
	return compacted, e
}

// Written notes the end of the write under way.
func (l *Log) Written() { l.durable = max(l.durable, l.writing) }

// NoteCompactionWritten records that a write other than that of NextWrite has compacted the storage up to an index.
func (l *Log) NoteCompactionWritten(index proto.Index) { l.submittedCompaction = index }

// RunBytes is added to the weight of each run. Small runs take more memory than their entries.
const RunBytes = 64

// UnappliedCaches is how many times the bound on memory applies to entries that are not applied yet.
const UnappliedCaches = 4

// runWeight is what the run counts towards the bound on memory.
func runWeight(r proto.EntryRun) int { return len(r.Body) + RunBytes }

// BeforeLastRuns returns the last index before the last n runs in memory, or 0 if there are no more than n.
func (l *View) BeforeLastRuns(n int) proto.Index {
	if len(l.runs) <= n {
		return 0
	}
	return l.runs[len(l.runs)-n-1].Last()
}

// Evict removes the oldest entries from memory until the others weigh at most maxBytes. Unapplied entries may
// weigh a few times as much, because they are needed again soon. Entries that are not durable stay, because
// they cannot be read back.
func (l *Log) Evict(maxBytes int, applied proto.Index) {
	l.EvictUpTo(applied, maxBytes)
	if l.cachedBytes/UnappliedCaches > maxBytes {
		l.EvictUpTo(l.end, maxBytes*UnappliedCaches)
	}
}

// EvictUpTo removes durable entries up to an index from memory, until the others weigh at most maxBytes.
func (l *Log) EvictUpTo(index proto.Index, maxBytes int) {
	n := 0
	for ; l.cachedBytes > maxBytes && n < len(l.runs) && l.runs[n].Last() <= min(index, l.durable); n++ {
		l.cachedBytes -= runWeight(l.runs[n])
		l.evicted += runWeight(l.runs[n])
	}
	l.runs = l.runs[n:]
	if n > 0 && l.evicted >= max(RunBytes*len(l.runs), l.cachedBytes/16) {
		// The array still refers to the evicted runs. Copying the others costs less than those did, so all
		// copies together cost little.
		l.runs = append(make([]proto.EntryRun, 0, len(l.runs)+len(l.runs)/8+min(n, len(l.runs))), l.runs...)
		l.evicted = 0
	}
}

// CheckInvariants reports states that no correct log is in.
func (l *View) CheckInvariants(must func(ok bool, format string, args ...any)) {
	before := l.compacted
	for i, start := range l.terms {
		follows := start.First > before.Index && start.Term > before.Term || i == 0 && start.Term == before.Term
		if !follows || start.First > l.end || i == 0 && start.First != l.FirstKept() { // must would cost more than all the rest
			must(false, "term %d starts at entry %d, behind entry %d of term %d", start.Term, start.First, before.Index, before.Term)
		}
		before = proto.EntryID{Index: start.First, Term: start.Term}
	}
	must(len(l.terms) == 0 || l.newest == l.terms[len(l.terms)-1], "the copy of the last term is outdated")
	must(len(l.terms) > 0 || l.end == l.compacted.Index, "no terms of a log from %d to %d", l.FirstKept(), l.end)
	next, bytes, terms := l.CachedFrom(), 0, l.terms
	for _, r := range l.runs {
		for len(terms) > 1 && terms[1].First <= r.First {
			terms = terms[1:]
		}
		if r.First != next || r.Count == 0 || r.Term != terms[0].Term || len(terms) > 1 && r.Last() >= terms[1].First {
			must(false, "run of %d entries of term %d at %d follows entry %d", r.Count, r.Term, r.First, next-1)
		}
		next, bytes = r.Last()+1, bytes+runWeight(r)
	}
	if n := len(l.runs); n > 0 && l.runs[n-1].Known { // each was the last once
		must(l.runs[n-1].Sum == crc32c.Checksum(l.runs[n-1].Body), "the checksum of the run at %d is wrong", l.runs[n-1].First)
	}
	must(next == l.end+1 && bytes == l.cachedBytes, "%d bytes of entries up to %d are in memory, counted as %d up to %d", bytes, next-1,
		l.cachedBytes, l.end)
	must(l.CachedFrom() > l.compacted.Index && l.CachedFrom() <= max(l.durable, l.compacted.Index)+1,
		"entries are in memory from %d on, durable up to %d", l.CachedFrom(), l.durable)
}

// RunOverhead is what a run takes on the disk beyond its entries, if it is written alone.
const RunOverhead = 96

// BytesAfter returns how much of the disk the entries in memory take that follow an index.
func (l *View) BytesAfter(index proto.Index) int64 { return l.CostAfter(index, RunOverhead) }

// CostAfter is BytesAfter for a log that counts another overhead.
func (l *View) CostAfter(index proto.Index, runOverhead int) (bytes int64) {
	if index >= l.end {
		return 0
	}
	for _, r := range slices.Backward(l.runs) {
		if r.Last() <= index {
			break
		}
		bytes += int64(len(r.Body) + runOverhead)
	}
	return bytes
}
