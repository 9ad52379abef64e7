package raft

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/testenv"
	"github.com/raft/raft/internal/wire"
)

// twinLog is a raftLog as simple as can be: a slice of all entries, those that
// are compacted too, and of each whether it was handed over, is being written,
// and is durable.
type twinLog struct {
	compacted Index
	entries   []LogEntry
	handed    []bool
	writing   []bool // what the write under way holds and the log still does
	durable   []bool
}

func (w *twinLog) last() Index { return Index(len(w.entries)) }

func (w *twinLog) term(index Index) Term {
	if index == 0 {
		return 0
	}
	return w.entries[index-1].Term
}

func (w *twinLog) append(entries ...LogEntry) {
	for _, e := range entries {
		w.entries = append(w.entries, e)
		w.handed, w.writing, w.durable = append(w.handed, false), append(w.writing, false), append(w.durable, false)
	}
}

func (w *twinLog) truncate(index Index) {
	n := index - 1
	w.entries, w.handed, w.writing, w.durable = w.entries[:n:n], w.handed[:n:n], w.writing[:n:n], w.durable[:n:n]
}

func (w *twinLog) hand() {
	for i := range w.handed {
		w.handed[i], w.writing[i] = true, true
	}
}

func (w *twinLog) written() {
	for i, was := range w.writing {
		w.durable[i] = w.durable[i] || was
		w.writing[i] = false
	}
}

// upTo returns up to where a mark is set, from the first entry on.
func upTo(marks []bool) Index {
	n := 0
	for n < len(marks) && marks[n] {
		n++
	}
	return Index(n)
}

// agreement tries every index.
func (w *twinLog) agreement(index Index, term Term) Index {
	best := min(index, w.compacted)
	for i := w.compacted + 1; i <= min(index, w.last()); i++ {
		if w.term(i) <= term {
			best = i
		}
	}
	return best
}

func (w *twinLog) fresh(random *rand.Rand, first Index, n int) []LogEntry {
	entries := make([]LogEntry, n)
	term := max(w.term(first-1), 1)
	for i := range entries {
		if random.IntN(3) == 0 {
			term++
		}
		entries[i] = LogEntry{Term: term, Index: first + Index(i), Kind: EntryCommand, Data: fmt.Appendf(nil, "%x", random.Uint64N(1<<random.IntN(64)))}
	}
	return entries
}

// state is what a storage says of the entries as they are.
func (w *twinLog) state() StorageState {
	state := StorageState{Compacted: EntryID{w.compacted, w.term(w.compacted)}, Last: w.last()}
	for i := w.compacted + 1; i <= w.last(); i++ {
		if i == w.compacted+1 || w.term(i) != w.term(i-1) {
			state.Terms = append(state.Terms, TermStart{i, w.term(i)})
		}
	}
	return state
}

func requireLog(t *testing.T, w *twinLog, l *raftLog) {
	t.Helper()
	l.checkInvariants(func(ok bool, format string, args ...any) { require.True(t, ok, format, args) })
	bytes := 0
	for _, r := range l.runs {
		bytes += len(r.body) + 64
	}
	require.Equal(t, w.state(), StorageState{Compacted: l.compacted, Terms: append([]TermStart(nil), l.terms...), Last: l.last()})
	require.Equal(t, append([]LogEntry(nil), w.entries[l.cachedFrom()-1:]...), entriesOf(Entries{l.runs}))
	require.Equal(t, bytes, l.cachedBytes)
	require.Equal(t, w.term(w.last()), l.lastTerm())
	require.Equal(t, upTo(w.handed), l.handed)
	require.Equal(t, upTo(w.durable), l.durable)
}

// newTwins returns a log as it comes back from a storage, compacted or not, and
// its twin.
func newTwins(random *rand.Rand) (*twinLog, raftLog) {
	w := &twinLog{}
	if random.IntN(3) > 0 {
		w.append(w.fresh(random, 1, random.IntN(12))...)
		w.hand()
		w.written()
		w.compacted = Index(random.IntN(int(w.last()) + 1))
	}
	state := w.state()
	state.Terms = slices.Clone(state.Terms)
	return w, newLog(state)
}

func TestLogEqualsItsTwin(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](10, 40) {
		random := chance(seed)
		w, l := newTwins(random)
		requireLog(t, w, &l)
		writing := false
		for range 200 {
			switch random.IntN(8) {
			case 0, 1: // a leader appends
				for _, e := range w.fresh(random, w.last()+1, 1+random.IntN(3)) {
					w.append(e)
					l.appendRun(MakeEntries(e).runs[0])
				}
			case 2: // a follower is given entries, in place of others or not
				first := w.last() + 1
				if random.IntN(2) == 0 {
					first = w.compacted + 1 + Index(random.IntN(int(first-w.compacted)))
				}
				entries := w.fresh(random, first, 1+random.IntN(5))
				w.truncate(first)
				w.append(entries...)
				require.NoError(t, l.replaceFrom(MakeEntries(entries...)))
			case 3:
				if !writing && w.last() > w.compacted {
					index := w.compacted + 1 + Index(random.IntN(int(w.last()-w.compacted)))
					w.truncate(index)
					l.truncate(index)
				}
			case 4:
				if !writing && l.handed < l.last() {
					want := w.entries[l.handed:]
					w.hand()
					_, handed := l.hand()
					require.Equal(t, want, entriesOf(handed))
					writing = true
				}
			case 5:
				if writing {
					w.written()
					l.written()
					writing = false
				}
			case 6:
				requireEviction(t, &l, random.IntN(600))
			default:
				requireLookups(t, random, w, &l)
			}
			requireLog(t, w, &l)
			c := l.clone()
			c.appendRun(run{term: 99, first: c.last() + 1, count: 1, body: appendEntry(nil, EntryCommand, nil)})
			c.truncate(w.compacted + 1)
			requireLog(t, w, &l)
		}
	}
}

// requireEviction requires that as few runs leave the memory, from the front, as
// the bound asks for, and none that is not durable.
func requireEviction(t *testing.T, l *raftLog, maxBytes int) {
	t.Helper()
	before := slices.Clone(l.runs)
	l.evict(maxBytes, l.last())
	n := len(before) - len(l.runs)
	require.Equal(t, append([]run(nil), before[n:]...), append([]run(nil), l.runs...))
	bytes := 0
	for _, r := range l.runs {
		bytes += len(r.body) + 64
	}
	require.True(t, bytes <= maxBytes || l.runs[0].last() > l.durable, "%d bytes of %d", bytes, maxBytes)
	if n > 0 {
		require.Greater(t, bytes+len(before[n-1].body)+64, maxBytes)
		require.LessOrEqual(t, before[n-1].last(), l.durable)
	}
}

func entriesOf(entries Entries) []LogEntry {
	var list []LogEntry
	for e := range entries.All() {
		list = append(list, e)
	}
	return list
}

// requireLookups compares what the log answers with what the twin says.
func requireLookups(t *testing.T, random *rand.Rand, w *twinLog, l *raftLog) {
	t.Helper()
	for index := Index(0); index <= w.last()+2; index++ {
		term, ok := l.term(index)
		require.Equal(t, index >= w.compacted && index <= w.last(), ok)
		if ok {
			require.Equal(t, w.term(index), term)
			require.True(t, l.matches(index, term))
		}
		require.False(t, l.matches(index, 77))
		for term := range Term(8) {
			got, have := l.agreement(index, term)
			require.Equal(t, w.agreement(index, term), got, "agreement of %d@%d", index, term)
			if got >= w.compacted {
				require.Equal(t, w.term(got), have)
			}
			up := w.term(w.last()) > term || w.term(w.last()) == term && w.last() > index
			require.Equal(t, up, l.moreUpToDate(index, term))
		}
		if index >= l.cachedFrom() {
			requireFrom(t, w, l, index, random.IntN(60))
			if index <= w.last() {
				requireFrom(t, w, l, index, wire.EntrySize(len(w.entries[index-1].Data)))
			}
		}
		start := int(l.cachedFrom()) - 1
		end := max(start, min(int(index), len(w.entries)))
		require.Equal(t, append([]LogEntry(nil), w.entries[start:end]...), entriesOf(entriesUpTo(Entries{l.runs}, index)))
	}
}

// requireFrom requires that from returns consecutive entries of the log from
// index on, one at least, no more bytes than allowed but for that one, and as
// many as fit if they are of one run.
func requireFrom(t *testing.T, w *twinLog, l *raftLog, index Index, maxBytes int) {
	t.Helper()
	part := l.from(index, maxBytes)
	list := entriesOf(part)
	if index > w.last() {
		require.Empty(t, list)
		return
	}
	require.NotEmpty(t, list)
	require.Equal(t, w.entries[index-1:int(index)-1+len(list)], list)
	require.True(t, part.Size() <= maxBytes || len(list) == 1, "%d bytes of %d", part.Size(), maxBytes)
	if next := int(index) - 1 + len(list); next < len(w.entries) {
		following := l.runs[Entries{l.runs}.position(Index(next)+1)]
		if following.first <= Index(next) { // the run was split: nothing more fitted
			require.Greater(t, part.Size()+wire.EntrySize(len(w.entries[next].Data)), maxBytes)
		} else {
			require.Greater(t, part.Size()+len(following.body), maxBytes)
		}
	}
}

// cachedLog returns a log of entries that are durable and in memory.
func cachedLog(entries Entries) raftLog {
	var l raftLog
	for _, r := range entries.runs {
		l.appendRun(r)
	}
	l.hand()
	l.written()
	return l
}

func TestLogRefusesEntriesThatDoNotContinueIt(t *testing.T) {
	l := cachedLog(MakeEntries(LogEntry{Term: 1, Index: 1, Kind: EntryCommand}))
	require.ErrorIs(t, l.replaceFrom(MakeEntries(LogEntry{Term: 1, Index: 3, Kind: EntryCommand})), ErrInvalidMessage)
	require.ErrorIs(t, l.replaceFrom(Entries{}), ErrInvalidMessage)
	require.Equal(t, Index(1), l.last())
}

// What is sent shares memory with the log, and must not change with it.
func TestLogNeverChangesWhatItHasGivenAway(t *testing.T) {
	r := newRig(t, "a")
	l := cachedLog(r.log("1 1 1 1"))
	l.appendRun(entry(5, 2).runs[0])
	l.appendRun(entry(6, 2).runs[0])
	given := l.from(1, 1<<20)
	before := entriesOf(given)
	require.NoError(t, l.replaceFrom(entry(6, 3)))
	require.NoError(t, l.replaceFrom(entry(3, 4)))
	l.appendRun(entry(4, 4).runs[0])
	require.Equal(t, before, entriesOf(given))
	require.Equal(t, "1 1 4 4", termsOf(Entries{l.runs}))
}

// The write of an entry ends after the entry was replaced: that says nothing
// about the new one, not even if both have the same bytes.
func TestLogWriteOfAReplacedEntryDoesNotCount(t *testing.T) {
	r := newRig(t, "a")
	l := cachedLog(r.log("1 1"))
	l.appendRun(entry(3, 2).runs[0])
	l.appendRun(entry(4, 2).runs[0])
	l.hand() // 3@2 and 4@2 are being written
	require.NoError(t, l.replaceFrom(entry(4, 3)))
	require.NoError(t, l.replaceFrom(entry(4, 2))) // not that a correct leader would
	l.written()
	require.Equal(t, Index(3), l.durable)
	require.Equal(t, Index(3), l.handed)
	l.hand()
	require.Equal(t, Index(3), l.durable)
	require.NoError(t, l.replaceFrom(entry(2, 5)))
	require.Equal(t, Index(1), l.durable)
	l.written()
	require.Equal(t, Index(1), l.durable)
	_, handed := l.hand()
	require.Equal(t, 1, handed.Len())
}

// A write of what a snapshot has taken the place of makes nothing durable: not the snapshot,
// and none of the entries that stand at the same indexes from then on.
func TestOldWriteMakesNoSnapshotDurable(t *testing.T) {
	var l raftLog
	l.appendRun(run{term: 1, first: 1, count: 10, body: bytes.Repeat(appendEntry(nil, EntryCommand, []byte("x")), 10)})
	l.hand()
	l.compact(EntryID{5, 2})
	l.written()
	require.Equal(t, Index(4), l.durable)
	require.Equal(t, Index(5), l.last())
}

// randomLog returns n consecutive entries, mostly several of one term.
func randomLog(random *rand.Rand, first Index, n int) []LogEntry {
	var entries []LogEntry
	term := Term(1 + randomNumber(random)>>8)
	for i := range n {
		if random.IntN(4) == 0 {
			term += Term(1 + random.IntN(300))
		}
		entries = append(entries, LogEntry{
			Term: term, Index: first + Index(i), Kind: EntryKind(1 + random.IntN(3)), Data: make([]byte, randomLength(random)),
		})
	}
	return entries
}

func randomEntries(random *rand.Rand, first Index, n int) Entries {
	return MakeEntries(randomLog(random, first, n)...)
}

// referenceEntries encodes entries with the msgpack library.
func referenceEntries(t *testing.T, entries Entries) []byte {
	t.Helper()
	var groups [][]LogEntry
	for entry := range entries.All() {
		if n := len(groups); n > 0 && groups[n-1][0].Term == entry.Term {
			groups[n-1] = append(groups[n-1], entry)
		} else {
			groups = append(groups, []LogEntry{entry})
		}
	}
	var b bytes.Buffer
	e := msgpack.NewEncoder(&b)
	for _, group := range groups {
		require.NoError(t, e.EncodeArrayLen(3))
		require.NoError(t, e.EncodeUint(uint64(group[0].Term)))
		require.NoError(t, e.EncodeUint(uint64(group[0].Index)))
		require.NoError(t, e.EncodeArrayLen(len(group)))
		for _, entry := range group {
			require.NoError(t, e.EncodeArrayLen(2))
			require.NoError(t, e.EncodeUint(uint64(entry.Kind)))
			require.NoError(t, e.EncodeBytes(append([]byte{}, entry.Data...)))
		}
	}
	return b.Bytes()
}

// requireUsable requires that every method works on entries that were parsed
// to start at first, and that their encoding is what encodedSize says and
// parses to the same entries.
func requireUsable(t *testing.T, e Entries, first Index) {
	t.Helper()
	all := slices.Collect(e.All())
	require.Len(t, all, e.Len())
	if len(all) == 0 {
		require.Zero(t, e.First())
		require.Zero(t, lastIndex(e))
	} else {
		require.Equal(t, first, e.First())
		require.Equal(t, all[len(all)-1].Index, lastIndex(e))
	}
	for i, entry := range all {
		require.Equal(t, first+Index(i), entry.Index)
		require.NotZero(t, entry.Term)
		require.True(t, i == 0 || entry.Term >= all[i-1].Term)
		require.Equal(t, len(entry.Data), cap(entry.Data))
	}
	for range e.All() {
		break // a caller may stop early
	}
	for _, r := range e.runs {
		for n := range r.count + 1 {
			head, tail := r.split(n)
			require.Equal(t, r.first, head.first)
			require.Equal(t, n, head.count)
			require.Equal(t, r.first+Index(n), tail.first)
			require.Equal(t, r.count-n, tail.count)
			require.Equal(t, string(r.body), string(head.body)+string(tail.body))
			if n > 64 {
				break // what follows is no different, and takes quadratic time
			}
		}
	}
	encoded, err := e.AppendBinary(nil)
	require.NoError(t, err)
	require.Len(t, encoded, encodedSize(e))
	again, err := ParseEntries(first, encoded)
	require.NoError(t, err)
	require.Equal(t, all, slices.Collect(again.All()))
}

func TestEntriesRoundTrip(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 200 {
		first := Index(1 + randomNumber(random)>>8)
		log := randomLog(random, first, i)
		e := MakeEntries(log...)
		requireUsable(t, e, first)
		require.Equal(t, log, slices.Collect(e.All()))

		encoded, err := e.AppendBinary([]byte("before"))
		require.NoError(t, err)
		require.Equal(t, "before"+string(referenceEntries(t, e)), string(encoded))
		parsed, err := ParseEntries(first, encoded[len("before"):])
		require.NoError(t, err)
		require.Equal(t, e, parsed)
	}
}

func TestEntriesOfTheZeroValue(t *testing.T) {
	requireUsable(t, Entries{}, 7)
	require.Equal(t, Entries{}, MakeEntries())
	e, err := ParseEntries(7, nil)
	require.NoError(t, err)
	require.Equal(t, Entries{}, e)
	require.Zero(t, e.Len())
	require.Zero(t, e.Size())
	require.Zero(t, encodedSize(e))
}

func TestEntriesAreOneGroupPerTerm(t *testing.T) {
	e := MakeEntries(
		LogEntry{Term: 1, Index: 5, Kind: EntryCommand, Data: []byte("x")},
		LogEntry{Term: 1, Index: 6, Kind: EntryNoop},
		LogEntry{Term: 200, Index: 7, Kind: EntryConfiguration, Data: []byte("yz")},
	)
	require.Equal(t, 3, e.Len())
	require.EqualValues(t, 5, e.First())
	require.EqualValues(t, 7, lastIndex(e))
	require.Equal(t, 5+4+6, e.Size())
	encoded, err := e.AppendBinary(nil)
	require.NoError(t, err)
	require.Equal(t, []byte{
		0x93, 1, 5, 0x92, 0x92, 2, 0xc4, 1, 'x', 0x92, 1, 0xc4, 0,
		0x93, 0xcc, 200, 7, 0x91, 0x92, 3, 0xc4, 2, 'y', 'z',
	}, encoded)
}

// Runs that were batched or split differently have the same bytes.
func TestEntriesHaveOneEncodingHoweverTheyWereBatched(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	for range 50 {
		whole := randomEntries(random, 1, 100)
		var pieces Entries
		for _, r := range whole.runs {
			for r.count > 0 {
				var head run
				head, r = r.split(random.IntN(r.count + 1))
				if head.count > 0 {
					pieces.runs = append(pieces.runs, head)
				}
			}
		}
		requireUsable(t, pieces, 1)
		want, _ := whole.AppendBinary(nil)
		got, _ := pieces.AppendBinary(nil)
		require.Equal(t, want, got)
		require.Equal(t, whole.Size(), pieces.Size())
	}
}

func TestSplitSharesTheBytes(t *testing.T) {
	r := MakeEntries(LogEntry{Term: 1, Index: 1, Kind: EntryCommand, Data: []byte("a")}, LogEntry{Term: 1, Index: 2, Kind: EntryCommand, Data: []byte("b")}).runs[0]
	head, tail := r.split(1)
	require.Same(t, &r.body[0], &head.body[0])
	require.Same(t, &r.body[len(head.body)], &tail.body[0])
	require.Equal(t, len(head.body), cap(head.body), "appending to the head must not reach the tail")
	require.Panics(t, func() { r.split(3) })
}

func TestEntrySizeIsWhatAppendEntryAppends(t *testing.T) {
	for _, n := range []int{0, 1, 255, 256, 65535, 65536} {
		require.Len(t, appendEntry(nil, EntryCommand, make([]byte, n)), wire.EntrySize(n))
	}
}

func TestMakeEntriesPanicsOnWhatIsNoLog(t *testing.T) {
	for name, entries := range map[string][]LogEntry{
		"gap":          {{Term: 1, Index: 1}, {Term: 1, Index: 3}},
		"same index":   {{Term: 1, Index: 1}, {Term: 1, Index: 1}},
		"falling":      {{Term: 2, Index: 1}, {Term: 1, Index: 2}},
		"no such kind": {{Term: 1, Index: 1, Kind: 128}},
	} {
		require.Panics(t, func() { MakeEntries(entries...) }, name)
	}
}

// group encodes one group with entries of one byte each.
func group(term Term, first Index, count int) []byte {
	b := wire.AppendArrayLen(nil, 3)
	b = wire.AppendUint(b, uint64(term))
	b = wire.AppendUint(b, uint64(first))
	b = wire.AppendArrayLen(b, count)
	for range count {
		b = appendEntry(b, EntryCommand, []byte("x"))
	}
	return b
}

func TestL10EntriesWithAGapAreRefused(t *testing.T) {
	ok, err := ParseEntries(5, slices.Concat(group(1, 5, 2), group(2, 7, 1)))
	require.NoError(t, err)
	requireUsable(t, ok, 5)
	for name, raw := range map[string][]byte{
		"before the first":   group(1, 6, 1),
		"already there":      group(1, 4, 2),
		"between two groups": slices.Concat(group(1, 5, 2), group(2, 8, 1)),
		"overlap":            slices.Concat(group(1, 5, 2), group(2, 6, 1)),
	} {
		_, err := ParseEntries(5, raw)
		require.ErrorIs(t, err, ErrInvalidMessage, name)
	}
}

func TestW4EntriesThatNoPeerSendsAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		first Index
		raw   []byte
	}{
		"empty group":             {5, group(1, 5, 0)},
		"term 0":                  {5, group(0, 5, 1)},
		"falling terms":           {5, slices.Concat(group(2, 5, 1), group(1, 6, 1))},
		"two groups of one term":  {5, slices.Concat(group(2, 5, 1), group(2, 6, 1))},
		"index 0":                 {0, group(1, 0, 1)},
		"indexes that wrap":       {math.MaxUint64, group(1, math.MaxUint64, 1)},
		"indexes that wrap later": {math.MaxUint64 - 1, group(1, math.MaxUint64-1, 3)},
		"two fields":              {5, []byte{0x92, 1, 5}},
		"four fields":             {5, append([]byte{0x94}, append(group(1, 5, 1)[1:], 0xc0)...)},
		"no array":                {5, []byte{0xc0}},
		"three fields":            {5, []byte{0x93, 1, 5, 0x91, 0x93, 1, 0xc4, 0, 0xc0}},
		"kind of two bytes":       {5, []byte{0x93, 1, 5, 0x91, 0x92, 0xcc, 1, 0xc4, 0}},
		"kind 128":                {5, []byte{0x93, 1, 5, 0x91, 0x92, 0xcc, 128, 0xc4, 0}},
		"pair of another size":    {5, []byte{0x93, 1, 5, 0x91, 0xdc, 0, 2, 1, 0xc4, 0}},
		"data is a string":        {5, []byte{0x93, 1, 5, 0x91, 0x92, 1, 0xa0}},
		"data is nil":             {5, []byte{0x93, 1, 5, 0x91, 0x92, 1, 0xc0}},
		"bytes behind":            {5, append(group(1, 5, 1), 0)},
	} {
		e, err := ParseEntries(c.first, c.raw)
		require.ErrorIs(t, err, ErrInvalidMessage, name)
		require.Equal(t, Entries{}, e, name)
		require.Equal(t, 1, strings.Count(err.Error(), "invalid message"), name)
	}
}

func TestW4EntriesTruncatedOrChanged(t *testing.T) {
	raw := slices.Concat(group(1, 1000, 3), group(300, 1003, 2), group(1<<40, 1005, 17))
	for end := 1; end < len(raw); end++ {
		if e, err := ParseEntries(1000, raw[:end]); err == nil {
			requireUsable(t, e, 1000) // it ends with a group
		} else {
			require.ErrorIs(t, err, ErrInvalidMessage)
		}
	}
	for i, original := range raw {
		for _, b := range []byte{original ^ 1, original ^ 0x80, 0x00, 0x92, 0x93, 0xc4, 0xc6, 0xdd, 0xff} {
			raw[i] = b
			if e, err := ParseEntries(1000, raw); err == nil {
				requireUsable(t, e, 1000)
			} else {
				require.ErrorIs(t, err, ErrInvalidMessage)
			}
		}
		raw[i] = original
	}
}

// Longer forms of a group's numbers are read as well. An entry has one form: its
// bytes are counted, and end in the logs of all members as they are.
func TestEntriesInLongerForms(t *testing.T) {
	group := []byte{0xdc, 0, 3, 0xcd, 0, 1, 0xcf, 0, 0, 0, 0, 0, 0, 0, 5, 0xdd, 0, 0, 0, 1}
	e, err := ParseEntries(5, append(slices.Clone(group), 0x92, 2, 0xc4, 1, 'x'))
	require.NoError(t, err)
	requireUsable(t, e, 5)
	require.Equal(t, []LogEntry{{Term: 1, Index: 5, Kind: EntryCommand, Data: []byte("x")}}, slices.Collect(e.All()))
	for _, entry := range [][]byte{{0x92, 2, 0xc6, 0, 0, 0, 1, 'x'}, {0x92, 2, 0xc5, 0, 1, 'x'}, {0x92, 0xcc, 2, 0xc4, 1, 'x'}, {0xdc, 0, 2, 2, 0xc4, 1, 'x'}} {
		_, err := ParseEntries(5, append(slices.Clone(group), entry...))
		require.ErrorIs(t, err, ErrInvalidMessage, "%x", entry)
	}
}

func TestW4EntriesThatClaimMuchAllocateLittle(t *testing.T) {
	for name, raw := range map[string][]byte{
		"data":       {0x93, 1, 5, 0x91, 0x92, 1, 0xc6, 0x10, 0, 0, 0},
		"entries":    {0x93, 1, 5, 0xdd, 0x10, 0, 0, 0},
		"fields":     {0xdd, 0x10, 0, 0, 0},
		"no groups":  append(slices.Concat(manyTerms(manyGroups+1)...), make([]byte, 1<<10)...),
		"long count": append(wire.AppendArrayLen([]byte{0x93, 1, 5}, 1<<16), make([]byte, 1<<16)...),
	} {
		require.Less(t, leastAllocated(func() {
			_, err := ParseEntries(5, raw)
			require.ErrorIs(t, err, ErrInvalidMessage)
		}), uint64(32<<10), name)
	}
}

// manyTerms returns n groups of one entry each, from index 5 on.
func manyTerms(n int) [][]byte {
	var groups [][]byte
	for i := range n {
		groups = append(groups, group(Term(i+1), Index(5+i), 1))
	}
	return groups
}

// A follower may miss a great many terms of a single no-op each. What is kept
// for them stays in proportion to the bytes that came.
func TestW4EntriesOfManyTerms(t *testing.T) {
	raw := slices.Concat(manyTerms(100_000)...)
	require.Less(t, leastAllocated(func() {
		e, err := ParseEntries(5, raw)
		require.NoError(t, err)
		require.Equal(t, 100_000, e.Len())
	}), uint64(8*len(raw)), "the race detector doubles it")
	e, err := ParseEntries(5, raw)
	require.NoError(t, err)
	encoded, err := e.AppendBinary(nil)
	require.NoError(t, err)
	require.True(t, bytes.Equal(raw, encoded))
}

func TestParseEntriesAllocatesForGroupsOnly(t *testing.T) {
	for _, count := range []int{1, 10_000} {
		raw := group(1, 5, count)
		require.Equal(t, 1.0, testing.AllocsPerRun(10, func() {
			if _, err := ParseEntries(5, raw); err != nil {
				panic(err)
			}
		}))
	}
}

func FuzzParseEntries(f *testing.F) {
	random := rand.New(rand.NewPCG(7, 8))
	for n := range 5 {
		raw, _ := randomEntries(random, 5, n).AppendBinary(nil)
		f.Add(uint64(5), raw)
	}
	f.Add(uint64(math.MaxUint64), group(1, math.MaxUint64, 1))
	f.Add(uint64(0), group(1, 0, 1))
	f.Fuzz(func(t *testing.T, first uint64, raw []byte) {
		e, err := ParseEntries(Index(first), raw)
		if err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		requireUsable(t, e, Index(first))
	})
}
