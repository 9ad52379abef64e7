package raftlog

import (
	"bytes"
	"fmt"
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

func entriesOf(entries proto.Entries) []proto.LogEntry {
	var list []proto.LogEntry
	for e := range entries.All() {
		list = append(list, e)
	}
	return list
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
