package raft_test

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
)

func TestDamagedSurvivorYieldsItsNewestGoodSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, directories(t))
		dir, commands := c.config("a").DataDir, []string{"first" + strings.Repeat("x", 600<<10), "second"}
		var files []string
		for _, command := range commands {
			c.propose("a", command)
			_, err := c.node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
			files = append(files, c.newestFile("a", snapshotFiles))
		}
		c.propose("a", "third")
		_, err := raft.SalvageBackup(c.offlineDir("a"), io.Discard)
		require.ErrorIs(t, err, raft.ErrDataDirInUse)
		c.stop("a")
		c.corrupt("a", logFiles, "third")

		for i, file := range slices.Backward(files) {
			before := readFiles(t, dir)
			var copied bytes.Buffer
			_, err := raft.SalvageBackup(c.offlineDir("a"), &copied)
			require.NoError(t, err)
			require.True(t, maps.Equal(before, readFiles(t, dir)))
			require.Equal(t, commands[:i+1], startFromBackup(t, &copied, "b").applied("b"))
			flipAt(t, file, 500<<10)
		}
		_, err = raft.SalvageBackup(c.offlineDir("a"), io.Discard)
		require.ErrorIs(t, err, raft.ErrCorrupt)
		_, err = raft.SalvageBackup(t.TempDir(), io.Discard)
		require.ErrorIs(t, err, raft.ErrNoData)
	})
}
