package wal

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// TestFailedSync fails each sync of a file or the directory in turn. The unsynced bytes stay readable,
// or vanish.
//
// Scenario D1.
func TestFailedSync(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpSync, vfs.OpSyncDir} {
		for _, keep := range []bool{false, true} {
			failEach(t, keep, func(n int) func(vfs.Op) error { return vfs.Nth(kind, n, vfs.ErrIO) })
		}
	}
}

// TestFailedOperation fails each operation of the other kinds once.
func TestFailedOperation(t *testing.T) {
	for _, kind := range []vfs.OpKind{vfs.OpCreate, vfs.OpAllocate, vfs.OpRename, vfs.OpRemove, vfs.OpOpen, vfs.OpList, vfs.OpSize, vfs.OpRead} {
		failEach(t, false, func(n int) func(vfs.Op) error { return vfs.Nth(kind, n, vfs.ErrIO) })
	}
}

// TestShortWrite cuts each write short in turn.
//
// Scenario D13.
func TestShortWrite(t *testing.T) {
	for _, bytes := range []int{0, 1, 45, 60, 600} {
		failEach(t, false, func(n int) func(vfs.Op) error {
			return vfs.Nth(vfs.OpWrite, n, &vfs.ShortWrite{Bytes: bytes, Err: vfs.ErrIO})
		})
	}
}

// failEach repeats a workload, and fails a different operation each time.
func failEach(t *testing.T, keep bool, failure func(n int) func(vfs.Op) error) {
	steps := newGenerator(3, 1<<10).steps(60)
	stride := testenv.Size(29, 1)
	for n := 1; ; n += stride {
		c := newCrasher(t, 1<<10)
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(keep)
		disk.Inject(failure(n))
		err := c.runUntilError(disk, steps)
		if err == nil {
			require.Greater(t, n, 1)
			return
		}
		require.ErrorIs(t, err, vfs.ErrIO, c.doing)
		disk.Inject(nil)
		at := fmt.Sprintf("%s fails: %v", c.doing, err)
		c.checkRecovery(disk.CrashClone(vfs.CrashKill, 0), at+", then a restart")
		c.checkRecovery(disk.CrashClone(vfs.CrashLose, 0), at+", then a cut")
		c.checkRecovery(disk.CrashClone(vfs.CrashScatter, uint64(n)), at+", then a crash")
	}
}

// runUntilError applies the steps up to the first error. All later calls must return that error.
func (c *crasher) runUntilError(disk *vfs.Memory, steps []step) error {
	c.doing = "open"
	log, _, err := Open(disk, "log", c.options)
	if err != nil {
		return err
	}
	for i, s := range steps {
		c.doing = fmt.Sprintf("step %d, %v", i, s)
		c.pending = c.acked.after(s)
		if log, err = applyStep(disk, log, c.options, s); err != nil {
			if !s.reopen {
				c.checkStopped(disk, log, err)
			}
			return err
		}
		c.acked = c.pending
	}
	return log.Close()
}

func (c *crasher) checkStopped(disk *vfs.Memory, log *Log, err error) {
	disk.Inject(func(op vfs.Op) error {
		removesSpare := op.Kind == vfs.OpRemove && strings.HasSuffix(op.Name, spareSuffix)
		assert.True(c.t, removesSpare || op.Number == 0, "%s: %v after an error", c.doing, op)
		return nil
	})
	require.Equal(c.t, err, log.Append(c.acked.nextBatch()), c.doing)
	require.Equal(c.t, err, log.Append(Batch{Compact: Position{c.acked.last().Index + 1, 99}}), c.doing)
	got, readErr := observe(log, log.Contents(), 100)
	require.NoError(c.t, readErr, c.doing)
	require.True(c.t, got.equal(c.acked), "%s: reads %v, want %v", c.doing, got, c.acked)
	require.ErrorIs(c.t, log.Close(), err, c.doing)
	disk.Inject(nil)
	require.ErrorIs(c.t, log.Append(c.acked.nextBatch()), errClosed)
}

// TestFullDisk runs out of space at many points. Acknowledged entries stay readable, also after a
// restart on the full disk. With free space the log is usable again.
//
// Scenario D10.
func TestFullDisk(t *testing.T) {
	steps := newGenerator(5, 1<<10).steps(40)
	stride := testenv.Size[int64](997, 97)
	capacity := int64(1)
	for ; ; capacity += stride {
		c := newCrasher(t, 1<<10)
		disk := vfs.NewMemory()
		disk.SetCapacity(capacity)
		err := c.runUntilError(disk, steps)
		if err == nil {
			break
		}
		require.ErrorIs(t, err, vfs.ErrNoSpace, c.doing)
		at := fmt.Sprintf("%s with %d bytes", c.doing, capacity)
		full := disk.CrashClone(vfs.CrashKill, 0)
		if log, contents, err := Open(full, "log", c.options); err == nil {
			got, err := observe(log, contents, 100)
			require.NoError(t, err, at)
			require.True(t, got.equal(c.acked) || got.equal(c.pending), at)
		} else {
			require.Zero(t, c.acked.last(), "%s: %v", at, err)
			require.ErrorIs(t, err, vfs.ErrNoSpace, at)
		}
		for _, mode := range []vfs.CrashMode{vfs.CrashKill, vfs.CrashLose, vfs.CrashScatter} {
			free := disk.CrashClone(mode, uint64(capacity))
			free.SetCapacity(0)
			c.checkRecovery(free, at)
		}
	}
	require.Greater(t, capacity, int64(5<<10))
}

// choppyFS reads and writes seven bytes at a time, as if signals interrupted it.
type choppyFS struct{ vfs.FS }

type choppyFile struct{ vfs.File }

func (c choppyFS) Create(name string) (vfs.File, error) {
	file, err := c.FS.Create(name)
	return choppyFile{file}, err
}

func (c choppyFS) Open(name string) (vfs.File, error) {
	file, err := c.FS.Open(name)
	return choppyFile{file}, err
}

func (f choppyFile) ReadAt(b []byte, offset int64) (int, error) {
	return chop(f.File.ReadAt, b, offset)
}

func (f choppyFile) WriteAt(b []byte, offset int64) (int, error) {
	return chop(f.File.WriteAt, b, offset)
}

func (f choppyFile) WritevAt(pieces [][]byte, offset int64) (int, error) {
	return f.WriteAt(slices.Concat(pieces...), offset)
}

func chop(call func([]byte, int64) (int, error), b []byte, offset int64) (int, error) {
	done := 0
	for done < len(b) {
		n, err := call(b[done:min(done+7, len(b))], offset+int64(done))
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// TestChoppyDisk crashes between the parts of each write.
//
// Scenario D13.
func TestChoppyDisk(t *testing.T) {
	t.Parallel()
	steps := newGenerator(11, 1<<10).steps(testenv.Size(3, 8))
	c := newCrasher(t, 1<<10)
	c.scatterSeeds = 2
	c.wrap = func(disk *vfs.Memory) vfs.FS { return choppyFS{disk} }
	c.run(steps)
}

// A failed read is not reported as damage, because the file may be intact.
func TestReadErrorIsNotDamage(t *testing.T) {
	s := newFixture(t, "several segments", 30, false, 0)
	for n := 1; ; n++ {
		disk := s.disk.CrashClone(vfs.CrashKeep, 0)
		disk.Inject(vfs.Nth(vfs.OpRead, n, vfs.ErrIO))
		log, _, err := Open(disk, "log", inline(1<<10))
		disk.Inject(nil)
		if err == nil {
			require.Greater(t, n, len(s.order))
			require.NoError(t, log.Close())
			return
		}
		var corrupt *CorruptError
		require.False(t, errors.As(err, &corrupt))
		require.ErrorIs(t, err, vfs.ErrIO)
		require.Equal(t, s.files, disk.Files())
	}
}
