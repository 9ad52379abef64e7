package wal

import (
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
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

// A long-lived log creates no more files, and reserves no more space, than it needs at one time.
func TestRemovedSegmentsAreRecycled(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(2<<10))
	require.NoError(t, err)
	fillTo(t, log, 6, 3)
	disk.Inject(func(op vfs.Op) error {
		if op.Kind == vfs.OpCreate || op.Kind == vfs.OpRemove {
			return vfs.ErrIO
		}
		return nil
	})
	fillTo(t, log, 40, 3)
	last := log.Contents().Last
	runs, err := log.Read(last.Index, last.Index, 1<<20)
	require.NoError(t, err)
	require.Len(t, runs, 1)
	disk.Inject(nil)
	require.NoError(t, log.Close())
	for _, name := range segmentsOf(disk.Files()) {
		require.True(t, strings.HasSuffix(name, segmentSuffix), "%s is left", name)
	}
}

// Only a few files are kept, and only those of the regular size.
func TestFewFilesAreKept(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(2<<10))
	require.NoError(t, err)
	fillTo(t, log, 9, 99)
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	require.Len(t, log.recycled, maxRecycled)
	require.Len(t, segmentsOf(disk.Files()), 1+maxRecycled)
	fillTo(t, log, 9+maxRecycled, 99)
	require.Empty(t, log.recycled)

	require.NoError(t, log.Append(batchOf(log.Contents().Last.Index+1, 5<<10).batch)) // gets a file of its own
	large := log.active()
	fillTo(t, log, large.number+1, 99)
	disk.Inject(vfs.Nth(vfs.OpCreate, 1, vfs.ErrIO))
	require.NoError(t, log.Append(Batch{Compact: log.Contents().Last}))
	require.NotEmpty(t, log.recycled)
	for _, s := range log.recycled {
		size, err := s.file.Size()
		require.NoError(t, err)
		require.Equal(t, int64(2<<10), size)
	}
	require.NoError(t, log.Close())
}

// A read in progress sees the old contents of a removed segment. Its file is recycled only afterwards.
func TestFileIsNotRecycledDuringARead(t *testing.T) {
	log, _, err := Open(vfs.NewMemory(), "log", Options{SegmentBytes: 2 << 10})
	require.NoError(t, err)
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
	log, _, err := Open(disk, "log", c.options)
	require.NoError(t, err)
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

// A small log takes little space. Its files double up to SegmentBytes. If the existing files are larger
// than that, the next one has SegmentBytes.
func TestFilesGrowWithTheLog(t *testing.T) {
	want := testenv.Size([]int64{512 << 10, 1 << 20, 1 << 20}, []int64{512 << 10, 1 << 20, 2 << 20, 4 << 20, 4 << 20, 4 << 20, 4 << 20})
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(slices.Max(want)))
	require.NoError(t, err)
	var sizes []int64
	for index := uint64(1); log.active().number < uint64(len(want)); index++ {
		require.NoError(t, log.Append(batchOf(index, 100<<10).batch))
		if s := log.active(); len(sizes) < int(s.number) {
			sizes = append(sizes, s.size)
		}
	}
	require.Equal(t, want, sizes)
	require.NoError(t, log.Close())

	log, _, err = Open(disk, "log", inline(64<<10))
	require.NoError(t, err)
	require.Equal(t, int64(64<<10), log.nextSize())
	require.NoError(t, log.Close())
}

// While the process has too many files open, an append waits for the next file.
func TestLogWaitsForADescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMemory()
		log, _, err := Open(disk, "log", Options{SegmentBytes: 2 << 10})
		require.NoError(t, err)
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

// The next file exists before a batch needs it.
func TestSpareIsMadeAhead(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	for number := uint64(2); number < 6; number++ {
		require.Equal(t, number > 2, log.spare == nil, "a recycled file may still become free")
		for log.position <= log.active().size/2 {
			require.NoError(t, log.Append(batchOf(log.Contents().Last.Index+1, 50).batch))
		}
		require.NotNil(t, log.spare)
		made := <-log.spare
		require.NotNil(t, made.file)
		log.spare <- made
		name := log.path(fileName(number, spareSuffix))
		require.Contains(t, disk.Files(), name)
		disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpCreate && op.Name == name {
				return vfs.ErrIO
			}
			return nil
		})
		for log.active().number < number {
			require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 50).batch))
		}
	}
	require.NoError(t, log.Append(batchOf(log.index.last.Index+1, 900).batch))
	require.NotNil(t, log.spare, "one batch has filled a new file")
	require.NoError(t, log.Close())
	for _, name := range segmentsOf(disk.Files()) {
		require.True(t, strings.HasSuffix(name, segmentSuffix), "%s is left", name)
	}
}

// A failure to create the spare ahead of time is harmless if space is free once it is needed.
//
// Scenario D10.
func TestNoSpaceForTheSpare(t *testing.T) {
	disk := vfs.NewMemory()
	disk.SetCapacity(1 << 10)
	log, _, err := Open(disk, "log", Options{SegmentBytes: 1 << 10})
	require.NoError(t, err)
	for i := range uint64(5) {
		require.NoError(t, log.Append(batchOf(i+1, 50).batch))
	}
	failed := <-log.spare // the background has given up
	require.Nil(t, failed.file)
	_, err = log.findSpare(2, 1<<10)
	require.ErrorIs(t, err, vfs.ErrNoSpace)
	log.spare <- failed
	require.Len(t, segmentsOf(disk.Files()), 1)
	disk.SetCapacity(0)
	for i := range uint64(20) {
		require.NoError(t, log.Append(batchOf(i+6, 50).batch))
	}
	require.NoError(t, log.Close())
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
