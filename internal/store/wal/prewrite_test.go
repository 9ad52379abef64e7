package wal

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// openPrewriting opens a log with Prewrite. reach tracks the offset at which the last write ended.
func openPrewriting(t *testing.T, segment int64) (log *Log, disk *vfs.Memory, reach *int64) {
	disk, reach = vfs.NewMemory(), new(int64)
	options := inline(segment)
	options.firstSegmentBytes = segment
	options.Prewrite = true
	log = openLog(t, disk, options)
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpWrite {
			*reach = op.Offset + op.Length
		}
		return nil
	})
	return log, disk, reach
}

// Most batches overwrite zeros, each write of zeros serves many batches, and none extends the file.
func TestBatchesOverwritePrewrittenZeros(t *testing.T) {
	log, disk, reach := openPrewriting(t, 2<<20)
	batches, further, written := 0, 0, int64(0)
	for index := uint64(1); ; index++ {
		require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, index, fmt.Sprintf("%2000d", index))}}))
		s := log.active()
		if s.number == 2 {
			break
		}
		batches++
		require.LessOrEqual(t, *reach, s.size)
		if *reach > log.position {
			require.GreaterOrEqual(t, log.position, written, "the disk was written there")
			require.GreaterOrEqual(t, *reach, min(log.position+minPrewrite, s.size), "too few zeros were written")
			further, written = further+1, *reach
		} else {
			require.LessOrEqual(t, log.position, written)
		}
	}
	require.Greater(t, further, 3)
	require.Greater(t, batches, 100*further)
	disk.Inject(nil)
	want := log.Contents()
	require.NoError(t, log.Close())

	reopened, contents, err := Open(disk, "log", log.options)
	require.NoError(t, err)
	require.Equal(t, want, contents)
	require.NoError(t, reopened.Close())
}

// No zeros are written after large batches, or in recycled files.
func TestNoPrewriteAfterLargeBatchOrInRecycledFile(t *testing.T) {
	log, _, reach := openPrewriting(t, 4*largeBatch)
	require.NoError(t, log.Append(batchOf(1, largeBatch).batch))
	require.Equal(t, log.position, *reach)
	require.NoError(t, log.Close())

	log, _, reach = openPrewriting(t, testenv.Size[int64](16<<10, 4*largeBatch))
	fillTo(t, log, 7, 3)
	require.Equal(t, log.position, *reach)
	for first := log.active().number; log.active().number < first+2; {
		fillTo(t, log, log.active().number+1, 3)
		require.Equal(t, log.position, *reach)
	}
	require.NoError(t, log.Close())
}

// A crash at any operation leaves complete batches, whatever happens to the zeros after them.
func TestCrashWithPrewrite(t *testing.T) {
	t.Parallel()
	c := newCrasher(t, 2<<10)
	c.options.Prewrite = true
	steps := workload()[:testenv.Size(60, 200)]
	require.Greater(t, c.run(steps), 4)
}
