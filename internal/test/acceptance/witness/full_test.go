package witness_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func small(c *raft.Config) { c.WitnessBytes, c.MaxUnappliedBytes = 512<<10, 128<<10 }

// Scenario X5.
func TestFullWitnessStopsOnlyCommands(t *testing.T) {
	inCluster(t, 2, configured(small), func(t *testing.T, c *cluster) {
		c.Kill("b")
		require.InDelta(t, 512, c.fill("a"), 40)
		require.LessOrEqual(t, c.Status("w").WitnessBytes, uint64(512<<10))

		c.Restart("a", "w")
		require.Equal(t, raft.NodeID("a"), c.Leader())
		require.Zero(t, c.fill("a"))
		_, err := c.Node("a").ReadIndex(fixture.TimeoutContext(t))
		require.NoError(t, err)

		require.NoError(t, c.setRole("a", "b", raft.Learner))
		c.write("a", 2<<10)
		require.True(t, c.has("a", raft.CauseOneCopy))
		c.Start("b")
		require.NoError(t, c.setRole("a", "b", raft.Voter))
		c.Kill("a")
		c.write(c.Leader(), 64)
		c.requireWritten("b")
	})
}

func TestCommandsGoOnOnceTheDataMemberIsBack(t *testing.T) {
	inCluster(t, 2, configured(small), func(t *testing.T, c *cluster) {
		c.Kill("b")
		c.fill("a")
		require.Contains(t, c.Status("a").Reason, "witness w is full")
		require.True(t, c.has("a", raft.CauseDiskFull))
		c.Start("b")
		c.awaitKept(1)
		c.write("a", 2<<10)
		c.requireWritten("a", "b")
		require.Empty(t, c.Status("a").Causes)
	})
}

func TestFullWitnessStillLetsTheOtherDataMemberTakeOver(t *testing.T) {
	inCluster(t, 2, configured(small), func(t *testing.T, c *cluster) {
		c.Kill("b")
		c.fill("a")
		c.Kill("a")
		c.Start("b")
		require.Equal(t, raft.NodeID("b"), c.Leader())
		c.requireWritten("b")
		require.Zero(t, c.fill("b"))
		require.NoError(t, c.Node("b").RemoveMember(fixture.TimeoutContext(t), "a"))
		c.write("b", 1<<10)
	})
}
