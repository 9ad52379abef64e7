package wal

import (
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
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

// With MustExist, Open creates nothing where there is no log, and opens an existing one.
func TestMustExist(t *testing.T) {
	options := inline(1 << 10)
	options.MustExist = true
	for name, prepare := range map[string]func(*vfs.Memory){
		"nothing":         func(*vfs.Memory) {},
		"its parent":      func(disk *vfs.Memory) { require.NoError(t, disk.MkdirAll("parent")) },
		"empty directory": func(disk *vfs.Memory) { require.NoError(t, disk.MkdirAll("parent/log")) },
		"a spare only": func(disk *vfs.Memory) {
			require.NoError(t, disk.Put("parent/log/"+fileName(1, spareSuffix), make([]byte, 1<<10)))
		},
		"other files": func(disk *vfs.Memory) { require.NoError(t, disk.Put("parent/log/1.wal", nil)) },
	} {
		disk := vfs.NewMemory()
		prepare(disk)
		files, operations := disk.Files(), disk.Operations()
		_, _, err := Open(disk, "parent/log", options)
		require.ErrorIs(t, err, ErrNoLog, name)
		require.Equal(t, operations, disk.Operations(), name)
		require.Equal(t, files, disk.Files(), name)
	}

	for _, s := range fixtures(t) {
		for _, hasMarker := range []bool{true, false} {
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			if !hasMarker {
				require.NoError(t, disk.Remove("log/"+markerName))
			}
			log, contents, err := Open(disk, "log", options)
			require.NoError(t, err)
			got, err := observe(log, contents, 1<<20)
			require.NoError(t, err)
			require.True(t, got.equal(s.want))
			require.NoError(t, log.Close())
		}
	}

	disk := vfs.NewMemory()
	require.NoError(t, disk.Put("log/"+markerName, nil))
	_, _, err := Open(disk, "log", options)
	var corrupt *CorruptError
	require.ErrorAs(t, err, &corrupt, "a lost log differs from one that never existed")

	require.NoError(t, disk.Remove("log/"+markerName))
	disk.Inject(vfs.Nth(vfs.OpList, 1, vfs.ErrIO))
	_, _, err = Open(disk, "log", options)
	require.ErrorIs(t, err, vfs.ErrIO)
	require.NotErrorIs(t, err, ErrNoLog)
}

// TestAbandon leaves the bytes as they are, and releases the directory.
func TestAbandon(t *testing.T) {
	for _, background := range []bool{false, true} {
		for _, s := range fixtures(t) {
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			options := inline(1 << 10)
			options.Inline = !background
			for range 2 {
				log, _, err := Open(disk, "log", options)
				require.NoError(t, err)
				_, _, err = Open(disk, "log", options)
				require.ErrorIs(t, err, vfs.ErrLocked)
				require.NoError(t, log.Abandon())
				require.ErrorIs(t, log.Append(s.want.nextBatch()), errClosed)
				require.True(t, maps.EqualFunc(s.files, disk.Files(), slices.Equal), s.name)
			}
			require.NoError(t, s.checkOpen(t, disk, false, "after it was abandoned"))
		}
	}
}

// The caller may modify the Contents that Open returns.
func TestContentsAreACopy(t *testing.T) {
	disk := vfs.NewMemory()
	log, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	state := []byte("state")
	require.NoError(t, log.Append(Batch{State: state, Runs: []Run{newRun(1, 1, "one")}}))
	copy(state, "other")
	require.NoError(t, log.Close())
	log, contents, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	copy(contents.State, "wrong")
	contents.Terms[0].Term = 9
	require.NoError(t, log.Append(Batch{Runs: []Run{newRun(1, 2, strings.Repeat("x", 2<<10))}})) // in a new segment
	require.NoError(t, log.Append(Batch{Compact: Position{1, 1}}))                               // without the old one
	require.NoError(t, log.Close())
	_, contents, err = Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	require.Equal(t, "state", string(contents.State))
	require.Equal(t, []TermStart{{2, 1}}, contents.Terms)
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

// A closed log fails all calls, including a second Close.
func TestCloseTwice(t *testing.T) {
	log, _, err := Open(vfs.OS(), filepath.ToSlash(t.TempDir()), Options{SegmentBytes: 4 << 10})
	require.NoError(t, err)
	require.NoError(t, log.Append(batchOf(1, 10).batch))
	require.NoError(t, log.Close())
	require.ErrorIs(t, log.Append(batchOf(2, 10).batch), errClosed)
	_, err = log.Read(1, 1, 10)
	require.ErrorIs(t, err, os.ErrClosed)
	require.ErrorIs(t, log.Close(), errClosed)
}
