package raft

import (
	"bytes"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"github.com/vmihailenco/msgpack/v5"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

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

// requireUsable exercises every method of entries that start at first. Their encoding must have the size that
// EncodedSize returns, and parse to the same entries.
func requireUsable(t *testing.T, e Entries, first Index) {
	t.Helper()
	all := slices.Collect(e.All())
	require.Len(t, all, e.Len())
	if len(all) == 0 {
		require.Zero(t, e.First())
		require.Zero(t, LastIndex(e))
	} else {
		require.Equal(t, first, e.First())
		require.Equal(t, all[len(all)-1].Index, LastIndex(e))
	}
	for i, entry := range all {
		if entry.Index != first+Index(i) || entry.Term == 0 || i > 0 && entry.Term < all[i-1].Term {
			t.Fatalf("entry %d from index %d on has index %d and term %d", i, first, entry.Index, entry.Term)
		}
		if len(entry.Data) != cap(entry.Data) {
			t.Fatalf("appending to the data of entry %d would overwrite the next entry", entry.Index)
		}
	}
	for range e.All() {
		break // a caller may stop early
	}
	for _, r := range e.runs {
		for n := range r.Count + 1 {
			head, tail := r.Split(n)
			if head.First != r.First || head.Count != n || tail.First != r.First+Index(n) || tail.Count != r.Count-n {
				t.Fatalf("Split(%d) of %d entries at %d: got %d at %d and %d at %d", n, r.Count, r.First, head.Count, head.First, tail.Count, tail.First)
			}
			if rest, ok := bytes.CutPrefix(r.Body, head.Body); !ok || !bytes.Equal(rest, tail.Body) {
				t.Fatalf("Split(%d) of %d entries at %d changes their bytes", n, r.Count, r.First)
			}
			if n > 64 {
				break // further splits are no different, and take quadratic time
			}
		}
	}
	encoded, err := e.AppendBinary(nil)
	require.NoError(t, err)
	require.Len(t, encoded, EncodedSize(e))
	again, err := ParseEntries(first, encoded)
	require.NoError(t, err)
	requireSameEntries(t, all, slices.Collect(again.All()))
}

// requireSameEntries is require.Equal without reflection, which would take most of the time of these tests.
func requireSameEntries(t *testing.T, want, got []LogEntry) {
	if !slices.EqualFunc(want, got, func(a, b LogEntry) bool {
		return a.Term == b.Term && a.Index == b.Index && a.Kind == b.Kind && bytes.Equal(a.Data, b.Data)
	}) {
		t.Helper()
		require.Equal(t, want, got)
	}
}

func TestMakeEntriesPanicsOnAnInvalidLog(t *testing.T) {
	for name, entries := range map[string][]LogEntry{
		"gap":          {{Term: 1, Index: 1}, {Term: 1, Index: 3}},
		"same index":   {{Term: 1, Index: 1}, {Term: 1, Index: 1}},
		"falling":      {{Term: 2, Index: 1}, {Term: 1, Index: 2}},
		"no such kind": {{Term: 1, Index: 1, Kind: 128}},
	} {
		require.Panics(t, func() { MakeEntries(entries...) }, name)
	}
}

// encodeGroup encodes one group with entries of one byte each.
func encodeGroup(term Term, first Index, count int) []byte {
	b := wire.AppendArrayLen(nil, 3)
	b = wire.AppendUint(b, uint64(term))
	b = wire.AppendUint(b, uint64(first))
	b = wire.AppendArrayLen(b, count)
	for range count {
		b = AppendEntry(b, EntryCommand, []byte("x"))
	}
	return b
}

// Scenario L10.
func TestEntriesWithAGapAreRefused(t *testing.T) {
	ok, err := ParseEntries(5, slices.Concat(encodeGroup(1, 5, 2), encodeGroup(2, 7, 1)))
	require.NoError(t, err)
	requireUsable(t, ok, 5)
	for name, raw := range map[string][]byte{
		"before the first":   encodeGroup(1, 6, 1),
		"already there":      encodeGroup(1, 4, 2),
		"between two groups": slices.Concat(encodeGroup(1, 5, 2), encodeGroup(2, 8, 1)),
		"overlap":            slices.Concat(encodeGroup(1, 5, 2), encodeGroup(2, 6, 1)),
	} {
		_, err := ParseEntries(5, raw)
		require.ErrorIs(t, err, ErrInvalidMessage, name)
	}
}

// Scenario W4.
func TestMalformedEntriesAreRefused(t *testing.T) {
	for name, c := range map[string]struct {
		first Index
		raw   []byte
	}{
		"empty group":             {5, encodeGroup(1, 5, 0)},
		"term 0":                  {5, encodeGroup(0, 5, 1)},
		"falling terms":           {5, slices.Concat(encodeGroup(2, 5, 1), encodeGroup(1, 6, 1))},
		"two groups of one term":  {5, slices.Concat(encodeGroup(2, 5, 1), encodeGroup(2, 6, 1))},
		"index 0":                 {0, encodeGroup(1, 0, 1)},
		"indexes that wrap":       {math.MaxUint64, encodeGroup(1, math.MaxUint64, 1)},
		"indexes that wrap later": {math.MaxUint64 - 1, encodeGroup(1, math.MaxUint64-1, 3)},
		"two fields":              {5, []byte{0x92, 1, 5}},
		"four fields":             {5, append([]byte{0x94}, append(encodeGroup(1, 5, 1)[1:], 0xc0)...)},
		"no array":                {5, []byte{0xc0}},
		"three fields":            {5, []byte{0x93, 1, 5, 0x91, 0x93, 1, 0xc4, 0, 0xc0}},
		"kind of two bytes":       {5, []byte{0x93, 1, 5, 0x91, 0x92, 0xcc, 1, 0xc4, 0}},
		"kind 128":                {5, []byte{0x93, 1, 5, 0x91, 0x92, 0xcc, 128, 0xc4, 0}},
		"pair of another size":    {5, []byte{0x93, 1, 5, 0x91, 0xdc, 0, 2, 1, 0xc4, 0}},
		"data is a string":        {5, []byte{0x93, 1, 5, 0x91, 0x92, 1, 0xa0}},
		"data is nil":             {5, []byte{0x93, 1, 5, 0x91, 0x92, 1, 0xc0}},
		"bytes behind":            {5, append(encodeGroup(1, 5, 1), 0)},
	} {
		e, err := ParseEntries(c.first, c.raw)
		require.ErrorIs(t, err, ErrInvalidMessage, name)
		require.Equal(t, Entries{}, e, name)
		require.Equal(t, 1, strings.Count(err.Error(), "invalid message"), name)
	}
}

// Scenario W4.
func TestClaimedLengthsOfEntriesAllocateLittle(t *testing.T) {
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
		groups = append(groups, encodeGroup(Term(i+1), Index(5+i), 1))
	}
	return groups
}

func FuzzParseEntries(f *testing.F) {
	random := rand.New(rand.NewPCG(7, 8))
	for n := range 5 {
		raw, _ := randomEntries(random, 5, n).AppendBinary(nil)
		f.Add(uint64(5), raw)
	}
	f.Add(uint64(math.MaxUint64), encodeGroup(1, math.MaxUint64, 1))
	f.Add(uint64(0), encodeGroup(1, 0, 1))
	f.Fuzz(func(t *testing.T, first uint64, raw []byte) {
		e, err := ParseEntries(Index(first), raw)
		if err != nil {
			require.ErrorIs(t, err, ErrInvalidMessage)
			return
		}
		requireUsable(t, e, Index(first))
	})
}

func BenchmarkAppendEntries(b *testing.B) {
	request := &AppendEntries{From: "node-1", To: "node-2", Term: 9, PrevLogIndex: 99, LeaderAddress: "10.0.0.1:7000"}
	var entries []LogEntry
	for i := range 1000 {
		entries = append(entries, LogEntry{Term: 9, Index: Index(100 + i), Kind: EntryCommand, Data: make([]byte, 128)})
	}
	request.Entries = MakeEntries(entries...)
	data := testenv.Encode(b, request)
	b.Run("encode", func(b *testing.B) {
		b.ReportAllocs()
		b.SetBytes(int64(len(data)))
		for b.Loop() {
			_, _ = request.AppendBinary(data[:0])
		}
	})
	b.Run("decode", func(b *testing.B) {
		b.ReportAllocs()
		b.SetBytes(int64(len(data)))
		var m AppendEntries
		for b.Loop() {
			_ = m.UnmarshalBinary(data)
		}
	})
	b.Run("iterate", func(b *testing.B) {
		b.ReportAllocs()
		n := 0
		for b.Loop() {
			for entry := range request.Entries.All() {
				n += len(entry.Data)
			}
		}
		_ = n
	})
}
