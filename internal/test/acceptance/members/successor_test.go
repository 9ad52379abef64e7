package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// startWithBacklog starts a cluster that a leads, and in which b has a minute of commands to apply.
func startWithBacklog(t *testing.T, n int) *fixture.Cluster {
	c := fixture.StartCluster(t, n, fixture.Options{Machine: fixture.SlowOn("b", time.Second), Ended: fixture.MayBeRemoved})
	c.MakeLeader("a")
	c.Prefer("a", 3)
	c.Prefer("b", 2)
	c.Prefer(c.IDs[n-1], 1)
	c.ProposeMany("a", 0, 60)
	time.Sleep(2 * electionTimeout)
	return c
}

func TestSuccessorCanServeAndHasTheHighestPriority(t *testing.T) {
	t.Parallel()
	for name, leave := range map[string]func(*fixture.Cluster){
		"stop":     func(c *fixture.Cluster) { c.Stop("a") },
		"transfer": func(c *fixture.Cluster) { require.NoError(c.T, c.Node("a").TransferLeadership(c.T.Context(), "")) },
		"removal":  func(c *fixture.Cluster) { require.NoError(c.T, c.Node("a").RemoveMember(c.T.Context(), "a")) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithBacklog(t, 5)
				leave(c)
				time.Sleep(heartbeat)
				require.True(t, c.IsLeader("e"))
			})
		})
	}
}

func TestTransferWaitsForARestoreWithoutHoldingCommands(t *testing.T) {
	t.Parallel()
	for _, to := range []raft.NodeID{"b", ""} {
		for restore, want := range map[time.Duration]error{6 * electionTimeout: nil, time.Minute: raft.ErrTransferFailed} {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine {
					return &fixture.Streamer{Restoring: func(ctx context.Context) error { return fixture.Sleep(ctx, restore) }}
				}})
				_, err := c.Node("b").TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.Stop("b")
				c.Start("b")
				time.Sleep(heartbeat * 3)
				c.Stop("c")
				time.Sleep(heartbeat * 3)
				transferred := make(chan error, 1)
				go func() { transferred <- c.Node("a").TransferLeadership(t.Context(), to) }()
				c.RequireStableLeader("a", 4*electionTimeout, "during the restore")
				require.ErrorIs(t, <-transferred, want)
				require.Equal(t, want != nil, c.IsLeader("a"))
			})
		}
	}
}

func TestFastFailoverPassesOverASlowMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWired(t, 3, fixture.Options{Machine: fixture.SlowOn("b", time.Second)})
		require.NoError(t, c.Node(c.leaderExcept("")).TransferLeadership(t.Context(), "a"))
		for range 10 {
			c.Node("a").ProposeAsync([]byte("command"), nil)
		}
		time.Sleep(2 * electionTimeout)
		c.Kill("a")
		time.Sleep(electionTimeout / 10)
		require.Equal(t, raft.Leader, c.Node("c").Status().Role)
	})
}
