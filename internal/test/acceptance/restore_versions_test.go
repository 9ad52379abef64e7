package raft_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// startVersioned starts three voters. Each start reads its ApplicationVersion from versions.
func startVersioned(t *testing.T, versions map[raft.NodeID]string) *restorable {
	c := startRestorable(t, 3, plainKind, clusterOptions{each: func(id raft.NodeID, config *raft.Config) { config.ApplicationVersion = versions[id] }})
	time.Sleep(2 * electionTimeout)
	return c
}

func (c *restorable) requireOtherVersion(leader raft.NodeID) {
	c.t.Helper()
	err := c.requireNotRestored(leader, bytes.NewReader(c.backupOf(0, backupCommand)))
	require.ErrorIs(c.t, err, raft.ErrUnsupported)
	require.ErrorContains(c.t, err, "member c has not said that it runs the leader's ApplicationVersion")
}

func TestRestoreWaitsUntilAllRunOneApplicationVersion(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]string{{"2", "1"}, {"1", ""}, {"", "1"}} {
		synctest.Test(t, func(t *testing.T) {
			versions := map[raft.NodeID]string{"a": pair[0], "b": pair[0], "c": pair[1]}
			c := startVersioned(t, versions)
			c.requireOtherVersion("a")
			c.kill("c")
			c.requireOtherVersion("a")
			c.makeLeader("b")
			c.requireOtherVersion("b")

			versions["c"] = pair[0]
			c.start("c")
			time.Sleep(2 * electionTimeout)
			c.restore(c.leader(), c.backupOf(0, backupCommand))
			c.awaitApplied(backupCommand)
		})
	}
}

func TestNextLeaderKnowsTheVersionOfAMemberThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startVersioned(t, map[raft.NodeID]string{"a": "1", "b": "1", "c": "1"})
		c.kill("c")
		c.makeLeader("b")
		c.restore("b", c.backupOf(0, backupCommand))
	})
}

func TestUpdateDuringTheTrialEndsARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{"a": "1", "b": "1", "c": "1"}
		c := startVersioned(t, versions)
		c.hook.set(func(int) error { time.Sleep(4 * electionTimeout); return nil })
		ended := c.restoreLater(t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		time.Sleep(electionTimeout)
		versions["c"] = "0"
		c.restart("c")
		time.Sleep(8 * electionTimeout)
		require.ErrorIs(t, c.awaitOutcome(ended).err, raft.ErrUnsupported)
		c.requireLasting(ownCommand)
	})
}
