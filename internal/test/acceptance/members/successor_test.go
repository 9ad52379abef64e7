package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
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
	for name, leave := range fixture.Sample(map[string]func(*fixture.Cluster){
		"stop":     func(c *fixture.Cluster) { c.Stop("a") },
		"transfer": func(c *fixture.Cluster) { require.NoError(c.T, c.Node("a").TransferLeadership(c.T.Context(), "")) },
		"removal":  func(c *fixture.Cluster) { require.NoError(c.T, c.Node("a").RemoveMember(c.T.Context(), "a")) },
	}, "stop") {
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

// unreachableSuccessors is a transport on which b and c become unreachable just before a handover.
type unreachableSuccessors struct{ raft.Transport }

func (t unreachableSuccessors) CallTimeoutNow(ctx context.Context, peer raft.NodeID, request *raft.TimeoutNow) (*raft.TimeoutNowResponse, error) {
	if peer == "b" || peer == "c" {
		return nil, raft.ErrUnreachable
	}
	return t.Transport.CallTimeoutNow(ctx, peer, request)
}

func TestLeaderThatStopsTriesTheNextSuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 5, fixture.Options{Transport: func(t raft.Transport) raft.Transport { return unreachableSuccessors{t} }})
		for i, id := range []raft.NodeID{"a", "b", "c", "e"} {
			c.Prefer(id, uint8(4-i))
		}
		time.Sleep(electionTimeout + heartbeat/2)
		c.Stop("a")
		require.True(t, c.IsLeader("e"))
	})
}

func TestSlowMemberLetsOthersCampaignFirst(t *testing.T) {
	t.Parallel()
	for range testenv.Size(3, 20) { // the waits are random
		synctest.Test(t, func(t *testing.T) {
			c := startWithBacklog(t, 3)
			term := c.Status("a").Term
			c.Kill("a")
			require.EqualValues(t, "c", c.Leader())
			require.Equal(t, term+1, c.Status("c").Term)
		})
	}
}

func TestOnlyElectableMemberLeadsUntilAnotherCanServe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithBacklog(t, 3)
		c.DropEntriesTo("c")
		c.Propose("a", "only b has it")
		c.Kill("a")
		time.Sleep(convergeTime)
		require.True(t, c.IsLeader("b"))
		c.Network.Intercept(nil)
		c.Eventually(2*convergeTime, "c leads", func() bool { return c.IsLeader("c") })
	})
}

func TestNamedSuccessorKeepsLeadershipDespiteItsBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithBacklog(t, 3)
		require.NoError(t, c.Node("a").TransferLeadership(t.Context(), "b"))
		c.Kill("a")
		time.Sleep(4 * convergeTime)
		require.True(t, c.IsLeader("b"))
	})
}

func TestPreferredMemberLeadsOnlyAfterItsRestore(t *testing.T) {
	t.Parallel()
	var options fixture.Options
	synctest.Test(t, func(t *testing.T) {
		options.Machine = func(raft.NodeID) raft.StateMachine {
			return &fixture.Streamer{Restoring: func(ctx context.Context) error { return fixture.Sleep(ctx, time.Minute) }}
		}
		c := fixture.StartFilled(t, 3, options)
		c.Prefer("b", 1)
		_, err := c.Node("b").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("b")
		time.Sleep(2 * convergeTime)
		c.Start("b")
		c.RequireStableLeader("a", 52*time.Second, "during the restore")
		require.Contains(t, c.FailedChecks("b", raft.ReadyOptions{}), "snapshot")
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		c.Eventually(4*convergeTime, "b leads", func() bool { return c.IsLeader("b") })
	})
}

func TestTransferWaitsForARestoreWithoutHoldingCommands(t *testing.T) {
	t.Parallel()
	for _, to := range fixture.FirstOf(1, []raft.NodeID{"b", ""}) {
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

// The leader's last news of b is from before its restart.
func TestTransferRightAfterARestartWaitsForTheRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Machine: func(raft.NodeID) raft.StateMachine {
			return &fixture.Streamer{Restoring: func(ctx context.Context) error { return fixture.Sleep(ctx, time.Minute) }}
		}})
		_, err := c.Node("b").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.DelayAll(time.Millisecond)
		c.Stop("b")
		c.Propose("a", "b lacks this")
		time.Sleep(2 * electionTimeout)
		c.Start("b")
		require.ErrorContains(t, c.Node("a").TransferLeadership(t.Context(), "b"), "not ready to serve")
		require.True(t, c.IsLeader("a"))
	})
}

func TestStopReplacesAHandoverThatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.DropEntriesTo("c")
		c.Propose("a", "c lacks this")
		node, transferred := c.Node("a"), make(chan error)
		go func() { transferred <- node.TransferLeadership(t.Context(), "c") }()
		time.Sleep(heartbeat)
		c.Stop("a")
		require.ErrorIs(t, <-transferred, raft.ErrTransferFailed)
		require.True(t, c.IsLeader("b"))
	})
}

func TestLeaderWithAStuckApplyHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.SlowOn("a", time.Minute)})
		c.MakeLeader("a")
		c.Prefer("a", 1)
		stuck := c.ProposeLater(t.Context(), "a", "command")
		time.Sleep(42 * electionTimeout)
		c.RequireStableLeader(c.LeaderOf("b", "c"), 30*time.Second, "meanwhile")
		require.NoError(t, (<-stuck).Err)
	})
}

func TestDivergedMemberIsNoSuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.NewSumming, Configure: fixture.ComparingRarely})
		c.Diverge("b")
		time.Sleep(fixture.RareComparison + 2*convergeTime)
		require.Equal(t, "state", c.FailedChecks("b", raft.ReadyOptions{}))
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		c.Stop("a")
		require.EqualValues(t, "c", c.Leader())
	})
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
