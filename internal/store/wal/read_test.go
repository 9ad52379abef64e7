package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// A read locks each file once. A second read lock would deadlock with a pending close.
func TestReadLocksOnce(t *testing.T) {
	log := openLog(t, vfs.NewMemory(), inline(1<<20))
	for i := range uint64(3) {
		require.NoError(t, log.Append(Batch{State: make([]byte, 2*maxGap), Runs: []Run{newRun(1, i+1, "entry")}}))
	}
	pieces, err := log.locate(1, 3, 1<<20)
	require.NoError(t, err)
	require.Len(t, pieces, 3)
	s := log.active()
	s.use.RUnlock()
	require.True(t, s.use.TryLock(), "it is locked more than once")
}

// Read finds damage to an entry, and other entries stay readable.
//
// Scenario D17.
func TestDamageAtRest(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	w := &model{}
	for i := range uint64(20) {
		s := batchOf(i+1, 100)
		require.NoError(t, log.Append(s.batch))
		w = w.after(s)
	}
	for _, s := range log.index.segments {
		for _, span := range s.spans {
			for i := int64(0); i < int64(span.length); i += testenv.Size[int64](13, 1) {
				at := int64(span.offset) + i
				require.NoError(t, disk.Corrupt(s.name, at, 1<<(i%8)))
				_, err := log.Read(span.first, span.first, 1<<10)
				var corrupt *CorruptError
				require.ErrorAs(t, err, &corrupt)
				require.Equal(t, []any{s.name, int64(span.offset)}, []any{corrupt.File, corrupt.Offset})
				_, err = log.Read(1, 20, 1<<20)
				require.ErrorAs(t, err, &corrupt)
				require.NoError(t, disk.Corrupt(s.name, at, 1<<(i%8)))
			}
		}
	}
	got, err := observe(log, log.Contents(), 1<<20)
	require.NoError(t, err)
	require.True(t, got.equal(w))

	first := log.index.segments[0]
	require.NoError(t, disk.Cut(first.name, 300))
	_, err = log.Read(1, 20, 1<<20)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt)
	require.Equal(t, first.name, corrupt.File)
	_, err = log.Read(20, 20, 1<<20)
	require.NoError(t, err)
}
