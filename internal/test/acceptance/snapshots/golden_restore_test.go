package snapshots_test

import (
	"errors"
	"io/fs"
	"os"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
)

// Data directories that a crash amid Node.Restore has left. -rewrite writes them if they do not exist.

const goldenRestores = "../testdata/golden/restores-1/"

// writeGoldenRestore keeps the directories of three nodes with durable state machines at a stage.
func writeGoldenRestore(t *testing.T, name string) {
	if _, err := os.Stat(goldenRestores + name); !*fixture.Rewrite || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, durableKind, fixture.Directories(t))
		c.pauseRestore(restoreStages[name])
		for _, id := range c.IDs {
			fixture.KeepDirectory(t, c.Config(id).DataDir, goldenRestores+name+"/"+string(id))
		}
	})
}

// All logs end with the decision.
func TestGoldenRestoreGoesOn(t *testing.T) {
	t.Parallel()
	writeGoldenRestore(t, "committing")
	synctest.Test(t, func(t *testing.T) {
		c := newRestorable(t, 3, durableKind, fixture.Directories(t))
		for _, id := range c.IDs {
			require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS(goldenRestores+"committing/"+string(id))))
		}
		c.Start(c.IDs...)
		requireLasting(c.Cluster, backupCommand)
		requireOnlySnapshots(c.Cluster, "a")
	})
}
