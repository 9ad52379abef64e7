package wal

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// fillTo appends entries until the segment with that number is active. Whenever the log has that many
// segments, it compacts all but the last entry.
func fillTo(t *testing.T, log *Log, number uint64, segments int) {
	for log.active().number < number {
		last := log.Contents().Last.Index
		require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, last+1, fmt.Sprintf("%200d", last+1))}}))
		if len(log.index.segments) >= segments {
			require.NoError(t, log.Append(Batch{Compact: Position{last, 1}}))
		}
	}
}

// A read in progress sees the old contents of a removed segment. Its file is recycled only afterwards.
func TestFileIsNotRecycledDuringARead(t *testing.T) {
	log := openLog(t, vfs.NewMemory(), Options{SegmentBytes: 2 << 10})
	fillTo(t, log, 2, 99)
	pieces, err := log.locate(1, 1, 1<<20)
	require.NoError(t, err)
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	isRemoving := func() bool {
		log.mu.RLock()
		defer log.mu.RUnlock()
		return log.removing
	}
	for use := &pieces[0].segment.use; isRemoving() && use.TryRLock(); runtime.Gosched() { // until the removal waits for the read
		use.RUnlock()
	}
	fillTo(t, log, 20, 3)
	runs, err := pieces[0].read(nil)
	require.NoError(t, err)
	require.Equal(t, uint64(1), runs[0].First)
	unlockFiles(pieces)
	for isRemoving() { // until the file is recycled or closed
		runtime.Gosched()
	}
	require.NoError(t, log.Close())
}

// The old batches in a recycled file never become part of the log, wherever the new ones end.
func TestOldBatchesOfRecycledFileAreIgnored(t *testing.T) {
	c := newCrasher(t, 2<<10)
	disk := vfs.NewMemory()
	log := openLog(t, disk, c.options)
	for log.active().number < 8 { // batches of equal size: the old ones begin where new ones will
		last := log.Contents().Last
		next := step{batch: batchOf(last.Index+1, 200).batch}
		if len(log.index.segments) > 2 {
			next.batch.Compact = last
		}
		c.acked, c.pending = c.pending, c.pending.after(next)
		require.NoError(t, log.Append(next.batch))
		if s := log.active(); s.number > 5 {
			held := disk.Files()[s.name]
			require.Less(t, log.position, int64(len(held)))
			require.NotZero(t, strings.Count(string(held[log.position:]), "btch"), "an old batch behind the new ones")
			c.acked = c.pending
			c.checkRecovery(disk.CrashClone(vfs.CrashKill, 0), s.name)
		}
	}
}

// While the process has too many files open, an append waits for the next file.
func TestLogWaitsForADescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		log := openLog(t, disk, Options{SegmentBytes: 2 << 10})
		tries := 0
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && tries < 100 {
				tries++
				return syscall.EMFILE
			}
			return nil
		})
		began := time.Now()
		fillTo(t, log, 4, 99)
		require.Equal(t, 100, tries)
		require.Equal(t, 100*retryInterval, time.Since(began))
		disk.Inject(vfs.Nth(vfs.OpCreate, 1, syscall.EMFILE))
		require.NoError(t, log.Close(), "Close does not wait for an unneeded file")
	})
}

// Spares alone are no log. Only spare 1 is tolerated, because a first start may leave it.
func TestLeftoverSpares(t *testing.T) {
	disk := vfs.NewMemory()
	require.NoError(t, disk.Put("log/"+fileName(1, spareSuffix), make([]byte, 1<<10)))
	log, contents, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	require.Equal(t, Contents{}, contents)
	require.NoError(t, log.Close())
	require.Equal(t, []string{"log/" + fileName(1, segmentSuffix)}, segmentsOf(disk.Files()))

	for _, number := range []uint64{2, 3, math.MaxUint64} {
		disk := vfs.NewMemory()
		require.NoError(t, disk.Put("log/"+fileName(number, spareSuffix), make([]byte, 1<<10)))
		_, _, err := Open(disk, "log", inline(1<<10))
		checkDamage(t, nil, err, "a spare")
		require.ErrorContains(t, err, fileName(number, spareSuffix))
		require.Len(t, disk.Files(), 1)
	}

	disk = vfs.NewMemory()
	for _, name := range []string{
		"log/notes.txt", "log/1.wal", "log/000000000000000A.wal", "log/0000000000000000.wal", "log/0000000000000001.wal.old",
	} {
		require.NoError(t, disk.Put(name, nil))
	}
	log, _, err = Open(disk, "log", inline(1<<10))
	require.NoError(t, err, "unrelated files are ignored")
	require.NoError(t, log.Close())
	require.Len(t, segmentsOf(disk.Files()), 6)
}
