package raft_test

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// slowOn makes recorders. The one on node slow takes each to apply a command of proposeMany.
func slowOn(slow raft.NodeID, each time.Duration) func(raft.NodeID) raft.StateMachine {
	return func(id raft.NodeID) raft.StateMachine {
		return &recorder{before: func(command string) error {
			if id == slow && strings.HasPrefix(command, "command") {
				time.Sleep(each)
			}
			return nil
		}}
	}
}

// earlierRelease is a transport whose heartbeats lack what releases up to 0.2.0 do not know.
type earlierRelease struct{ raft.Transport }

func asEarlierRelease(t raft.Transport) raft.Transport { return earlierRelease{t} }

// releases are the options for the heartbeats of this release and of an earlier one.
var releases = map[string]clusterOptions{"this release": {}, "earlier release": {transport: asEarlierRelease}}

func (t earlierRelease) CallHeartbeat(ctx context.Context, peer raft.NodeID, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	beat := *request
	beat.LeaderCommit, beat.OtherCluster, beat.DiffersAt, beat.Members = 0, false, 0, nil
	response, err := t.Transport.CallHeartbeat(ctx, peer, &beat)
	if err != nil {
		return nil, err
	}
	answer := *response
	answer.Handicap = 0
	return &answer, nil
}

func (c *cluster) prefer(id raft.NodeID, priority uint8) {
	require.NoError(c.t, c.node(id).EnsureMember(c.t.Context(), raft.Member{ID: id, Priority: priority}))
}

// startWithBacklog starts a cluster that a leads, and in which b has a minute of commands to apply.
func startWithBacklog(t *testing.T, n int) *cluster {
	c := startCluster(t, n, clusterOptions{machine: slowOn("b", time.Second), ended: mayBeRemoved})
	c.makeLeader("a")
	c.prefer("a", 3)
	c.prefer("b", 2)
	c.prefer(c.ids[n-1], 1)
	c.proposeMany("a", 0, 60)
	time.Sleep(2 * electionTimeout)
	return c
}

func TestSuccessorCanServeAndHasTheHighestPriority(t *testing.T) {
	t.Parallel()
	for name, leave := range sample(map[string]func(*cluster){
		"stop":     func(c *cluster) { c.stop("a") },
		"transfer": func(c *cluster) { require.NoError(c.t, c.node("a").TransferLeadership(c.t.Context(), "")) },
		"removal":  func(c *cluster) { require.NoError(c.t, c.node("a").RemoveMember(c.t.Context(), "a")) },
	}, "stop") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithBacklog(t, 5)
				leave(c)
				time.Sleep(heartbeat)
				require.True(t, c.isLeader("e"))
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
		c := startFilled(t, 5, clusterOptions{transport: func(t raft.Transport) raft.Transport { return unreachableSuccessors{t} }})
		for i, id := range []raft.NodeID{"a", "b", "c", "e"} {
			c.prefer(id, uint8(4-i))
		}
		time.Sleep(electionTimeout + heartbeat/2)
		c.stop("a")
		require.True(t, c.isLeader("e"))
	})
}

func TestSlowMemberLetsOthersCampaignFirst(t *testing.T) {
	t.Parallel()
	for range testenv.Size(3, 20) { // the waits are random
		synctest.Test(t, func(t *testing.T) {
			c := startWithBacklog(t, 3)
			term := c.status("a").Term
			c.kill("a")
			require.EqualValues(t, "c", c.leader())
			require.Equal(t, term+1, c.status("c").Term)
		})
	}
}

func TestOnlyElectableMemberLeadsUntilAnotherCanServe(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithBacklog(t, 3)
		c.dropEntriesTo("c")
		c.propose("a", "only b has it")
		c.kill("a")
		time.Sleep(convergeTime)
		require.True(t, c.isLeader("b"))
		c.network.Intercept(nil)
		c.eventually(2*convergeTime, "c leads", func() bool { return c.isLeader("c") })
	})
}

func TestNamedSuccessorKeepsLeadershipDespiteItsBacklog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithBacklog(t, 3)
		require.NoError(t, c.node("a").TransferLeadership(t.Context(), "b"))
		c.kill("a")
		time.Sleep(4 * convergeTime)
		require.True(t, c.isLeader("b"))
	})
}

func TestPreferredMemberLeadsOnlyAfterItsRestore(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, options := range sample(releases, "this release") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options.machine = func(raft.NodeID) raft.StateMachine {
					return &streamer{restoring: func(ctx context.Context) error { return sleep(ctx, time.Minute) }}
				}
				c := startFilled(t, 3, options)
				c.prefer("b", 1)
				_, err := c.node("b").TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.stop("b")
				time.Sleep(2 * convergeTime)
				c.start("b")
				c.requireStableLeader("a", 52*time.Second, "during the restore")
				require.Contains(t, c.failedChecks("b", raft.ReadyOptions{}), "snapshot")
				require.ErrorIs(t, c.node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
				c.eventually(4*convergeTime, "b leads", func() bool { return c.isLeader("b") })
			})
		})
	}
}

func TestTransferWaitsForARestoreWithoutHoldingCommands(t *testing.T) {
	t.Parallel()
	for _, to := range firstOf(1, []raft.NodeID{"b", ""}) {
		for restore, want := range map[time.Duration]error{6 * electionTimeout: nil, time.Minute: raft.ErrTransferFailed} {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, clusterOptions{machine: func(raft.NodeID) raft.StateMachine {
					return &streamer{restoring: func(ctx context.Context) error { return sleep(ctx, restore) }}
				}})
				_, err := c.node("b").TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.stop("b")
				c.start("b")
				time.Sleep(heartbeat * 3)
				c.stop("c")
				time.Sleep(heartbeat * 3)
				transferred := make(chan error, 1)
				go func() { transferred <- c.node("a").TransferLeadership(t.Context(), to) }()
				c.requireStableLeader("a", 4*electionTimeout, "during the restore")
				require.ErrorIs(t, <-transferred, want)
				require.Equal(t, want != nil, c.isLeader("a"))
			})
		}
	}
}

// The leader's last news of b is from before its restart.
func TestTransferRightAfterARestartWaitsForTheRestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{machine: func(raft.NodeID) raft.StateMachine {
			return &streamer{restoring: func(ctx context.Context) error { return sleep(ctx, time.Minute) }}
		}})
		_, err := c.node("b").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.delayAll(time.Millisecond)
		c.stop("b")
		c.propose("a", "b lacks this")
		time.Sleep(2 * electionTimeout)
		c.start("b")
		require.ErrorContains(t, c.node("a").TransferLeadership(t.Context(), "b"), "not ready to serve")
		require.True(t, c.isLeader("a"))
	})
}

func TestStopReplacesAHandoverThatWaits(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		c.dropEntriesTo("c")
		c.propose("a", "c lacks this")
		node, transferred := c.node("a"), make(chan error)
		go func() { transferred <- node.TransferLeadership(t.Context(), "c") }()
		time.Sleep(heartbeat)
		c.stop("a")
		require.ErrorIs(t, <-transferred, raft.ErrTransferFailed)
		require.True(t, c.isLeader("b"))
	})
}

func TestLeaderWithAStuckApplyHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: slowOn("a", time.Minute)})
		c.makeLeader("a")
		c.prefer("a", 1)
		stuck := c.proposeLater(t.Context(), "a", "command")
		time.Sleep(42 * electionTimeout)
		c.requireStableLeader(c.leaderOf("b", "c"), 30*time.Second, "meanwhile")
		require.NoError(t, (<-stuck).err)
	})
}

func TestDivergedMemberIsNoSuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: comparingRarely})
		c.diverge("b")
		time.Sleep(rareComparison + 2*convergeTime)
		require.Equal(t, "state", c.failedChecks("b", raft.ReadyOptions{}))
		require.ErrorIs(t, c.node("a").TransferLeadership(t.Context(), "b"), raft.ErrTransferFailed)
		c.stop("a")
		require.EqualValues(t, "c", c.leader())
	})
}

func TestFastFailoverPassesOverASlowMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWired(t, 3, clusterOptions{machine: slowOn("b", time.Second)})
		require.NoError(t, c.node(c.leaderExcept("")).TransferLeadership(t.Context(), "a"))
		for range 10 {
			c.node("a").ProposeAsync([]byte("command"), nil)
		}
		time.Sleep(2 * electionTimeout)
		c.kill("a")
		time.Sleep(electionTimeout / 10)
		require.Equal(t, raft.Leader, c.node("c").Status().Role)
	})
}
