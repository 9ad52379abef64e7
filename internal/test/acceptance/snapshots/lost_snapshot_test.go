package snapshots_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The log of a durable state machine may start after all snapshots and the checkpoint, but only if there was no session.

// startWithOldSession returns a cluster of durable state machines, with a session that the log does not have any more.
func startWithOldSession(t *testing.T, n int) (*fixture.Cluster, sessionCommand) {
	options := fixture.Repairing(t, fixture.FrequentSnapshots)
	options.Machine = fixture.DurableMachines(nil).Machine
	c := fixture.StartFilled(t, n, options)
	v := proposeInNewSession(c, "a")
	c.ProposeMany("a", 100, 60)
	c.AwaitEqual()
	return c, v
}

func loseSnapshots(c *fixture.Cluster, id raft.NodeID) {
	c.Stop(id)
	removeSnapshots(c, id)
}

func removeSnapshots(c *fixture.Cluster, id raft.NodeID) {
	names, _ := filepath.Glob(filepath.Join(c.ReplicaDir(id), fixture.SnapshotFiles))
	for _, name := range append(names, filepath.Join(c.ReplicaDir(id), "snapshots", "checkpoint")) {
		require.NoError(c.T, os.Remove(name))
	}
}

func TestMissingSnapshotWithSessionsIsRepaired(t *testing.T) {
	t.Parallel()
	for name, lose := range map[string]func(c *fixture.Cluster){
		"its own": func(c *fixture.Cluster) { loseSnapshots(c, "c") },
		"one that it has received in a repair": func(c *fixture.Cluster) {
			c.Corrupt("c", fixture.LogFiles, "command 159")
			c.AwaitRepair(c.Applied("a"), "c")
			c.AwaitVoters("abc")
			loseSnapshots(c, "c")
		},
		"with what the state machine had not synced": func(c *fixture.Cluster) {
			loseSnapshots(c, "c")
			c.DurableMachine("c").Crash()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, v := startWithOldSession(t, 3)
				lose(c)
				c.Start("c")
				c.Eventually(time.Minute, "a new disk", func() bool { return c.Status("c").Repairs == 1 })
				c.AwaitVoters("abc")
				v.place.Sequence = 2
				_, err := c.Node("a").ProposeInSession(fixture.TimeoutContext(t), v.place, []byte("pay"))
				require.NoError(t, err)
				require.Contains(t, c.AwaitEqual(), "pay")
			})
		})
	}
}
