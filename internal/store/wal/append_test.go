package wal

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

func TestAppendAndReopen(t *testing.T) {
	disk := vfs.NewMemory()
	var log *Log
	var contents Contents
	var err error
	for round := range 50 {
		log, contents, err = Open(disk, "log", Options{SegmentBytes: 1 << 10})
		require.NoError(t, err)
		require.Equal(t, uint64(round), contents.Last.Index)
		require.NoError(t, log.Append(Batch{
			State: fmt.Appendf(nil, "state %d", round), Commit: uint64(round),
			Runs: []Run{rawRun(uint64(round/10+1), uint64(round+1), fmt.Sprintf("entry %d", round+1))},
		}))
		require.NoError(t, log.Close())
	}
	log, contents, err = Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	require.Equal(t, "state 49", string(contents.State))
	require.Equal(t, uint64(49), contents.Commit)
	require.Len(t, contents.Terms, 5)
	runs, err := log.Read(1, 50, 1<<20)
	require.NoError(t, err)
	require.Len(t, runs, 50)
	require.Equal(t, "entry 17", string(runs[16].Body))
	require.NoError(t, log.Append(Batch{Runs: []Run{rawRun(7, 51, "a", "b", "c")}}))
	require.NoError(t, log.Append(Batch{Runs: []Run{rawRun(8, 53, "d")}}))
	runs, err = log.Read(51, 53, 1<<20)
	require.NoError(t, err)
	require.Equal(t, []Run{
		{Term: 7, First: 51, Count: 2, Total: 3, Body: []byte("abc")},
		{Term: 8, First: 53, Count: 1, Total: 1, Body: []byte("d")},
	}, runs)
	require.NoError(t, log.Append(Batch{Compact: Position{51, 7}}))
	_, err = log.Read(51, 53, 1<<20)
	require.ErrorIs(t, err, ErrCompacted)
	require.NoError(t, log.Close())
	log, contents, err = Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	require.Equal(t, Contents{
		State: []byte("state 49"), Commit: 51, Compacted: Position{51, 7}, Last: Position{53, 8}, Terms: []TermStart{{52, 7}, {53, 8}},
	}, contents)
	require.Less(t, len(segmentsOf(disk.Files())), 5)
	require.NoError(t, log.Close())
}

// countOperations counts the operations of each kind from here on.
func countOperations(disk *vfs.Memory) map[vfs.OpKind]int {
	counts := make(map[vfs.OpKind]int)
	disk.Inject(func(op vfs.Op) error { counts[op.Kind]++; return nil })
	return counts
}

// An append takes one write and one sync, however much it holds.
func TestOneWriteAndOneSync(t *testing.T) {
	disk := vfs.NewMemory()
	log := openLog(t, disk, inline(1<<20))
	counts := countOperations(disk)
	for i := range uint64(100) {
		first := 1 + 3*i
		runs := []Run{newRun(i+1, first, "one", "two"), newRun(i+2, first+2, "three")}
		require.NoError(t, log.Append(Batch{State: []byte("state"), Commit: first - 1, Runs: runs}))
		require.Equal(t, map[vfs.OpKind]int{vfs.OpWrite: int(i) + 1, vfs.OpSync: int(i) + 1}, counts)
	}
	require.NoError(t, log.Close())
}

// A refused batch changes nothing, and the log stays usable.
func TestBatchThatDoesNotFitIsRefused(t *testing.T) {
	disk := vfs.NewMemory()
	log := openLog(t, disk, inline(1<<10))
	require.NoError(t, log.Append(Batch{Commit: 5, Runs: []Run{newRun(2, 1, "1", "2", "3", "4"), newRun(4, 5, "5", "6", "7")}}))
	require.NoError(t, log.Append(Batch{Compact: Position{3, 2}}))
	before, files := log.Contents(), disk.Files()
	for name, b := range map[string]Batch{
		"below the commit index":  {Runs: []Run{newRun(5, 5, "x")}},
		"below the compacted one": {Runs: []Run{newRun(5, 2, "x")}},
		"after a gap":             {Runs: []Run{newRun(5, 9, "x")}},
		"of an older term":        {Runs: []Run{newRun(3, 7, "x")}},
		"of a term going back":    {Runs: []Run{newRun(6, 8, "x"), newRun(5, 9, "x")}},
		"with a gap in it":        {Runs: []Run{newRun(6, 8, "x"), newRun(6, 10, "x")}},
		"without an entry":        {Runs: []Run{newRun(6, 8)}},
		"past maxNumber":          {Runs: []Run{newRun(6, maxNumber+1, "x")}},

		"compacted at a committed entry of another term":           {Compact: Position{4, 3}},
		"compacted at the last committed entry, with another term": {Compact: Position{5, 2}},
		"compacted past maxNumber":                                 {Compact: Position{maxNumber + 1, 9}},
		"compacted with runs below":                                {Compact: Position{6, 4}, Runs: []Run{newRun(6, 6, "x")}},
		"restart, with runs of the old log":                        {Compact: Position{7, 5}, Runs: []Run{newRun(6, 7, "x")}},
		"restart, with runs after the old log":                     {Compact: Position{6, 5}, Runs: []Run{newRun(6, 8, "x")}},
		"restart, with runs before it":                             {Compact: Position{9, 5}, Runs: []Run{newRun(6, 8, "x")}},
		"restart, with runs after a gap":                           {Compact: Position{9, 5}, Runs: []Run{newRun(6, 11, "x")}},
		"restart, with runs of an older term":                      {Compact: Position{9, 6}, Runs: []Run{newRun(5, 10, "x")}},
	} {
		require.ErrorContains(t, log.Append(b), "does not fit", name)
	}
	for _, to := range []Position{{}, {3, 2}, {2, 2}, {1, 9}} {
		require.NoError(t, log.Append(Batch{Compact: to}), "it is already compacted")
	}
	require.NoError(t, log.Append(Batch{}))
	require.NoError(t, log.Append(Batch{Commit: 4}))
	require.Equal(t, before, log.Contents())
	require.Equal(t, files, disk.Files())
	require.NoError(t, log.Append(Batch{Commit: 6, Runs: []Run{newRun(5, 6, "x")}}))
	require.NoError(t, log.Close())
}

// Append refuses a batch that could not be read back, and the log stays usable.
func TestTooLarge(t *testing.T) {
	log := openLog(t, vfs.NewMemory(), inline(1<<20))
	runs := make([]Run, maxRecordsBytes/runRecordBytes+1)
	for i := range runs {
		runs[i] = Run{Term: 1, First: uint64(i + 1), Count: 1}
	}
	require.ErrorContains(t, log.Append(Batch{Runs: runs}), "too large")
	require.ErrorContains(t, log.Append(Batch{State: make([]byte, maxStateBytes+1)}), "too large")
	require.ErrorContains(t, log.Append(Batch{Runs: []Run{{Term: 1, First: 1, Count: -1}}}), "too large")
	require.ErrorContains(t, log.Append(Batch{Runs: []Run{{Term: 1, First: 2, Count: 1}}}), "does not fit")
	require.ErrorContains(t, log.Append(Batch{Runs: []Run{{Term: 1, First: 0, Count: 1}}}), "does not fit")
	accepted := testenv.Size(1000, len(runs)-1)
	require.NoError(t, log.Append(Batch{Runs: runs[:accepted]}))
	require.NoError(t, log.Append(Batch{State: make([]byte, maxStateBytes)}))
	require.ErrorContains(t, log.Append(Batch{Runs: []Run{{Term: 0, First: 300, Count: 1}}}), "does not fit")
	require.Equal(t, uint64(accepted), log.index.last.Index)
	require.NoError(t, log.Close())
}
