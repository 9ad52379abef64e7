package snapshots_test

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// startVersioned starts three voters. Each start reads its ApplicationVersion from versions.
func startVersioned(t *testing.T, versions map[raft.NodeID]string) *restorable {
	c := startRestorable(t, 3, plainKind, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) { config.ApplicationVersion = versions[id] }})
	time.Sleep(2 * electionTimeout)
	return c
}

func (c *restorable) requireOtherVersion(leader raft.NodeID) {
	c.T.Helper()
	err := requireNotRestored(c.Cluster, leader, bytes.NewReader(c.backupOf(0, backupCommand)))
	require.ErrorIs(c.T, err, raft.ErrUnsupported)
	require.ErrorContains(c.T, err, "member c has not said that it runs the leader's ApplicationVersion")
}

func TestRestoreWaitsUntilAllRunOneApplicationVersion(t *testing.T) {
	t.Parallel()
	for _, pair := range [][2]string{{"2", "1"}, {"1", ""}, {"", "1"}} {
		synctest.Test(t, func(t *testing.T) {
			versions := map[raft.NodeID]string{"a": pair[0], "b": pair[0], "c": pair[1]}
			c := startVersioned(t, versions)
			c.requireOtherVersion("a")
			c.Kill("c")
			c.requireOtherVersion("a")
			c.MakeLeader("b")
			c.requireOtherVersion("b")

			versions["c"] = pair[0]
			c.Start("c")
			time.Sleep(2 * electionTimeout)
			restore(c.Cluster, c.Leader(), c.backupOf(0, backupCommand))
			c.AwaitApplied(backupCommand)
		})
	}
}

func TestNextLeaderKnowsTheVersionOfAMemberThatIsDown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startVersioned(t, map[raft.NodeID]string{"a": "1", "b": "1", "c": "1"})
		c.Kill("c")
		c.MakeLeader("b")
		restore(c.Cluster, "b", c.backupOf(0, backupCommand))
	})
}

func TestUpdateDuringTheCheckEndsARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{"a": "1", "b": "1", "c": "1"}
		c := startVersioned(t, versions)
		c.hook.set(func(int) error { time.Sleep(4 * electionTimeout); return nil })
		ended := restoreLater(c.Cluster, t.Context(), "a", bytes.NewReader(c.backupOf(0, backupCommand)))
		time.Sleep(electionTimeout)
		versions["c"] = "0"
		c.Restart("c")
		time.Sleep(8 * electionTimeout)
		require.ErrorIs(t, c.AwaitOutcome(ended).Err, raft.ErrUnsupported)
		requireLasting(c.Cluster, ownCommand)
	})
}
