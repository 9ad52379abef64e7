package raft_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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
	for name, remove := range sample(deletions, "file deleted", "directory renamed") {
		for _, load := range []string{"idle", "writing"} {
			t.Run(name+", "+load, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					options := directories(t)
					options.configure = withoutScrubbing
					options.ended = func(t *testing.T, _ raft.NodeID, err error) {
						require.ErrorAs(t, err, new(*raft.CorruptError))
						require.ErrorContains(t, err, "deleted, moved or replaced")
					}
					c := startCluster(t, 1, options)
					c.propose("a", "before")
					synctest.Wait()
					require.NoError(t, remove(c.config("a").DataDir, c.newestFile("a", logFiles)))
					if load == "writing" {
						_, err := c.node("a").Propose(t.Context(), []byte("after"))
						requireUnknown(t, err)
					}
					c.awaitEnd("a")
				})
			})
		}
	}
}

func TestDeletedLogIsRepaired(t *testing.T) {
	plainOnly(t, "damage to more of a log than its entries stops a host, and is not repaired")
	t.Parallel()
	for name, remove := range sample(deletions, "file deleted") {
		for role, id := range map[string]raft.NodeID{"leader": "a", "follower": "b"} {
			t.Run(name+", "+role, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startFilled(t, 3, repairing(t, frequentSnapshots, withoutScrubbing))
					had := c.applied(id)
					synctest.Wait()
					require.NoError(t, remove(c.config(id).DataDir, c.newestFile(id, logFiles)))
					c.eventually(time.Minute, "a new disk", func() bool { return c.status(id).Repairs == 1 })
					c.awaitVoters("abc")
					c.stop(id)
					c.start(id)
					c.leader()
					c.awaitApplied(had...)
				})
			})
		}
	}
}
