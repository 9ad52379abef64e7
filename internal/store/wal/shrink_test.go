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
		log := openLog(t, disk, keepingReserve)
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

func TestSharedLeavesNoFileForOneAsLarge(t *testing.T) {
	t.Parallel()
	f := newFiller(t, 0, 1<<30, 0)
	for index := range uint64(10) {
		require.True(t, f.append(entryOf(1, index+1, 10<<10)))
	}
	before := f.log.MeasureSpace(false).Files
	f.disk.SetCapacity(2 << 20)
	for range 10 {
		f.log.Shrink()
		require.NoError(t, f.log.Append(nil))
	}
	require.Less(t, f.log.MeasureSpace(false).Files, before*3/2)
}

func TestSharedSecuresNothingInAFileThatItIsAboutToLeave(t *testing.T) {
	t.Parallel()
	f := newFiller(t, 0, 1<<30, 0)
	require.True(t, f.append(entryOf(1, 1, 1<<10)))
	f.disk.SetCapacity(2 << 20)
	require.True(t, f.log.Shrink())
	promised := f.log.MeasureSpace(false).Secured
	require.NoError(t, f.log.Append(nil))
	require.LessOrEqual(t, promised, f.log.MeasureSpace(false).Secured)
}
