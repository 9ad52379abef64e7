package wal

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// The batch may fit into the deleted segment, or need the next one.
func TestNothingIsAppendedAfterTheSegmentIsDeleted(t *testing.T) {
	for _, size := range []int{1, 2 << 10} {
		disk := vfs.NewMemory()
		log := openLog(t, disk, inline(1<<10))
		require.NoError(t, log.CheckName())
		require.NoError(t, disk.Remove(log.active().name))
		require.ErrorAs(t, log.CheckName(), new(*CorruptError))
		require.ErrorAs(t, log.Append(Batch{Runs: []Run{rawRun(1, 1, strings.Repeat("x", size))}}), new(*CorruptError))
		require.Zero(t, log.Contents().Last)
		require.Error(t, log.Close())
	}
}

func TestNothingIsAppendedAfterTheSegmentIsEmptied(t *testing.T) {
	for filled := uint64(0); filled < 40; filled += testenv.Size[uint64](12, 1) {
		disk, options := vfs.NewMemory(), inline(256<<10)
		options.Prewrite = true
		log := openLog(t, disk, options)
		next := func(i uint64) Batch { return Batch{Runs: []Run{rawRun(1, i+1, strings.Repeat("x", 10<<10))}} }
		for i := range filled {
			require.NoError(t, log.Append(next(i)))
		}
		require.NoError(t, log.active().file.Truncate(0))
		require.ErrorAs(t, log.Append(next(filled)), new(*CorruptError), "after %d batches", filled)
		require.Error(t, log.Close())
	}
}
