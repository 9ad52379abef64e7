package wal

import (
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
