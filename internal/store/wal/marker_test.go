package wal

import (
	"path"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/store/vfs"
)

// If all segments are removed or renamed, Open neither starts an empty log nor changes a file.
func TestLostLogIsRefused(t *testing.T) {
	for _, s := range fixtures(t) {
		for _, renamed := range []bool{false, true} {
			disk := s.disk.CrashClone(vfs.CrashKeep, 0)
			for _, name := range s.order {
				if renamed {
					require.NoError(t, disk.Rename(name, name+".bak"))
				} else {
					require.NoError(t, disk.Remove(name))
				}
			}
			for range 2 {
				var corrupt *CorruptError
				require.ErrorAs(t, s.checkOpen(t, disk, false, "without segments"), &corrupt)
				require.Equal(t, "log/"+markerName, corrupt.File)
				require.ErrorContains(t, corrupt, "all its segments are missing")
			}
			if !renamed {
				continue
			}
			for _, name := range s.order {
				require.NoError(t, disk.Rename(name+".bak", name))
			}
			require.NoError(t, s.checkOpen(t, disk, false, "with its segments again"))
		}
	}
}

// The marker is missing in an old log, or after a crash just after the first segment was created. Open
// creates it once, durably.
func TestMissingMarkerIsCreated(t *testing.T) {
	for _, s := range fixtures(t) {
		disk := s.disk.CrashClone(vfs.CrashKeep, 0)
		require.NoError(t, disk.Remove("log/"+markerName))
		require.NoError(t, disk.SyncDir("log"))
		require.NoError(t, s.checkOpen(t, disk, false, "without the marker"))
		disk = disk.CrashClone(vfs.CrashLose, 0)
		require.Contains(t, disk.Files(), "log/"+markerName)
		disk.Inject(vfs.Nth(vfs.OpCreate, 1, vfs.ErrIO))
		require.NoError(t, s.checkOpen(t, disk, false, "with the marker"))
	}
}

// The first start crashes at each operation. No marker exists without a segment, and the next start
// succeeds and creates both.
func TestCrashBeforeTheMarker(t *testing.T) {
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashKill, vfs.CrashScatter}
	between := 0
	disk := vfs.NewMemory()
	crash := func() {
		for _, mode := range modes {
			for seed := range uint64(4) {
				left := disk.CrashClone(mode, seed)
				_, hasMarker := left.Files()["log/"+markerName]
				segments := slices.DeleteFunc(segmentsOf(left.Files()), func(name string) bool { return path.Ext(name) != segmentSuffix })
				require.False(t, hasMarker && len(segments) == 0, "%v: a marker and no segment", mode)
				if !hasMarker && len(segments) > 0 {
					between++
				}
				log := openLog(t, left, inline(1<<10))
				files := left.CrashClone(vfs.CrashLose, 0).Files()
				require.Contains(t, files, "log/"+markerName)
				require.Contains(t, files, "log/"+fileName(1, segmentSuffix))
				require.Empty(t, files["log/"+markerName])
				require.NoError(t, log.Close())
			}
		}
	}
	disk.Inject(func(op vfs.Op) error {
		if op.Number > 0 {
			crash()
		}
		return nil
	})
	_, _, err := Open(disk, "log", inline(1<<10))
	require.NoError(t, err)
	disk.Inject(nil)
	crash()
	require.Positive(t, between)
}
