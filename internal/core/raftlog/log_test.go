package raftlog

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// modelLog is the simplest possible Log: a slice of all entries, including compacted ones, with flags for
// submitted, being written and durable.
type modelLog struct {
	compacted proto.Index
	entries   []proto.LogEntry
	submitted []bool
	writing   []bool // what the write under way holds and the log still does
	durable   []bool
}

func (w *modelLog) last() proto.Index { return proto.Index(len(w.entries)) }

func (w *modelLog) term(index proto.Index) proto.Term {
	if index == 0 {
		return 0
	}
	return w.entries[index-1].Term
}

func (w *modelLog) append(entries ...proto.LogEntry) {
	for _, e := range entries {
		w.entries = append(w.entries, e)
		w.submitted, w.writing, w.durable = append(w.submitted, false), append(w.writing, false), append(w.durable, false)
	}
}

func (w *modelLog) truncate(index proto.Index) {
	n := index - 1
	w.entries, w.submitted, w.writing, w.durable = w.entries[:n:n], w.submitted[:n:n], w.writing[:n:n], w.durable[:n:n]
}

func (w *modelLog) submit() {
	for i := range w.submitted {
		w.submitted[i], w.writing[i] = true, true
	}
}

func (w *modelLog) written() {
	for i, was := range w.writing {
		w.durable[i] = w.durable[i] || was
		w.writing[i] = false
	}
}

// upTo returns up to where a mark is set, from the first entry on.
func upTo(marks []bool) proto.Index {
	n := 0
	for n < len(marks) && marks[n] {
		n++
	}
	return proto.Index(n)
}

// LastPossibleMatch tries every index.
func (w *modelLog) lastPossibleMatch(index proto.Index, term proto.Term) proto.Index {
	best := min(index, w.compacted)
	for i := w.compacted + 1; i <= min(index, w.last()); i++ {
		if w.term(i) <= term {
			best = i
		}
	}
	return best
}

func (w *modelLog) fresh(random *rand.Rand, first proto.Index, n int) []proto.LogEntry {
	entries := make([]proto.LogEntry, n)
	term := max(w.term(first-1), 1)
	for i := range entries {
		if random.IntN(3) == 0 {
			term++
		}
		entries[i] = proto.LogEntry{Term: term, Index: first + proto.Index(i), Kind: proto.EntryCommand,
			Data: fmt.Appendf(nil, "%x", random.Uint64N(1<<random.IntN(64)))}
	}
	return entries
}

// state is what a storage says of the entries as they are.
func (w *modelLog) state() proto.StorageState {
	state := proto.StorageState{Compacted: proto.EntryID{Index: w.compacted, Term: w.term(w.compacted)}, Last: w.last()}
	for i := w.compacted + 1; i <= w.last(); i++ {
		if i == w.compacted+1 || w.term(i) != w.term(i-1) {
			state.Terms = append(state.Terms, proto.TermStart{First: i, Term: w.term(i)})
		}
	}
	return state
}

func requireLog(t *testing.T, w *modelLog, l *Log) {
	t.Helper()
	l.CheckInvariants(func(ok bool, format string, args ...any) { require.True(t, ok, format, args) })
	bytes := 0
	for _, r := range l.runs {
		bytes += len(r.Body) + 64
	}
	require.Equal(t, w.state(), proto.StorageState{Compacted: l.compacted, Terms: append([]proto.TermStart(nil), l.terms...), Last: l.Last()})
	require.Equal(t, append([]proto.LogEntry(nil), w.entries[l.CachedFrom()-1:]...), entriesOf(proto.EntriesOfRuns(l.runs)))
	require.Equal(t, bytes, l.cachedBytes)
	require.Equal(t, w.term(w.last()), l.LastTerm())
	require.Equal(t, upTo(w.submitted), l.submitted)
	require.Equal(t, upTo(w.durable), l.durable)
}

// newLogAndModel returns a log as it is loaded from a storage, compacted or not, and its model.
func newLogAndModel(random *rand.Rand) (*modelLog, Log) {
	w := &modelLog{}
	if random.IntN(3) > 0 {
		w.append(w.fresh(random, 1, random.IntN(12))...)
		w.submit()
		w.written()
		w.compacted = proto.Index(random.IntN(int(w.last()) + 1))
	}
	state := w.state()
	state.Terms = slices.Clone(state.Terms)
	return w, New(state)
}

func TestLogEqualsItsModel(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 40) {
		random := rand.New(rand.NewPCG(seed, 0x7261))
		w, l := newLogAndModel(random)
		requireLog(t, w, &l)
		writing := false
		for range 200 {
			switch random.IntN(8) {
			case 0, 1: // a leader appends
				for _, e := range w.fresh(random, w.last()+1, 1+random.IntN(3)) {
					w.append(e)
					l.AppendRun(proto.RunsOf(proto.MakeEntries(e))[0])
				}
			case 2: // a follower is given entries, in place of others or not
				first := w.last() + 1
				if random.IntN(2) == 0 {
					first = w.compacted + 1 + proto.Index(random.IntN(int(first-w.compacted)))
				}
				entries := w.fresh(random, first, 1+random.IntN(5))
				w.truncate(first)
				w.append(entries...)
				require.NoError(t, l.ReplaceFrom(proto.MakeEntries(entries...)))
			case 3:
				if !writing && w.last() > w.compacted {
					index := w.compacted + 1 + proto.Index(random.IntN(int(w.last()-w.compacted)))
					w.truncate(index)
					l.truncate(index)
				}
			case 4:
				if !writing && l.submitted < l.Last() {
					want := w.entries[l.submitted:]
					w.submit()
					_, handed := l.NextWrite()
					require.Equal(t, want, entriesOf(handed))
					writing = true
				}
			case 5:
				if writing {
					w.written()
					l.Written()
					writing = false
				}
			case 6:
				requireEviction(t, &l, random.IntN(600))
			default:
				requireLookups(t, random, w, &l)
			}
			requireLog(t, w, &l)
			c := l
			c.runs, c.terms = slices.Clip(c.runs), slices.Clip(c.terms)
			c.AppendRun(proto.EntryRun{Term: 99, First: c.Last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, nil)})
			c.truncate(w.compacted + 1)
			requireLog(t, w, &l)
		}
	}
}

// requireEviction requires that as few runs leave the memory, from the front, as
// the bound asks for, and none that is not durable.
func requireEviction(t *testing.T, l *Log, maxBytes int) {
	t.Helper()
	before := slices.Clone(l.runs)
	l.Evict(maxBytes, l.Last())
	n := len(before) - len(l.runs)
	require.Equal(t, append([]proto.EntryRun(nil), before[n:]...), append([]proto.EntryRun(nil), l.runs...))
	bytes := 0
	for _, r := range l.runs {
		bytes += len(r.Body) + 64
	}
	require.True(t, bytes <= maxBytes || l.runs[0].Last() > l.durable, "%d bytes of %d", bytes, maxBytes)
	if n > 0 {
		require.Greater(t, bytes+len(before[n-1].Body)+64, maxBytes)
		require.LessOrEqual(t, before[n-1].Last(), l.durable)
	}
}

func entriesOf(entries proto.Entries) []proto.LogEntry {
	var list []proto.LogEntry
	for e := range entries.All() {
		list = append(list, e)
	}
	return list
}

// requireLookups compares the log's answers with the model's.
func requireLookups(t *testing.T, random *rand.Rand, w *modelLog, l *Log) {
	t.Helper()
	for index := proto.Index(0); index <= w.last()+2; index++ {
		term, ok := l.Term(index)
		require.Equal(t, index >= w.compacted && index <= w.last(), ok)
		if ok {
			require.Equal(t, w.term(index), term)
			require.True(t, l.Matches(index, term))
		}
		require.False(t, l.Matches(index, 77))
		for term := range proto.Term(8) {
			got, have := l.LastPossibleMatch(index, term)
			require.Equal(t, w.lastPossibleMatch(index, term), got, "agreement of %d@%d", index, term)
			if got >= w.compacted {
				require.Equal(t, w.term(got), have)
			}
			up := w.term(w.last()) > term || w.term(w.last()) == term && w.last() > index
			require.Equal(t, up, l.MoreUpToDate(index, term))
		}
		if index >= l.CachedFrom() {
			requireFrom(t, w, l, index, random.IntN(60))
			if index <= w.last() {
				requireFrom(t, w, l, index, wire.EntrySize(len(w.entries[index-1].Data)))
			}
		}
		start := int(l.CachedFrom()) - 1
		end := max(start, min(int(index), len(w.entries)))
		require.Equal(t, append([]proto.LogEntry(nil), w.entries[start:end]...), entriesOf(proto.EntriesUpTo(proto.EntriesOfRuns(l.runs), index)))
	}
}

// requireFrom requires that from returns consecutive entries of the log from
// index on, one at least, no more bytes than allowed but for that one, and as
// many as fit if they are of one run.
func requireFrom(t *testing.T, w *modelLog, l *Log, index proto.Index, maxBytes int) {
	t.Helper()
	part := l.From(index, maxBytes)
	list := entriesOf(part)
	if index > w.last() {
		require.Empty(t, list)
		return
	}
	require.NotEmpty(t, list)
	require.Equal(t, w.entries[index-1:int(index)-1+len(list)], list)
	require.True(t, part.Size() <= maxBytes || len(list) == 1, "%d bytes of %d", part.Size(), maxBytes)
	if next := int(index) - 1 + len(list); next < len(w.entries) {
		following := l.runs[slices.IndexFunc(l.runs, func(r proto.EntryRun) bool { return r.Last() > proto.Index(next) })]
		if following.First <= proto.Index(next) { // the run was split: nothing more fitted
			require.Greater(t, part.Size()+wire.EntrySize(len(w.entries[next].Data)), maxBytes)
		} else {
			require.Greater(t, part.Size()+len(following.Body), maxBytes)
		}
	}
}

// cachedLog returns a log of entries that are durable and in memory.
func cachedLog(entries proto.Entries) Log {
	var l Log
	for _, r := range proto.RunsOf(entries) {
		l.AppendRun(r)
	}
	l.NextWrite()
	l.Written()
	return l
}

func TestLogRefusesEntriesThatDoNotContinueIt(t *testing.T) {
	l := cachedLog(proto.MakeEntries(proto.LogEntry{Term: 1, Index: 1, Kind: proto.EntryCommand}))
	require.ErrorIs(t, l.ReplaceFrom(proto.MakeEntries(proto.LogEntry{Term: 1, Index: 3, Kind: proto.EntryCommand})), proto.ErrInvalidMessage)
	require.ErrorIs(t, l.ReplaceFrom(proto.Entries{}), proto.ErrInvalidMessage)
	require.Equal(t, proto.Index(1), l.Last())
}

// What is sent shares memory with the log, and must not change with it.
func TestLogNeverChangesWhatItHasGivenAway(t *testing.T) {
	l := cachedLog(firstEntries(4))
	l.AppendRun(proto.RunsOf(entry(5, 2))[0])
	l.AppendRun(proto.RunsOf(entry(6, 2))[0])
	given := l.From(1, 1<<20)
	before := entriesOf(given)
	require.NoError(t, l.ReplaceFrom(entry(6, 3)))
	require.NoError(t, l.ReplaceFrom(entry(3, 4)))
	l.AppendRun(proto.RunsOf(entry(4, 4))[0])
	require.Equal(t, before, entriesOf(given))
	require.Equal(t, proto.TermStarts{{First: 1, Term: 1}, {First: 3, Term: 4}}, l.terms)
	require.Equal(t, 4, l.Cached().Len())
}

// The write of an entry ends after the entry was replaced: that says nothing
// about the new one, not even if both have the same bytes.
func TestLogWriteOfAReplacedEntryDoesNotCount(t *testing.T) {
	l := cachedLog(firstEntries(2))
	l.AppendRun(proto.RunsOf(entry(3, 2))[0])
	l.AppendRun(proto.RunsOf(entry(4, 2))[0])
	l.NextWrite() // 3@2 and 4@2 are being written
	require.NoError(t, l.ReplaceFrom(entry(4, 3)))
	require.NoError(t, l.ReplaceFrom(entry(4, 2))) // not that a correct leader would
	l.Written()
	require.Equal(t, proto.Index(3), l.durable)
	require.Equal(t, proto.Index(3), l.submitted)
	l.NextWrite()
	require.Equal(t, proto.Index(3), l.durable)
	require.NoError(t, l.ReplaceFrom(entry(2, 5)))
	require.Equal(t, proto.Index(1), l.durable)
	l.Written()
	require.Equal(t, proto.Index(1), l.durable)
	_, handed := l.NextWrite()
	require.Equal(t, 1, handed.Len())
}

// A write of entries that a snapshot has replaced makes nothing durable: neither the snapshot nor later entries at
// the same indexes.
func TestOldWriteMakesNoSnapshotDurable(t *testing.T) {
	var l Log
	l.AppendRun(proto.EntryRun{Term: 1, First: 1, Count: 10, Body: bytes.Repeat(proto.AppendEntry(nil, proto.EntryCommand, []byte("x")), 10)})
	l.NextWrite()
	l.Compact(proto.EntryID{Index: 5, Term: 2})
	l.Written()
	require.Equal(t, proto.Index(4), l.durable)
	require.Equal(t, proto.Index(5), l.Last())
}

// F5: the memory of evicted entries is freed, whatever their sizes.
//
// Scenario F5.
func TestEvictedEntriesAreFree(t *testing.T) {
	const bound = 1 << 20
	total := testenv.Size(12<<20, 64<<20)
	for _, size := range []int{100, 10_000, 3 << 20} {
		var l Log
		given := proto.Entries{}
		before := testenv.HeapBytes()
		for written := 0; written < total; written += size {
			l.AppendRun(proto.EntryRun{Term: 1, First: l.Last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
			if l.Last() == 1 {
				given = l.From(1, 1)
			}
			l.NextWrite()
			l.Written()
			l.Evict(bound, l.Last())
		}
		require.LessOrEqual(t, testenv.HeapBytes()-before, 4*bound, "of %d bytes in entries of %d", total, size)
		require.Equal(t, 1, given.Len())
		runtime.KeepAlive(&l)
	}
}

// F5: unapplied entries stay in memory unless the state machine is far behind.
//
// Scenario F5.
func TestUnappliedEntriesStayForAWhile(t *testing.T) {
	const bound, size = 1 << 10, 100
	var l Log
	for l.cachedBytes <= UnappliedCaches*bound-size {
		l.AppendRun(proto.EntryRun{Term: 1, First: l.Last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
		l.NextWrite()
		l.Written()
		l.Evict(bound, 3)
		require.True(t, l.cachedBytes <= bound || l.CachedFrom() <= 4, "from %d on", l.CachedFrom())
	}
	require.Equal(t, proto.Index(4), l.CachedFrom())
	for range 100 {
		l.AppendRun(proto.EntryRun{Term: 1, First: l.Last() + 1, Count: 1, Body: proto.AppendEntry(nil, proto.EntryCommand, make([]byte, size))})
		l.NextWrite()
		l.Written()
		l.Evict(bound, 3)
		require.Less(t, l.cachedBytes, (UnappliedCaches+1)*bound)
	}
	l.Evict(bound, l.Last())
	require.LessOrEqual(t, l.cachedBytes, bound)
}

func entry(index proto.Index, term proto.Term) proto.Entries {
	return proto.MakeEntries(proto.LogEntry{Term: term, Index: index, Kind: proto.EntryCommand, Data: fmt.Appendf(nil, "%d@%d", index, term)})
}

// firstEntries returns a log of term 1.
func firstEntries(last proto.Index) proto.Entries {
	var entries []proto.LogEntry
	for index := range last {
		entries = append(entries, entriesOf(entry(index+1, 1))...)
	}
	return proto.MakeEntries(entries...)
}
