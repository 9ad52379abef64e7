package wal

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/vfs"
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
