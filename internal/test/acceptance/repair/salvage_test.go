package repair_test

import (
	"bytes"
	"io"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestDamagedSurvivorYieldsItsNewestGoodSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Directories(t))
		dir, commands := c.Config("a").DataDir, []string{"first" + strings.Repeat("x", 600<<10), "second"}
		var files []string
		for _, command := range commands {
			c.Propose("a", command)
			_, err := c.Node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
			files = append(files, c.NewestFile("a", fixture.SnapshotFiles))
		}
		c.Propose("a", "third")
		_, err := raft.SalvageBackup(c.OfflineDir("a"), io.Discard)
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		c.Stop("a")
		c.Corrupt("a", fixture.LogFiles, "third")

		for i, file := range slices.Backward(files) {
			before := fixture.ReadFiles(t, dir)
			var copied bytes.Buffer
			_, err := raft.SalvageBackup(c.OfflineDir("a"), &copied)
			require.NoError(t, err)
			require.True(t, maps.Equal(before, fixture.ReadFiles(t, dir)))
			require.Equal(t, commands[:i+1], fixture.StartFromBackup(t, &copied, "b").Applied("b"))
			fixture.FlipAt(t, file, 500<<10)
		}
		_, err = raft.SalvageBackup(c.OfflineDir("a"), io.Discard)
		require.ErrorIs(t, err, raft.ErrCorrupt)
		_, err = raft.SalvageBackup(t.TempDir(), io.Discard)
		require.ErrorIs(t, err, raft.ErrNoData)
	})
}
