package store

import (
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// refusing is a disk that refuses all changes from some step on.
type refusing struct {
	vfs.FS
	disk     *vfs.MemFS
	left     atomic.Int64 // steps until then
	refusals atomic.Int64
}

const never = 1 << 60

func newRefusing(errno syscall.Errno) *refusing {
	r := &refusing{disk: vfs.NewCrashableMem()}
	r.left.Store(never)
	r.FS = withHook(r.disk, func(op errorfs.Op) error {
		needsSpace := op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite || op.Kind == errorfs.OpRename
		if !changes(op) || op.Kind == errorfs.OpRemove || errno == syscall.ENOSPC && !needsSpace || r.left.Add(-1) >= 0 {
			return nil
		}
		if r.refusals.Add(1) > 1000 {
			panic("a refused write is repeated without a pause")
		}
		return &fs.PathError{Op: "change", Path: op.Path, Err: errno}
	})
	return r
}

func (r *refusing) afterPowerLoss(t *testing.T) fixture {
	return openOn(t, r.disk.CrashClone(vfs.CrashCloneCfg{}))
}

// atEachRefusal has the disk refuse from each step on of some flushes, a compaction and the change of the manifest that
// follows a restart. test gets the store after the first refusal, and the index that Sync has promised last.
func atEachRefusal(t *testing.T, errno syscall.Errno, test func(t *testing.T, r *refusing, s *Store, m shard, synced raft.Index)) {
	for step, isRefused := int64(0), true; isRefused && !t.Failed(); step++ {
		synctest.Test(t, func(t *testing.T) {
			r := newRefusing(errno)
			s, err := Open("/shards", optionsOn(r))
			require.NoError(t, err)
			require.NoError(t, s.Close())
			s, err = Open("/shards", optionsOn(r))
			require.NoError(t, err)
			m, synced := fixture{s, t}.shard(1), raft.Index(0)
			r.left.Store(step)
			for i := 0; i < 4 && r.refusals.Load() == 0; i++ {
				m.run(fmt.Sprint("set:a:", i))
				if index, err := m.Sync(); err == nil {
					synced = index
				} else if errno == syscall.ENOSPC {
					require.ErrorIs(t, err, raft.ErrDiskFull)
				}
				synctest.Wait()
			}
			if isRefused = r.refusals.Load() > 0; isRefused {
				test(t, r, s, m, synced)
			} else {
				require.Greater(t, step, int64(10))
				r.left.Store(never)
				require.NoError(t, s.Close())
			}
		})
	}
}

func TestStoreGoesOnWhenSpaceReturns(t *testing.T) {
	t.Parallel()
	atEachRefusal(t, syscall.ENOSPC, func(t *testing.T, r *refusing, s *Store, m shard, _ raft.Index) {
		require.ErrorIs(t, s.Full(), raft.ErrDiskFull)
		m.run("set:b:c")
		_, err := m.Sync()
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorIs(t, s.Delete(2, func() error { panic("the mark is not durable") }), raft.ErrDiskFull)
		time.Sleep(time.Minute)
		require.ErrorIs(t, s.Full(), raft.ErrDiskFull)
		require.Equal(t, "b=c ", m.query("get:b"))
		require.NotEmpty(t, m.snapshot())

		r.left.Store(never)
		time.Sleep(5 * time.Second)
		require.NoError(t, s.Full())
		m.sync()
		require.Equal(t, m.snapshot(), r.afterPowerLoss(t).shard(1).snapshot())
		require.NoError(t, s.Close())
	})
}

func TestStoreClosesWhileWritesAreRefused(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		atEachRefusal(t, errno, func(t *testing.T, r *refusing, s *Store, m shard, synced raft.Index) {
			require.Equal(t, errno == syscall.EIO, s.Err() != nil, "only a lack of space may pass")
			_, err := m.try(m.next("set:b:c"))
			_, syncErr := m.Sync()
			require.ErrorIs(t, errors.Join(err, syncErr), errno)
			s.Interrupt()
			time.Sleep(10 * time.Second) // while the host hands over its leadership
			began := time.Now()
			_ = s.Close()
			require.Less(t, time.Since(began), 5*time.Second)

			after := r.afterPowerLoss(t)
			require.GreaterOrEqual(t, after.shard(1).Header().Applied, synced)
			require.False(t, after.IsDamaged())
		})
	}
}

func TestRefusedOpeningLosesNothing(t *testing.T) {
	t.Parallel()
	for _, errno := range []syscall.Errno{syscall.ENOSPC, syscall.EIO} {
		for _, want := range []string{"", "a=b "} {
			for step, isRefused := int64(0), true; isRefused && !t.Failed(); step++ {
				synctest.Test(t, func(t *testing.T) {
					r := newRefusing(errno)
					if want != "" {
						s, err := Open("/shards", optionsOn(r))
						require.NoError(t, err)
						fixture{s, t}.shard(1).run("set:a:b")
						require.NoError(t, s.Close())
					}
					r.left.Store(step)
					s, err := Open("/shards", optionsOn(r))
					r.left.Store(never)
					if isRefused = r.refusals.Load() > 0; err == nil {
						require.False(t, s.IsDamaged())
						require.NoError(t, s.Close())
					} else {
						require.ErrorIs(t, err, errno)
						require.Equal(t, errno == syscall.ENOSPC, errors.Is(err, raft.ErrDiskFull))
					}
					again := openOn(t, r)
					require.Equal(t, want, again.shard(1).query("scan"))
					require.False(t, again.IsDamaged())
				})
			}
		}
	}
}

func TestWriterWaitsOnceMemoryIsUsedUp(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		r := newRefusing(syscall.ENOSPC)
		s := openOn(t, r)
		m, ended := s.shard(1), make(chan error, 1)
		r.left.Store(0)
		for range unflushedBytes / maxValueBytes {
			m.run(fmt.Sprint("fill:a:", maxValueBytes))
		}
		go func() {
			_, err := m.try(m.next(""))
			ended <- err
		}()
		time.Sleep(10 * time.Second)
		require.Empty(t, ended)
		s.Interrupt()
		require.ErrorIs(t, <-ended, raft.ErrDiskFull)
		r.left.Store(never)
	})
}

func TestMarginIsKeptAndNotTakenByUnflushedWrites(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		disk := vfs.NewMem()
		disk.TestingSetDiskUsage(vfs.DiskUsage{TotalBytes: 4 << 20, AvailBytes: 1<<20 + 10_000})
		s := openOn(t, disk)
		require.NoError(t, s.Full())
		s.shard(1).run("fill:a:20000")
		require.ErrorIs(t, s.Full(), raft.ErrDiskFull)
		for range 2 {
			require.NoError(t, s.Tend(holding(1)))
			synctest.Wait()
		}
		require.NoError(t, s.Full(), "the flush has shown that they take no space")
	})
}
