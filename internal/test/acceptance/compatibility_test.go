package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Calls that programs for version 0.1.0 rely on.

func TestSoleVoterHoldsEarlyCalls(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *raft.Node) error{
		"command": func(ctx context.Context, n *raft.Node) error { _, err := n.Propose(ctx, nil); return err },
		"read":    func(ctx context.Context, n *raft.Node) error { _, err := n.ReadIndex(ctx); return err },
		"session": func(ctx context.Context, n *raft.Node) error { _, err := n.OpenSession(ctx); return err },
		"voter":   func(ctx context.Context, n *raft.Node) error { return n.AddVoter(ctx, newMember("b")) },
	} {
		start := func(t *testing.T) *cluster {
			c := newCluster(t, 1, clusterOptions{})
			c.start("a")
			c.join("b")
			time.Sleep(heartbeat)
			require.False(t, c.isLeader("a"), "it still waits before it campaigns")
			return c
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { require.NoError(t, call(timeoutContext(t), start(t).node("a"))) })
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				ctx, cancel := context.WithTimeout(t.Context(), heartbeat)
				defer cancel()
				require.ErrorIs(t, call(ctx, c.node("a")), context.DeadlineExceeded)
				require.False(t, c.isLeader("a"))
			})
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				c.disk("a").stall()
				require.ErrorIs(t, call(timeoutContext(t), c.node("a")), raft.ErrNotLeader)
			})
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				time.AfterFunc(heartbeat, c.members["a"].kill)
				require.ErrorIs(t, call(timeoutContext(t), c.node("a")), raft.ErrStopped)
			})
		})
	}
}

func TestNodeOfAnotherClusterCannotFollow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			config.Peers = map[raft.NodeID]string{id: addressOf(id)}
		}})
		c.start("a", "b")
		err := c.node("a").AddVoter(timeoutContext(t), newMember("b"))
		for _, want := range []error{raft.ErrCannotFollow, raft.ErrWrongCluster, raft.ErrInvalidChange} {
			require.ErrorIs(t, err, want)
		}
	})
}

// The node has its old Peers and no Join, so it begins as a founder again.
func TestRemovedFounderIsAddedAgainWithAnEmptyDisk(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "c"} {
		for _, pause := range firstOf(1, []time.Duration{0, time.Minute}) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
				c.makeLeader("a")
				c.propose("a", "x")
				require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), id))
				c.awaitEnd(id)
				c.stop(id)
				leader := c.leader()
				c.members[id].disk = newDisk()
				c.start(id)
				time.Sleep(pause)
				require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember(id)))
				c.awaitApplied("x")
				c.restart(id)
				c.kill("b")
				c.propose(c.leader(), "y")
				c.awaitApplied("x", "y")
			})
		}
	}
}
