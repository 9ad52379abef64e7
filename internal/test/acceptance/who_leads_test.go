package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestLeaderFollowsTheCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		for _, leader := range []raft.NodeID{"a", "b"} {
			c.makeLeader(leader)
			time.Sleep(heartbeat)
			for _, id := range c.ids {
				want := raft.Leadership{Term: c.status(leader).Term, Leader: leader, Address: addressOf(leader), IsSelf: id == leader}
				require.Equal(t, want, c.node(id).Leader())
			}
		}
		stopped := c.node("b")
		c.stop("b")
		require.Equal(t, raft.Leadership{Term: stopped.Status().Term}, stopped.Leader())
	})
}

func TestLeaderOfANodeThatHasNotStarted(t *testing.T) {
	t.Parallel()
	config := raft.NewConfig("a", "a", map[raft.NodeID]string{"a": "a"})
	node, err := raft.NewNode(config, new(counting), raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	require.Zero(t, node.Leader())
	require.NoError(t, node.Stop(t.Context()))
	require.Zero(t, node.Leader())
}

// A program that retries a failed command at the leader must not be sent back to the same node.
func TestLeaderIsAsNewAsAnError(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.makeLeader("a")
		c.network.Partition([]raft.NodeID{"a"}, c.others("a"))
		_, err := c.node("a").Propose(timeoutContext(t), []byte("x"))
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.Empty(t, c.node("a").Leader().Leader)
	})
}

func TestLeaderAllocatesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		node := c.node("a")
		require.Zero(t, testing.AllocsPerRun(100, func() { require.True(t, node.Leader().IsSelf) }))
	})
}
