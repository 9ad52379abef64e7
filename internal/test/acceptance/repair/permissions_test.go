//go:build unix

package repair_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The files are those of a log, snapshots, a repair, a recovery and a restore, and the parents of their directories.
func TestEverythingCreatedIsPrivateOrForTheGroupOfTheVolume(t *testing.T) {
	t.Parallel()
	for _, modes := range []struct{ volume, dir, file fs.FileMode }{{0o755, 0o700, 0o600}, {0o775, 0o700, 0o600}, {0o770 | fs.ModeSetgid, 0o770, 0o660}, {0o750, 0o750, 0o640}} {
		synctest.Test(t, func(t *testing.T) {
			volume, options := t.TempDir(), fixture.Repairing(t)
			require.NoError(t, os.Chmod(volume, modes.volume))
			if modes.volume == 0o750 { // the operator has made the data directories too
				for _, dir := range []string{"parent", "parent/a", "parent/b", "parent/c", "other", "other/restored"} {
					require.NoError(t, errors.Join(os.Mkdir(filepath.Join(volume, dir), 0o700), os.Chmod(filepath.Join(volume, dir), modes.volume)))
				}
			}
			inDirectory := options.Each
			options.Each = func(id raft.NodeID, config *raft.Config) {
				inDirectory(id, config)
				config.DataDir = filepath.Join(volume, "parent", string(id))
			}
			c := fixture.StartFilled(t, 3, options)
			had := c.Applied("a")
			c.Corrupt("c", fixture.LogFiles, "command 7")
			c.AwaitRepair(had, "c")
			c.TakeSnapshot("a")
			var backup bytes.Buffer
			_, err := c.Node("a").Backup(t.Context(), &backup)
			require.NoError(t, err)
			c.Kill(c.IDs...)
			_, err = raft.RecoverCluster(c.OfflineDir("b"), fixture.Member("b"))
			require.NoError(t, err)
			require.NoError(t, raft.RestoreBackup(&backup, filepath.Join(volume, "other", "restored"), fixture.Member("d")))

			require.NoError(t, filepath.Walk(volume, func(name string, info fs.FileInfo, err error) error {
				require.NoError(t, err)
				want := modes.file
				if name == volume {
					want = modes.volume.Perm()
				} else if info.IsDir() {
					want = modes.dir
				}
				require.Equal(t, want, info.Mode().Perm(), name)
				return nil
			}))
		})
	}
}
