package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

func TestShrinkSurvivesACrashAtEachOperation(t *testing.T) {
	t.Parallel()
	for operation, isDone := 1, false; !isDone; operation++ {
		disk := vfs.NewMemory()
		disk.SetCapacity(1 << 30)
		log, _, err := Open(disk, "log", keepingReserve)
		require.NoError(t, err)
		require.NoError(t, appendNext(log, 10_000))
		require.NoError(t, log.Append(Batch{State: []byte("a vote"), Compact: log.Contents().Last}))
		want, before := log.Contents(), log.MeasureSpace(false).Files
		disk.SetCapacity(before + 64<<10)

		disk.FailAfter(disk.Operations() + operation)
		log.Shrink()
		if !disk.Crashed() {
			isDone = true
			require.Less(t, log.MeasureSpace(false).Files, before/4)
		}
		for seed := range uint64(4) {
			_, found, err := Open(disk.CrashClone(vfs.CrashScatter, seed), "log", keepingReserve)
			require.NoError(t, err, "operation %d", operation)
			require.Equal(t, want.State, found.State)
			require.Equal(t, want.Last, found.Last)
		}
	}
}
