package wal

import (
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// ReadOnly reports the same contents of a crashed log as a repairing Open. It changes nothing, and Append
// fails.
func TestReadOnly(t *testing.T) {
	for _, s := range fixtures(t) {
		for _, mode := range []vfs.CrashMode{vfs.CrashKill, vfs.CrashTear, vfs.CrashScatter} {
			disk := s.disk.CrashClone(mode, 1)
			files := disk.Files()
			options := inline(1 << 10)
			options.ReadOnly = true
			log, contents, err := Open(disk, "log", options)
			require.NoError(t, err)
			require.ErrorIs(t, log.Append(Batch{State: []byte("x")}), errReadOnly)
			_, _, err = Open(disk, "log", options)
			require.ErrorIs(t, err, vfs.ErrLocked)
			require.NoError(t, log.Abandon())
			require.Equal(t, files, disk.Files())

			log, repaired, err := Open(disk, "log", inline(1<<10))
			require.NoError(t, err)
			require.Equal(t, repaired, contents)
			require.NoError(t, log.Abandon())
		}
	}
	_, _, err := Open(vfs.NewMemory(), "log", Options{ReadOnly: true})
	require.ErrorIs(t, err, ErrNoLog)
}

// A plan of recovery deletes other copies of what it has read here.
func TestWhatWasReadOnlyOutlastsAPowerCut(t *testing.T) {
	readOnly := inline(1 << 10)
	readOnly.ReadOnly = true
	for operations := range 4 {
		disk := vfs.NewMemory()
		log, _, err := Open(disk, "log", inline(1<<10))
		require.NoError(t, err)
		disk.FailAfter(disk.Operations() + operations)
		_ = log.Append(Batch{State: []byte("x")}) // the process is killed meanwhile
		disk = disk.CrashClone(vfs.CrashKill, 0)
		for _, kind := range []vfs.OpKind{vfs.OpSync, vfs.OpSyncDir} {
			failing := disk.CrashClone(vfs.CrashKill, 0)
			failing.Inject(func(op vfs.Op) error {
				if op.Kind == kind {
					return vfs.ErrIO
				}
				return nil
			})
			_, _, err = Open(failing, "log", readOnly)
			require.ErrorIs(t, err, vfs.ErrIO)
		}
		_, seen, err := Open(disk, "log", readOnly)
		require.NoError(t, err)
		_, left, err := Open(disk.CrashClone(vfs.CrashLose, 0), "log", readOnly)
		require.NoError(t, err)
		require.Equal(t, seen, left)
	}
}

// TestOpenAndCloseLeakNothing opens and closes a log on a real disk many times.
func TestOpenAndCloseLeakNothing(t *testing.T) {
	dir := filepath.ToSlash(t.TempDir())
	cycles := testenv.Size(20, 200)
	var goroutines, files int
	for i := range cycles {
		log, contents, err := Open(vfs.OS(), dir, Options{SegmentBytes: 4 << 10})
		require.NoError(t, err)
		require.Equal(t, uint64(i), contents.Last.Index)
		require.NoError(t, log.Append(batchOf(uint64(i+1), 200).batch))
		if i%20 == 19 {
			require.NoError(t, log.Append(Batch{Compact: Position{uint64(i), 1}}))
		}
		require.NoError(t, log.Close())
		if i == 5 {
			goroutines, files = runtime.NumGoroutine(), openFiles()
		}
	}
	for runtime.NumGoroutine() > goroutines {
		runtime.Gosched() // the last ones are about to end
	}
	require.LessOrEqual(t, openFiles(), files)
	entries, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, entry := range entries {
		require.True(t, entry.Name() == "LOCK" || entry.Name() == markerName || strings.HasSuffix(entry.Name(), segmentSuffix),
			"%s is left", entry.Name())
	}
	require.Less(t, len(entries), 6) // with the lock and the marker
}

// openFiles returns the number of open files, or 0 on systems without /proc.
func openFiles() int {
	entries, _ := os.ReadDir("/proc/self/fd")
	return len(entries)
}
