package wal

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// crashModes has the modes that depend on a seed several times.
var crashModes = []vfs.CrashMode{
	vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashTear, vfs.CrashTear, vfs.CrashScatter, vfs.CrashScatter, vfs.CrashScatter,
}

// crashAtEachOperation calls check with one in stride of the disks that a crash may leave, from here on.
// The stride should be a prime.
func crashAtEachOperation(disk *vfs.Memory, stride int, check func(crashed *vfs.Memory, at string)) {
	disk.Inject(func(op vfs.Op) error {
		for i, mode := range crashModes {
			if n := op.Number*len(crashModes) + i; op.Number > 0 && n%stride == 0 {
				check(disk.CrashClone(mode, uint64(n)), fmt.Sprintf("crash %d (%v) at %v", n, mode, op))
			}
		}
		return nil
	})
}

// checkSharedRecovery opens a crashed disk, which must hold one of two models. What it finds must survive
// a power cut, also after a further change.
func checkSharedRecovery(t *testing.T, disk *vfs.Memory, acked, pending sharedModel, at string) {
	log, err := OpenShared(disk, "log", inline(1<<10))
	require.NoError(t, err, at)
	disk.Inject(nil)
	got := observeShared(t, log, at)
	if !got.equal(pending) {
		requireShared(t, log, acked, at)
	}
	requireShared(t, openShared(t, disk.CrashClone(vfs.CrashLose, 0), inline(1<<10)), got, at+", then a power cut")
	more := sharedStep{changes: []Change{{Key: 0, Batch: got.key(0).nextBatch()}}}
	mustAppend(t, log, more.changes...)
	requireShared(t, openShared(t, disk.CrashClone(vfs.CrashLose, 0), inline(1<<10)), got.after(more), at+", then a change")
	require.NoError(t, log.Scrub(noPause), at)
}

// Acknowledged changes survive a crash, each Append is atomic, and nothing that was discarded returns.
func TestSharedCrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 2) {
		var acked, pending sharedModel
		disk, cases, relocations := vfs.NewMemory(), 0, 0
		stride, twiceEvery := testenv.Size(37, 1), testenv.Size(19, 37)
		crashAtEachOperation(disk, stride, func(crashed *vfs.Memory, at string) {
			if cases++; cases%twiceEvery == 0 {
				crashAtEachOperation(crashed, min(stride, 3), func(again *vfs.Memory, then string) {
					checkSharedRecovery(t, again, acked, pending, at+", in the recovery "+then)
				})
			}
			checkSharedRecovery(t, crashed, acked, pending, at)
		})
		log := openShared(t, disk, inline(1<<10))
		for _, s := range newSharedGenerator(seed, 6, 1<<10).steps(testenv.Size(120, 160)) {
			pending = acked.after(s)
			var err error
			log, err = s.apply(disk, log)
			require.NoError(t, err)
			requireAccepted(t, s.changes)
			acked = pending
			if len(log.cleaner.bodies) > 0 {
				relocations++
			}
		}
		require.Greater(t, relocations, 5)
		require.Greater(t, cases, twiceEvery, "no recovery has crashed")
		require.NoError(t, log.Close())
	}
}

// After a failed operation the log takes no more changes, and a restart finds all that it acknowledged.
func TestSharedFailedOperations(t *testing.T) {
	t.Parallel()
	steps := slices.DeleteFunc(newSharedGenerator(4, 6, 1<<10).steps(90), func(s sharedStep) bool { return s.reopen })
	injected, stride := errors.New("injected"), testenv.Size(23, 1)
	for failing := 1; ; failing += stride {
		disk := vfs.NewMemory()
		disk.KeepAfterFailedSync(failing%2 == 0)
		log, seen := openShared(t, disk, inline(1<<10)), 0
		disk.Inject(func(op vfs.Op) error {
			if seen++; seen != failing { // reads count too, because cleaning reads
				return nil
			}
			if op.Kind == vfs.OpWrite {
				return &vfs.ShortWrite{Bytes: int(op.Length) * (failing % 4) / 4, Err: injected}
			}
			return injected
		})
		var acked, pending sharedModel
		var err error
		for _, s := range steps {
			pending = acked.after(s)
			if _, err = s.apply(disk, log); err != nil {
				break
			}
			acked = pending
		}
		if seen < failing {
			require.Greater(t, log.segments[0].number, uint64(3))
			return
		}
		at, before := fmt.Sprintf("operation %d fails", failing), disk.Operations()
		require.ErrorIs(t, log.Append([]Change{{Key: 1, Label: []byte("late")}}), injected, at)
		require.False(t, log.NeedsCleaning(), at)
		require.Equal(t, before, disk.Operations(), at)
		requireShared(t, log, acked, at)
		require.ErrorIs(t, log.Close(), injected, at)
		disk.Inject(nil)
		checkSharedRecovery(t, disk.CrashClone(vfs.CrashScatter, uint64(failing)), acked, pending, at)
		checkSharedRecovery(t, disk, acked, pending, at)
	}
}
