package raft_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The log of a durable state machine may start after all snapshots, but only if there was no session.

// startWithOldSession returns a cluster of durable state machines, with a session that only snapshots have.
func startWithOldSession(t *testing.T, n int) (*cluster, sessionCommand) {
	options := repairing(t, frequentSnapshots)
	options.machine = durableMachines(nil).machine
	c := startFilled(t, n, options)
	v := c.proposeInNewSession("a")
	c.proposeMany("a", 100, 60)
	c.awaitEqual()
	return c, v
}

func (c *cluster) loseSnapshots(id raft.NodeID) {
	c.stop(id)
	c.removeSnapshots(id)
}

func (c *cluster) removeSnapshots(id raft.NodeID) {
	names, _ := filepath.Glob(filepath.Join(c.replicaDir(id), snapshotFiles))
	require.NotEmpty(c.t, names)
	for _, name := range names {
		require.NoError(c.t, os.Remove(name))
	}
}

func TestMissingSnapshotWithSessionsIsRepaired(t *testing.T) {
	t.Parallel()
	for name, lose := range sample(map[string]func(c *cluster){
		"its own": func(c *cluster) { c.loseSnapshots("c") },
		"one that it has received in a repair": func(c *cluster) {
			c.corrupt("c", logFiles, "command 159")
			c.awaitRepair(c.applied("a"), "c")
			c.awaitVoters("abc")
			c.loseSnapshots("c")
		},
		"with what the state machine had not synced": func(c *cluster) {
			c.loseSnapshots("c")
			c.durableMachine("c").crash()
		},
	}, "its own") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, v := startWithOldSession(t, 3)
				lose(c)
				c.start("c")
				c.eventually(time.Minute, "a new disk", func() bool { return c.status("c").Repairs == 1 })
				c.awaitVoters("abc")
				v.place.Sequence = 2
				_, err := c.node("a").ProposeInSession(timeoutContext(t), v.place, []byte("pay"))
				require.NoError(t, err)
				require.Contains(t, c.awaitEqual(), "pay")
			})
		})
	}
}

func TestSoleVoterWithoutItsSessionsNeedsARecovery(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, v := startWithOldSession(t, 1)
		c.loseSnapshots("a")
		c.requireStartFails("a", "which sessions")
		_, err := raft.RecoverCluster(c.offlineDir("a"), raft.Member{ID: "a"})
		require.NoError(t, err)
		c.start("a")
		_, err = c.node("a").ProposeInSession(timeoutContext(t), v.place, []byte("visit"))
		require.ErrorIs(t, err, raft.ErrSessionExpired)
	})
}

func TestRecoveryWithTheSessionsStillNeedsThem(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, _ := startWithOldSession(t, 3)
		c.stopAll()
		_, err := raft.RecoverCluster(c.offlineDir("a"), raft.Member{ID: "a"})
		require.NoError(t, err)
		c.removeSnapshots("a")
		c.requireStartFails("a", "which sessions")
	})
}
