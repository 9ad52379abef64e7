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

// In "trying", the state machine of a has the state of the backup, and its own is in a file. In "committing",
// all logs end with the decision.
func TestGoldenRestoreGoesOn(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{"trying": ownCommand, "committing": backupCommand} {
		t.Run(name, func(t *testing.T) {
			writeGoldenRestore(t, name)
			synctest.Test(t, func(t *testing.T) {
				c := newRestorable(t, 3, durableKind, fixture.Directories(t))
				if name == "trying" {
					c.durables["a"] = &fixture.DurableMachine{Durable: fixture.DurableState{Commands: []string{backupCommand}, Applied: backupIndex}}
				}
				for _, id := range c.IDs {
					require.NoError(t, os.CopyFS(c.Config(id).DataDir, os.DirFS(goldenRestores+name+"/"+string(id))))
				}
				c.Start(c.IDs...)
				requireLasting(c.Cluster, want)
				requireOnlySnapshots(c.Cluster, "a")
			})
		})
	}
}
