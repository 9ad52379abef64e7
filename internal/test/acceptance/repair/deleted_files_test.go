package repair_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// deletions are ways in which the file that a node writes to loses its name or its content.
var deletions = map[string]func(dir, file string) error{
	"file deleted":      func(_, file string) error { return os.Remove(file) },
	"file emptied":      func(_, file string) error { return os.Truncate(file, 0) },
	"directory deleted": func(dir, _ string) error { return os.RemoveAll(dir) },
	"directory renamed": func(dir, _ string) error { return os.Rename(dir, dir+".old") },
	"file with a second link deleted": func(dir, file string) error {
		return errors.Join(os.Link(file, dir+".link"), os.Remove(file))
	},
	"file replaced by a copy": func(dir, file string) error {
		content, err := os.ReadFile(file)
		return errors.Join(err, os.WriteFile(dir+".copy", content, 0o600), os.Rename(dir+".copy", file))
	},
}

func withoutScrubbing(config *raft.Config) { config.ScrubInterval = -1 }

func TestNodeStopsWhenItsLogIsDeleted(t *testing.T) {
	t.Parallel()
	for name, remove := range fixture.Sample(deletions, "file deleted", "directory renamed") {
		for _, load := range []string{"idle", "writing"} {
			t.Run(name+", "+load, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					options := fixture.Directories(t)
					options.Configure = withoutScrubbing
					options.Ended = func(t *testing.T, _ raft.NodeID, err error) {
						require.ErrorAs(t, err, new(*raft.CorruptError))
						require.ErrorContains(t, err, "deleted, moved or replaced")
					}
					c := fixture.StartCluster(t, 1, options)
					c.Propose("a", "before")
					synctest.Wait()
					require.NoError(t, remove(c.Config("a").DataDir, c.NewestFile("a", fixture.LogFiles)))
					if load == "writing" {
						_, err := c.Node("a").Propose(t.Context(), []byte("after"))
						fixture.RequireUnknown(t, err)
					}
					c.AwaitEnd("a")
				})
			})
		}
	}
}

func TestDeletedLogIsRepaired(t *testing.T) {
	fixture.PlainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for name, remove := range fixture.Sample(deletions, "file deleted") {
		for role, id := range map[string]raft.NodeID{"leader": "a", "follower": "b"} {
			t.Run(name+", "+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fixture.StartFilled(t, 3, fixture.Repairing(t, fixture.FrequentSnapshots, withoutScrubbing))
					had := c.Applied(id)
					synctest.Wait()
					require.NoError(t, remove(c.Config(id).DataDir, c.NewestFile(id, fixture.LogFiles)))
					c.Eventually(time.Minute, "a new disk", func() bool { return c.Status(id).Repairs == 1 })
					c.AwaitVoters("abc")
					c.Stop(id)
					c.Start(id)
					c.Leader()
					c.AwaitApplied(had...)
				})
			})
		}
	}
}
