package core

import (
	"fmt"
	"math"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire/crc32c"
)

// raftLog is the log as the core sees it. It knows the term of every entry that it keeps. The entries from
// cachedFrom on are in memory, and the storage has the others. Index 0, with term 0, precedes the first
// entry.
//
//	compacted   1st kept ........ cachedFrom ..... durable ......... submitted ...... last
//	  forgotten | in the storage  | and in memory  | being written | not submitted
type raftLog struct {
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

// newLog returns the log of a storage. None of its entries is in memory.
func newLog(state proto.StorageState) raftLog {
	l := raftLog{
		compacted: state.Compacted, submittedCompaction: state.Compacted.Index, end: state.Last,
		durable: state.Last, submitted: state.Last, writing: state.Last,
	}
	l.setTerms(slices.Clip(state.Terms))
	return l
}

func (l *raftLog) setTerms(terms proto.TermStarts) {
	if l.terms, l.newest = terms, (proto.TermStart{}); len(terms) > 0 {
		l.newest = terms[len(terms)-1]
	}
}

// last returns the index of the last entry.
func (l *raftLog) last() proto.Index { return l.end }

// lastTerm returns the term of the last entry.
func (l *raftLog) lastTerm() proto.Term {
	term, _ := l.term(l.end)
	return term
}

// firstKept returns the index of the first entry after the compacted ones, whether there is one or not.
func (l *raftLog) firstKept() proto.Index { return l.compacted.Index + 1 }

// cachedFrom returns the index of the first entry in memory, or last+1 if there is none.
func (l *raftLog) cachedFrom() proto.Index {
	if len(l.runs) == 0 {
		return l.end + 1
	}
	return l.runs[0].First
}

// isCached reports whether the entries from index on are in memory. Each run has an entry, so for recent ones it need
// not load the oldest run.
func (l *raftLog) isCached(index proto.Index) bool {
	return index > l.end-proto.Index(len(l.runs)) || index >= l.cachedFrom()
}

// term returns the term of the entry at index, and whether the log knows it. It does not know the terms of
// compacted entries but the last one.
func (l *raftLog) term(index proto.Index) (proto.Term, bool) {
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

// matches reports whether the log has an entry of that term at index. If so, it equals the other log up to
// there (thesis §3.5, Log Matching).
func (l *raftLog) matches(index proto.Index, term proto.Term) bool {
	have, ok := l.term(index)
	return ok && have == term
}

// moreUpToDate reports whether this log is more up-to-date than one that ends with that entry. The later
// term wins, then the longer log (thesis §3.6.1).
func (l *raftLog) moreUpToDate(index proto.Index, term proto.Term) bool {
	if l.lastTerm() != term {
		return l.lastTerm() > term
	}
	return l.last() > index
}

// lastPossibleMatch returns the last entry at or before index whose term does not exceed term. Beyond it this log
// cannot agree with a log that has an entry of that term at index, since terms never fall along a log.
// Compacted entries are committed, so the result is never before the last of them unless index is. Then its
// term is unknown and 0.
func (l *raftLog) lastPossibleMatch(index proto.Index, term proto.Term) (proto.Index, proto.Term) {
	index = min(index, l.last())
	for i := l.terms.Position(index); i >= 0 && l.terms[i].Term > term; i-- {
		index = l.terms[i].First - 1
	}
	have, _ := l.term(index)
	return index, have
}

// from is [proto.EntriesFrom] for the entries in memory.
func (l *raftLog) from(index proto.Index, maxBytes int) proto.Entries {
	if index > l.end {
		return proto.Entries{}
	}
	if !l.isCached(index) {
		panic(fmt.Sprintf("raft: entries from %d on are not in memory, only those from %d on", index, l.cachedFrom()))
	}
	return proto.EntriesFrom(proto.EntriesOfRuns(l.runs), index, maxBytes)
}

// appendRun appends entries of one term.
func (l *raftLog) appendRun(r proto.EntryRun) {
	if len(l.terms) == 0 || l.lastTerm() != r.Term {
		l.setTerms(append(l.terms, proto.TermStart{First: r.First, Term: r.Term}))
	}
	l.runs = append(l.runs, r)
	l.cachedBytes += runWeight(r)
	l.grown += uint64(len(r.Body))
	l.end = r.Last()
}

// replaceFrom appends entries after it has removed everything from their first index on. The removed entries
// stop being durable. The end of a write under way does not count for the new entries.
func (l *raftLog) replaceFrom(entries proto.Entries) error {
	first := entries.First()
	if first < l.firstKept() || first > l.last()+1 {
		return fmt.Errorf("%w: entries at %d do not continue a log from %d to %d", proto.ErrInvalidMessage, first, l.firstKept(), l.last())
	}
	if first <= l.last() {
		l.truncate(first)
	}
	for _, r := range proto.RunsOf(entries) {
		l.appendRun(r)
	}
	return nil
}

// truncate removes the entries from index on. Messages may still share them.
func (l *raftLog) truncate(index proto.Index) {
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

// compact forgets the entries up to the last one that a snapshot covers (§5.1). If the log has no such entry
// it conflicts with the snapshot, or ends before it. Then the snapshot replaces the whole log.
func (l *raftLog) compact(to proto.EntryID) {
	if !l.matches(to.Index, to.Term) {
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
	if l.cachedFrom() <= to.Index {
		l.keep(proto.RunsOf(proto.EntriesFrom(proto.EntriesOfRuns(l.runs), to.Index+1, math.MaxInt)))
	}
}

// keep has only these runs in memory. It copies them, so that the old array can be freed.
func (l *raftLog) keep(runs []proto.EntryRun) {
	l.runs = append([]proto.EntryRun(nil), runs...)
	l.cachedBytes, l.evicted = 0, 0
	for _, r := range l.runs {
		l.cachedBytes += runWeight(r)
	}
}

// The bounds of one write. More than a storage can take at once may gather while a disk hangs.
const (
	maxWriteBytes = 64 << 20
	maxWriteRuns  = 1 << 15
)

// isSubmitted reports whether everything was handed to the storage.
func (l *raftLog) isSubmitted() bool {
	return l.submitted == l.end && l.submittedCompaction == l.compacted.Index
}

// nextWrite returns what the next write is to contain and marks it as submitted: how far the log is compacted, and
// entries. If a snapshot replaces the log, that is a write without entries.
func (l *raftLog) nextWrite() (compacted proto.EntryID, e proto.Entries) {
	if l.submittedCompaction < l.compacted.Index {
		compacted, l.submittedCompaction = l.compacted, l.compacted.Index
	}
	if l.durable >= compacted.Index {
		e = l.from(l.submitted+1, maxWriteBytes)
	}
	if runs := proto.RunsOf(e); len(runs) > maxWriteRuns {
		e = proto.EntriesOfRuns(runs[:maxWriteRuns:maxWriteRuns])
	}
	l.submitted = max(l.submitted, proto.LastIndex(e))
	l.writing = l.submitted
	return compacted, e
}

// written notes the end of the write under way.
func (l *raftLog) written() { l.durable = max(l.durable, l.writing) }

// runBytes is added to the weight of each run. Small runs take more memory than their entries.
const runBytes = 64

// unappliedCaches is how many times the bound on memory applies to entries that are not applied yet.
const unappliedCaches = 4

// runWeight is what the run counts towards the bound on memory.
func runWeight(r proto.EntryRun) int { return len(r.Body) + runBytes }

// evict removes the oldest entries from memory until the others weigh at most maxBytes. Unapplied entries may
// weigh a few times as much, because they are needed again soon. Entries that are not durable stay, because
// they cannot be read back.
func (l *raftLog) evict(maxBytes int, applied proto.Index) {
	if l.evictUpTo(applied, maxBytes); l.cachedBytes/unappliedCaches > maxBytes {
		l.evictUpTo(l.end, maxBytes*unappliedCaches)
	}
}

// evictUpTo removes durable entries up to an index from memory, until the others weigh at most maxBytes.
func (l *raftLog) evictUpTo(index proto.Index, maxBytes int) {
	n := 0
	for ; l.cachedBytes > maxBytes && n < len(l.runs) && l.runs[n].Last() <= min(index, l.durable); n++ {
		l.cachedBytes -= runWeight(l.runs[n])
		l.evicted += runWeight(l.runs[n])
	}
	l.runs = l.runs[n:]
	if n > 0 && l.evicted >= max(runBytes*len(l.runs), l.cachedBytes/16) {
		// The array still refers to the evicted runs. Copying the others costs less than those did, so all
		// copies together cost little.
		l.runs = append(make([]proto.EntryRun, 0, len(l.runs)+len(l.runs)/8+min(n, len(l.runs))), l.runs...)
		l.evicted = 0
	}
}

// checkInvariants reports states that no correct log is in.
func (l *raftLog) checkInvariants(must func(ok bool, format string, args ...any)) {
	before := l.compacted
	for i, start := range l.terms {
		follows := start.First > before.Index && start.Term > before.Term || i == 0 && start.Term == before.Term
		if !follows || start.First > l.end || i == 0 && start.First != l.firstKept() { // must would cost more than all the rest
			must(false, "term %d starts at entry %d, behind entry %d of term %d", start.Term, start.First, before.Index, before.Term)
		}
		before = proto.EntryID{Index: start.First, Term: start.Term}
	}
	must(len(l.terms) == 0 || l.newest == l.terms[len(l.terms)-1], "the copy of the last term is outdated")
	must(len(l.terms) > 0 || l.end == l.compacted.Index, "no terms of a log from %d to %d", l.firstKept(), l.end)
	next, bytes, terms := l.cachedFrom(), 0, l.terms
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
	must(l.cachedFrom() > l.compacted.Index && l.cachedFrom() <= max(l.durable, l.compacted.Index)+1,
		"entries are in memory from %d on, durable up to %d", l.cachedFrom(), l.durable)
}

// bytesAfter returns how much of the disk the entries in memory take that follow an index.
func (l *raftLog) bytesAfter(index proto.Index) (bytes int64) {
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
