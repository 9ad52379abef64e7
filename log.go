package raft

import (
	"errors"
	"fmt"
	"iter"
	"math"
	"slices"
	"sort"

	"github.com/raft/raft/internal/crc32c"
	"github.com/raft/raft/internal/wire"
)

// EntryKind says what a log entry is for. The numbers are part of the protocol and of the disk format.
type EntryKind uint8

// The kinds of entries.
const (
	EntryNoop          EntryKind = 1 // appended by each new leader (thesis §6.4), and where members compare their states
	EntryCommand       EntryKind = 2 // for the state machine
	EntryConfiguration EntryKind = 3 // the members (ch. 4)

	EntryOpenSession    EntryKind = 4 // of a client (§6.3)
	EntrySessionCommand EntryKind = 5 // for the state machine, once
	EntryCloseSession   EntryKind = 6

	// EntryWideConfiguration is an EntryConfiguration with an ID that has a colon or brackets, which
	// version 0.1.0 refuses.
	EntryWideConfiguration EntryKind = 7

	lastKind = EntryWideConfiguration // a node stops at an entry of a later kind
)

// LogEntry is one entry of the log.
type LogEntry struct {
	Term  Term
	Index Index
	Kind  EntryKind
	Data  []byte
}

// Entries is an immutable sequence of consecutive entries in encoded form. Entries of one term form a
// group:
//
//	[term, first index, [[kind, data], [kind, data], ...]]
//
// The goroutine that proposes an entry encodes it, once. The log, the frames and the followers' logs share
// its bytes. The zero value holds no entries.
type Entries struct {
	runs []run
}

// run is a sequence of consecutive entries of one term. body holds their [kind, data] pairs and never
// changes.
type run struct {
	term  Term
	first Index
	count int
	body  []byte
	checksum
}

func (r run) last() Index { return r.first + Index(r.count) - 1 }

// appendEntry appends the encoding of one entry, a pair of kind and data.
func appendEntry(dst []byte, kind EntryKind, data []byte) []byte {
	return wire.AppendEntry(dst, uint8(kind), data)
}

// split returns the first n entries of the run and the others.
func (r run) split(n int) (head, tail run) {
	rest := r.body
	for range n {
		_, _, rest = wire.ReadEntry(rest)
	}
	at := len(r.body) - len(rest)
	head = run{term: r.term, first: r.first, count: n, body: r.body[:at:at]}
	return head, run{term: r.term, first: r.first + Index(n), count: r.count - n, body: rest}
}

// fitting returns how many entries of the run fit into maxBytes, 1 at least.
func (r run) fitting(maxBytes int) int {
	n, rest := 0, r.body
	for n < r.count {
		_, _, rest = wire.ReadEntry(rest)
		if n > 0 && len(r.body)-len(rest) > maxBytes {
			break
		}
		n++
	}
	return n
}

// MakeEntries encodes entries. It panics unless their indexes are consecutive, their terms do not fall
// and their kinds are below 128.
func MakeEntries(entries ...LogEntry) Entries {
	var e Entries
	for i, entry := range entries {
		if i > 0 && (entry.Index != entries[i-1].Index+1 || entry.Term < entries[i-1].Term) {
			panic(fmt.Sprintf("raft: entry %d of term %d follows entry %d of term %d", entry.Index, entry.Term, entries[i-1].Index, entries[i-1].Term))
		}
		if entry.Kind > math.MaxInt8 {
			panic(fmt.Sprintf("raft: entry %d is of kind %d", entry.Index, entry.Kind))
		}
		if i == 0 || entry.Term != entries[i-1].Term {
			e.runs = append(e.runs, run{term: entry.Term, first: entry.Index})
		}
		last := &e.runs[len(e.runs)-1]
		last.count++
		last.body = appendEntry(last.body, entry.Kind, entry.Data)
	}
	return e
}

// ParseEntries reads what AppendBinary wrote, for entries that start at index first. The result aliases
// raw, which must not change afterwards. Every length is checked. The error matches [ErrInvalidMessage].
func ParseEntries(first Index, raw []byte) (Entries, error) {
	e, err := parseEntries(first, raw)
	if err != nil {
		return Entries{}, fmt.Errorf("%w: %w", ErrInvalidMessage, err)
	}
	return e, nil
}

// parseEntries is ParseEntries without the class of the error. It allocates for groups, never for entries.
func parseEntries(first Index, raw []byte) (Entries, error) {
	var e Entries
	var term Term
	next := first
	for r := wire.NewReader(raw); len(r.Rest()) > 0; {
		group, err := parseGroup(&r)
		if err != nil {
			return Entries{}, err
		}
		end := next + Index(group.count)
		if group.count == 0 || group.first != next || next == 0 || end < next || group.term <= term {
			return Entries{}, fmt.Errorf("%d entries of term %d at index %d follow entry %d of term %d", group.count, group.term, group.first, next-1, term)
		}
		if len(e.runs) == manyGroups {
			e.runs = slices.Grow(e.runs, 1+groupsIn(r))
		}
		e.runs = append(e.runs, group)
		next, term = end, group.term
	}
	return e, nil
}

// manyGroups is the number of groups from which on parseEntries counts the others before it allocates. A
// group may be as short as its entry in the slice, so growing in steps would take a multiple of the bytes
// received.
const manyGroups = 64

// groupsIn estimates how many groups r still holds. A group takes at least 8 bytes, which bounds the
// result.
func groupsIn(r wire.Reader) int {
	n, most := 0, len(r.Rest())/8
	for n < most && r.Err() == nil && len(r.Rest()) > 0 {
		r.Skip(1)
		n++
	}
	return n
}

// parseGroup reads the group of entries of one term off the front.
func parseGroup(r *wire.Reader) (run, error) {
	if n := r.ArrayLen(); n != 3 {
		r.Fail("not a group of entries")
	}
	group := run{term: Term(r.Uint()), first: Index(r.Uint()), count: r.ArrayLen()}
	group.body = wire.ReadEntries(r, group.count)
	return group, r.Err()
}

// Len returns the number of entries.
func (e Entries) Len() int {
	n := 0
	for _, r := range e.runs {
		n += r.count
	}
	return n
}

// First returns the index of the first entry, 0 if there is none.
func (e Entries) First() Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[0].first
}

// last returns the index of the last entry, 0 if there is none.
func (e Entries) last() Index {
	if len(e.runs) == 0 {
		return 0
	}
	return e.runs[len(e.runs)-1].last()
}

// terms returns where each term starts.
func (e Entries) terms() termStarts {
	var starts termStarts
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			starts = append(starts, TermStart{r.first, r.term})
		}
	}
	return starts
}

// upTo returns the entries up to index.
func (e Entries) upTo(index Index) Entries {
	end := sort.Search(len(e.runs), func(i int) bool { return e.runs[i].last() > index })
	if end == len(e.runs) || e.runs[end].first > index {
		return Entries{e.runs[:end:end]}
	}
	head, _ := e.runs[end].split(int(index-e.runs[end].first) + 1)
	return Entries{append(e.runs[:end:end], head)}
}

// position returns the number of the run that holds index.
func (e Entries) position(index Index) int {
	return sort.Search(len(e.runs), func(i int) bool { return e.runs[i].last() >= index })
}

// from returns entries from index on. It returns whole runs if they fit into maxBytes, and at least one
// entry if there is one.
func (e Entries) from(index Index, maxBytes int) Entries {
	if index > e.last() {
		return Entries{}
	}
	i := e.position(index)
	head := e.runs[i]
	if skip := int(index - head.first); skip > 0 {
		_, head = head.split(skip)
	}
	if len(head.body) > maxBytes && head.count > 1 {
		head, _ = head.split(head.fitting(maxBytes))
		return Entries{[]run{head}}
	}
	size, end := len(head.body), i+1
	for end < len(e.runs) && size+len(e.runs[end].body) <= maxBytes {
		size += len(e.runs[end].body)
		end++
	}
	if head.first == e.runs[i].first {
		return Entries{e.runs[i:end:end]}
	}
	return Entries{append([]run{head}, e.runs[i+1:end]...)}
}

// Size returns how many bytes the entries take in memory. On the wire and on disk they take a few more
// for headers.
func (e Entries) Size() int {
	n := 0
	for _, r := range e.runs {
		n += len(r.body)
	}
	return n
}

// All yields the entries in order. Their Data aliases the encoded form and must not be changed.
func (e Entries) All() iter.Seq[LogEntry] {
	return func(yield func(LogEntry) bool) {
		for _, r := range e.runs {
			body := r.body
			for i := range r.count {
				var kind uint8
				var data []byte
				kind, data, body = wire.ReadEntry(body)
				if !yield(LogEntry{r.term, r.first + Index(i), EntryKind(kind), data}) {
					return
				}
			}
		}
	}
}

// AppendBinary appends the encoded form. Equal entries have equal bytes, however they were batched.
func (e Entries) AppendBinary(dst []byte) ([]byte, error) {
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			dst = e.appendHead(dst, i)
		}
		dst = append(dst, r.body...)
	}
	return dst, nil
}

// appendHead appends the header of the group that begins with run i.
func (e Entries) appendHead(dst []byte, i int) []byte {
	dst = wire.AppendArrayLen(dst, 3)
	dst = wire.AppendUint(dst, uint64(e.runs[i].term))
	dst = wire.AppendUint(dst, uint64(e.runs[i].first))
	return wire.AppendArrayLen(dst, e.groupCount(i))
}

// encodedSize is the number of bytes that AppendBinary appends.
func (e Entries) encodedSize() int {
	n := e.Size()
	for i, r := range e.runs {
		if i == 0 || r.term != e.runs[i-1].term {
			n += 1 + wire.UintSize(uint64(r.term)) + wire.UintSize(uint64(r.first)) + wire.ArrayLenSize(e.groupCount(i))
		}
	}
	return n
}

// groupCount is the number of entries in the runs from i on that share its term.
func (e Entries) groupCount(i int) int {
	n := 0
	for _, r := range e.runs[i:] {
		if r.term != e.runs[i].term {
			break
		}
		n += r.count
	}
	return n
}

// raftLog is the log as the core sees it. It knows the term of every entry that it keeps. The entries from
// cachedFrom on are in memory, and the storage has the others. Index 0, with term 0, precedes the first
// entry.
//
//	compacted   1st kept ........ cachedFrom ..... durable ......... handed ......... last
//	  forgotten | in the storage  | and in memory  | being written | not handed over
type raftLog struct {
	compacted EntryID    // the entry before the first one that is kept
	told      Index      // the storage was told that entries up to here are compacted
	terms     termStarts // of all entries that are kept; elements below len are never overwritten
	end       Index      // the last one
	durable   Index      // the last index up to which this log is on disk
	handed    Index      // the last index handed to the storage, including the write under way
	writing   Index      // becomes durable when the write under way ends; a truncation lowers it

	runs        []run  // in memory, up to the last; messages share them, so elements below len are never overwritten
	cachedBytes int    // their weight
	evicted     int    // the weight of evicted runs that the array still refers to
	grown       uint64 // bytes of all entries ever appended
}

// newLog returns the log of a storage. None of its entries is in memory.
func newLog(state StorageState) raftLog {
	return raftLog{
		compacted: state.Compacted, told: state.Compacted.Index, terms: slices.Clip(state.Terms), end: state.Last,
		durable: state.Last, handed: state.Last, writing: state.Last,
	}
}

// last returns the index of the last entry.
func (l *raftLog) last() Index { return l.end }

// lastTerm returns the term of the last entry.
func (l *raftLog) lastTerm() Term {
	if len(l.terms) == 0 {
		return l.compacted.Term
	}
	return l.terms[len(l.terms)-1].Term
}

// firstKept returns the index of the first entry after the compacted ones, whether there is one or not.
func (l *raftLog) firstKept() Index { return l.compacted.Index + 1 }

// cachedFrom returns the index of the first entry in memory, or last+1 if there is none.
func (l *raftLog) cachedFrom() Index {
	if len(l.runs) == 0 {
		return l.end + 1
	}
	return l.runs[0].first
}

// term returns the term of the entry at index, and whether the log knows it. It does not know the terms of
// compacted entries but the last one.
func (l *raftLog) term(index Index) (Term, bool) {
	switch {
	case index < l.compacted.Index || index > l.end:
		return 0, false
	case index == l.compacted.Index:
		return l.compacted.Term, true
	default:
		return l.terms.term(index), true
	}
}

// matches reports whether the log has an entry of that term at index. If so, it equals the other log up to
// there (thesis §3.5, Log Matching).
func (l *raftLog) matches(index Index, term Term) bool {
	have, ok := l.term(index)
	return ok && have == term
}

// moreUpToDate reports whether this log is more up-to-date than one that ends with that entry. The later
// term wins, then the longer log (thesis §3.6.1).
func (l *raftLog) moreUpToDate(index Index, term Term) bool {
	if l.lastTerm() != term {
		return l.lastTerm() > term
	}
	return l.last() > index
}

// agreement returns the last entry at or before index whose term does not exceed term. Beyond it this log
// cannot agree with a log that has an entry of that term at index, since terms never fall along a log.
// Compacted entries are committed, so the result is never before the last of them unless index is. Then its
// term is unknown and 0.
func (l *raftLog) agreement(index Index, term Term) (Index, Term) {
	index = min(index, l.last())
	for i := l.terms.position(index); i >= 0 && l.terms[i].Term > term; i-- {
		index = l.terms[i].First - 1
	}
	have, _ := l.term(index)
	return index, have
}

// from is [Entries.from] for the entries in memory.
func (l *raftLog) from(index Index, maxBytes int) Entries {
	if index < l.cachedFrom() {
		panic(fmt.Sprintf("raft: entries from %d on are not in memory, only those from %d on", index, l.cachedFrom()))
	}
	return Entries{l.runs}.from(index, maxBytes)
}

// appendRun appends entries of one term.
func (l *raftLog) appendRun(r run) {
	if len(l.terms) == 0 || l.lastTerm() != r.term {
		l.terms = append(l.terms, TermStart{r.first, r.term})
	}
	l.runs = append(l.runs, r)
	l.cachedBytes += r.weight()
	l.grown += uint64(len(r.body))
	l.end = r.last()
}

// replaceFrom appends entries after it has removed everything from their first index on. The removed entries
// stop being durable. The end of a write under way does not count for the new entries.
func (l *raftLog) replaceFrom(entries Entries) error {
	first := entries.First()
	if first < l.firstKept() || first > l.last()+1 {
		return fmt.Errorf("%w: entries at %d do not continue a log from %d to %d", ErrInvalidMessage, first, l.firstKept(), l.last())
	}
	if first <= l.last() {
		l.truncate(first)
	}
	for _, r := range entries.runs {
		l.appendRun(r)
	}
	return nil
}

// truncate removes the entries from index on. Messages may still share them.
func (l *raftLog) truncate(index Index) {
	l.end = index - 1
	n := l.terms.position(index)
	if l.terms[n].First < index {
		n++
	}
	l.terms = slices.Clip(l.terms[:n])
	l.keep(Entries{l.runs}.upTo(l.end).runs)
	l.durable = min(l.durable, l.end)
	l.handed = min(l.handed, l.end)
	l.writing = min(l.writing, l.end)
}

// compact forgets the entries up to the last one that a snapshot covers (§5.1). If the log has no such entry
// it conflicts with the snapshot, or ends before it. Then the snapshot replaces the whole log.
func (l *raftLog) compact(to EntryID) {
	if !l.matches(to.Index, to.Term) {
		l.compacted, l.terms, l.end, l.handed = to, nil, to.Index, to.Index
		// The next write makes this durable.
		l.durable, l.writing = min(l.durable, to.Index-1), min(l.writing, to.Index-1)
		l.keep(nil)
		return
	}
	l.compacted = to
	if n := l.terms.position(to.Index + 1); to.Index == l.end {
		l.terms = nil
	} else {
		l.terms = append(termStarts{{to.Index + 1, l.terms[n].Term}}, l.terms[n+1:]...)
	}
	l.handed = max(l.handed, to.Index)
	if l.cachedFrom() <= to.Index {
		l.keep(Entries{l.runs}.from(to.Index+1, math.MaxInt).runs)
	}
}

// keep has only these runs in memory. It copies them, so that the old array can be freed.
func (l *raftLog) keep(runs []run) {
	l.runs = append([]run(nil), runs...)
	l.cachedBytes, l.evicted = 0, 0
	for _, r := range l.runs {
		l.cachedBytes += r.weight()
	}
}

// The bounds of one write. More than a storage can take at once may gather while a disk hangs.
const (
	maxWriteBytes = 64 << 20
	maxWriteRuns  = 1 << 15
)

// isHanded reports whether everything was handed to the storage.
func (l *raftLog) isHanded() bool { return l.handed == l.end && l.told == l.compacted.Index }

// hand returns what the next write is to contain and marks it as handed: how far the log is compacted, and
// entries. If a snapshot replaces the log, that is a write without entries.
func (l *raftLog) hand() (compacted EntryID, e Entries) {
	if l.told < l.compacted.Index {
		compacted, l.told = l.compacted, l.compacted.Index
	}
	if l.durable >= compacted.Index {
		e = l.from(l.handed+1, maxWriteBytes)
	}
	if len(e.runs) > maxWriteRuns {
		e.runs = e.runs[:maxWriteRuns:maxWriteRuns]
	}
	l.handed = max(l.handed, e.last())
	l.writing = l.handed
	return compacted, e
}

// written notes the end of the write under way.
func (l *raftLog) written() { l.durable = max(l.durable, l.writing) }

// runBytes is added to the weight of each run. Small runs take more memory than their entries.
const runBytes = 64

// unappliedCaches is how many times the bound on memory applies to entries that are not applied yet.
const unappliedCaches = 4

// weight is what the run counts towards the bound on memory.
func (r run) weight() int { return len(r.body) + runBytes }

// evict removes the oldest entries from memory until the others weigh at most maxBytes. Unapplied entries may
// weigh a few times as much, because they are needed again soon. Entries that are not durable stay, because
// they cannot be read back.
func (l *raftLog) evict(maxBytes int, applied Index) {
	n := 0
	for ; n < len(l.runs) && l.runs[n].last() <= l.durable; n++ {
		if l.cachedBytes <= maxBytes || l.runs[n].last() > applied && l.cachedBytes/unappliedCaches <= maxBytes {
			break
		}
		l.cachedBytes -= l.runs[n].weight()
		l.evicted += l.runs[n].weight()
	}
	l.runs = l.runs[n:]
	if n > 0 && l.evicted >= runBytes*len(l.runs) {
		// The array still refers to the evicted runs. Copying the others costs less than those did, so all
		// copies together cost little.
		l.runs = append([]run(nil), l.runs...)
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
		before = EntryID{start.First, start.Term}
	}
	must(len(l.terms) > 0 || l.end == l.compacted.Index, "no terms of a log from %d to %d", l.firstKept(), l.end)
	next, bytes, terms := l.cachedFrom(), 0, l.terms
	for _, r := range l.runs {
		for len(terms) > 1 && terms[1].First <= r.first {
			terms = terms[1:]
		}
		if r.first != next || r.count == 0 || r.term != terms[0].Term || len(terms) > 1 && r.last() >= terms[1].First {
			must(false, "run of %d entries of term %d at %d follows entry %d", r.count, r.term, r.first, next-1)
		}
		next, bytes = r.last()+1, bytes+r.weight()
	}
	if n := len(l.runs); n > 0 && l.runs[n-1].known { // each was the last once
		must(l.runs[n-1].sum == crc32c.Checksum(l.runs[n-1].body), "the checksum of the run at %d is wrong", l.runs[n-1].first)
	}
	must(next == l.end+1 && bytes == l.cachedBytes, "%d bytes of entries up to %d are in memory, counted as %d up to %d", bytes, next-1, l.cachedBytes, l.end)
	must(l.cachedFrom() > l.compacted.Index && l.cachedFrom() <= max(l.durable, l.compacted.Index)+1, "entries are in memory from %d on, durable up to %d", l.cachedFrom(), l.durable)
}

// termStarts are the terms of a log, each with its first entry.
type termStarts []TermStart

// position returns the number of the term that holds index, or -1.
func (s termStarts) position(index Index) int {
	return sort.Search(len(s), func(i int) bool { return s[i].First > index }) - 1
}

// term returns the term of the entry at index, which must not be before the first start.
func (s termStarts) term(index Index) Term { return s[s.position(index)].Term }

// check returns an error unless entries that were read from a storage have the expected indexes and terms:
// at least one from first on, and none after last.
func (s termStarts) check(entries Entries, first, last Index) error {
	next := first
	for _, r := range entries.runs {
		if r.first != next || r.count == 0 || r.last() > last || s.term(r.first) != r.term || s.term(r.last()) != r.term {
			return fmt.Errorf("entries %d to %d of term %d were read where entries from %d on are of term %d", r.first, r.last(), r.term, next, s.term(next))
		}
		next = r.last() + 1
	}
	if next == first {
		return errors.New("nothing was read")
	}
	return nil
}
