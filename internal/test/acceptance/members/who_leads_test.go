package members_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A program that retries a failed command at the leader must not be sent back to the same node.
func TestLeaderIsAsNewAsAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		c.Network.Partition([]raft.NodeID{"a"}, c.Others("a"))
		_, err := c.Node("a").Propose(fixture.TimeoutContext(t), []byte("x"))
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.Empty(t, c.Node("a").Leader().Leader)
	})
}

func TestLeaderAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		node := c.Node("a")
		require.Zero(t, testing.AllocsPerRun(100, func() { require.True(t, node.Leader().IsSelf) }))
	})
}
