package repair_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestSoleVoterHoldsEarlyCalls(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(context.Context, *raft.Node) error{
		"command": func(ctx context.Context, n *raft.Node) error { _, err := n.Propose(ctx, nil); return err },
		"read":    func(ctx context.Context, n *raft.Node) error { _, err := n.ReadIndex(ctx); return err },
		"session": func(ctx context.Context, n *raft.Node) error { _, err := n.OpenSession(ctx); return err },
		"voter":   func(ctx context.Context, n *raft.Node) error { return n.AddVoter(ctx, fixture.Member("b")) },
	} {
		start := func(t *testing.T) *fixture.Cluster {
			c := fixture.NewCluster(t, 1, fixture.Options{})
			c.Start("a")
			c.Join("b")
			time.Sleep(heartbeat)
			require.False(t, c.IsLeader("a"), "it still waits before it campaigns")
			return c
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { require.NoError(t, call(fixture.TimeoutContext(t), start(t).Node("a"))) })
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				ctx, cancel := context.WithTimeout(t.Context(), heartbeat)
				defer cancel()
				require.ErrorIs(t, call(ctx, c.Node("a")), context.DeadlineExceeded)
				require.False(t, c.IsLeader("a"))
			})
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				c.Disk("a").Stall()
				require.ErrorIs(t, call(fixture.TimeoutContext(t), c.Node("a")), raft.ErrNotLeader)
			})
			synctest.Test(t, func(t *testing.T) {
				c := start(t)
				time.AfterFunc(heartbeat, c.Members["a"].Kill)
				require.ErrorIs(t, call(fixture.TimeoutContext(t), c.Node("a")), raft.ErrStopped)
			})
		})
	}
}

// The node has its old Peers and no Join, so it begins as a founder again.
func TestRemovedFounderIsAddedAgainWithAnEmptyDisk(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "c"} {
		for _, pause := range []time.Duration{0, time.Minute} {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
				c.MakeLeader("a")
				c.Propose("a", "x")
				require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), id))
				c.AwaitEnd(id)
				c.Stop(id)
				leader := c.Leader()
				c.Members[id].Disk = fixture.NewDisk()
				c.Start(id)
				time.Sleep(pause)
				require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member(id)))
				c.AwaitApplied("x")
				c.Restart(id)
				c.Kill("b")
				c.Propose(c.Leader(), "y")
				c.AwaitApplied("x", "y")
			})
		}
	}
}
