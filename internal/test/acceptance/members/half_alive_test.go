package members_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Members that run, and yet do not work.

// applyingIn returns machines that take a time for each command while it is set.
func applyingIn(t *testing.T, delays map[raft.NodeID]*atomic.Int64) func(raft.NodeID) raft.StateMachine {
	return func(id raft.NodeID) raft.StateMachine {
		delays[id] = new(atomic.Int64)
		delay := delays[id]
		return &fixture.Recorder{Before: func(string) error {
			_ = fixture.Sleep(t.Context(), time.Duration(delay.Load()))
			return nil
		}}
	}
}

// loadFor proposes commands of a size at whichever node leads, without waiting for them.
func loadFor(c *fixture.Cluster, d time.Duration, size int) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(heartbeat) {
		for _, id := range c.Running() {
			if c.Node(id).Leader().IsSelf {
				c.Node(id).ProposeAsync(make([]byte, size), func(raft.Result, error) {})
			}
		}
	}
}

func preferA(id raft.NodeID, config *raft.Config) {
	if id == "a" {
		config.Priority = 1
	}
}

func dropLargeEntriesOf(c *fixture.Cluster, id raft.NodeID) {
	c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
		entries, ok := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: ok && from == id && entries.Entries.Size() > 1400}
	})
}

// Scenario H1.
func TestSickLeaderIsReplaced(t *testing.T) {
	t.Parallel()
	for name, sicken := range map[string]func(*fixture.Cluster, *atomic.Int64){
		"large messages are lost": func(c *fixture.Cluster, _ *atomic.Int64) { dropLargeEntriesOf(c, "a") },
		"little bandwidth":        func(c *fixture.Cluster, _ *atomic.Int64) { c.Network.Bandwidth("a", "", 12_000) },
		"slow Apply":              func(_ *fixture.Cluster, delay *atomic.Int64) { delay.Store(int64(10 * time.Second)) },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				delays := map[raft.NodeID]*atomic.Int64{}
				c := fixture.StartCluster(t, 3, fixture.Options{Machine: applyingIn(t, delays)})
				c.MakeLeader("a")
				time.Sleep(electionTimeout)
				sicken(c, delays["a"])
				loadFor(c, 10*electionTimeout, 2000)
				leader := c.LeaderOf("b", "c")
				term := c.Status(leader).Term
				loadFor(c, 30*electionTimeout, 2000)
				c.Propose(leader, "after")
				require.Equal(t, term, c.Status(leader).Term)
				delays["a"].Store(0)
			})
		})
	}
}

// Each member stands still in its turn, as if Snapshot took that long.
func TestLeaderStaysIfAllPauseNowAndThen(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		delays := map[raft.NodeID]*atomic.Int64{}
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: applyingIn(t, delays)})
		c.MakeLeader("a")
		term := c.Status("a").Term
		for _, id := range []raft.NodeID{"a", "b", "a", "c", "a"} {
			delays[id].Store(int64(4 * electionTimeout))
			loadFor(c, electionTimeout, 10)
			delays[id].Store(0)
			loadFor(c, 6*electionTimeout, 10)
		}
		require.Equal(t, term, c.Status("a").Term)
	})
}

// Scenario H2.
func TestLeaderStaysIfAllAreEquallySlow(t *testing.T) {
	t.Parallel()
	for name, slowDown := range map[string]func(*fixture.Cluster, map[raft.NodeID]*atomic.Int64){
		"links": func(c *fixture.Cluster, _ map[raft.NodeID]*atomic.Int64) { c.Network.Bandwidth("", "", 12_000) },
		"machines": func(_ *fixture.Cluster, delays map[raft.NodeID]*atomic.Int64) {
			for id, delay := range map[raft.NodeID]time.Duration{"a": 3000, "b": 2800, "c": 2700} {
				delays[id].Store(int64(delay * time.Millisecond))
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				delays := map[raft.NodeID]*atomic.Int64{}
				c := fixture.StartCluster(t, 3, fixture.Options{Machine: applyingIn(t, delays)})
				c.MakeLeader("a")
				term := c.Status("a").Term
				slowDown(c, delays)
				time.Sleep(5 * electionTimeout)
				loadFor(c, 30*electionTimeout, 2000)
				require.Less(t, c.Status("a").AppliedIndex+20, c.Status("a").LastIndex, "the load must exceed what they can do")
				require.Equal(t, term, c.Status("a").Term)
				for _, delay := range delays {
					delay.Store(0)
				}
			})
		})
	}
}

func dropCalls(c *fixture.Cluster, isLost func(from, to raft.NodeID) bool) {
	c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		_, isCall := message.(*raft.ForwardRequest)
		_, isVote := message.(*raft.VoteRequest)
		return raft.Verdict{Drop: (isCall || isVote) && isLost(from, to)}
	})
}

// Scenario H3.
func TestMemberThatCannotCallIsNotReady(t *testing.T) {
	t.Parallel()
	for name, to := range map[string]raft.NodeID{"its leader": "a", "the other follower": "b"} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 3, fixture.Options{})
				c.AwaitReady("c")
				dropCalls(c, func(from, peer raft.NodeID) bool { return from == "c" && peer == to })
				time.Sleep(16 * electionTimeout)
				require.Equal(t, "leader", c.FailedChecks("c", raft.ReadyOptions{}))
				require.Contains(t, c.Status("c").Causes, raft.CauseCutOff)
				require.Empty(t, c.FailedChecks("c", raft.ReadyOptions{WithoutLeader: true}))
				require.Empty(t, c.FailedChecks("b", raft.ReadyOptions{}))
				c.Network.Intercept(nil)
				c.AwaitReady("c")
			})
		})
	}
}

func TestLeaderThatNobodyCanCallHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		dropCalls(c, func(_, to raft.NodeID) bool { return to == "a" })
		time.Sleep(16 * electionTimeout)
		require.False(t, c.IsLeader("a"))
		c.AwaitReady(c.LeaderOf("b", "c"))
	})
}

func TestVoterThatGetsNoEntriesIsNotReady(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.DropEntriesTo("c")
		c.Propose("a", "missed")
		time.Sleep(5 * electionTimeout)
		require.Equal(t, "applied", c.FailedChecks("c", raft.ReadyOptions{}))
		require.Contains(t, c.Status("c").Causes, raft.CauseLogBehind)
		c.Network.Intercept(nil)
		c.AwaitReady("c")
	})
}

// The last heartbeats that get through bring reports of slow disks. Entries still arrive, but too late.
func TestOldReportsKeepNoLateLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if report, ok := message.(*raft.HeartbeatResponse); ok {
				report.SaveWait = uint64(4 * electionTimeout)
			}
			return raft.Verdict{}
		})
		time.Sleep(electionTimeout)
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isReport := message.(*raft.HeartbeatResponse)
			return raft.Verdict{Drop: isReport && to == "a"}
		})
		c.Network.Bandwidth("a", "", 12_000)
		loadFor(c, 16*electionTimeout, 2000)
		require.True(t, c.IsLeader("b") || c.IsLeader("c"))
	})
}

// Scenario H6.
func TestPreferredMemberThatKeepsFailingWaitsLonger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: preferA})
		failures := 0
		for range 12 {
			time.Sleep(16 * electionTimeout)
			if c.IsLeader("a") {
				failures++
			}
			c.Network.Isolate("a")
			time.Sleep(4 * electionTimeout)
			c.Network.Heal()
		}
		require.LessOrEqual(t, failures, 5)
		c.Eventually(700*electionTimeout, "its return", func() bool { return c.IsLeader("a") })
	})
}

// Each new leader lets ten election timeouts pass anyway, so a probation of that length would be none.
func TestPreferredMemberThatServesBadlyIsNotTriedAgainSoon(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: preferA})
		c.MakeLeader("a")
		term := c.Status("a").Term
		dropLargeEntriesOf(c, "a")
		loadFor(c, 35*electionTimeout, 2000)
		require.Equal(t, term+1, c.Status("a").Term)
		c.Network.Intercept(nil)
		c.Eventually(20*electionTimeout, "its return", func() bool { return c.IsLeader("a") })
	})
}

func TestPreferredMemberThatKeepsFallingSilentGetsNoLeadership(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: preferA})
		c.MakeLeader("b")
		term := c.Status("b").Term
		for range 10 {
			c.Network.Isolate("a")
			time.Sleep(2 * electionTimeout)
			c.Network.Heal()
			time.Sleep(2 * electionTimeout)
		}
		require.Equal(t, term, c.Status("b").Term)
	})
}

// Scenario H4.
func TestMemberThatMissedItsRemovalFindsOutAndStaysStopped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		c.Network.Isolate("c")
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
		time.Sleep(30 * electionTimeout)
		c.Network.Heal()
		c.Eventually(5*electionTimeout, "its end", func() bool { return c.Node("c").Err() != nil })
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrRemoved)

		c.Stop("c")
		c.Network.Isolate("c")
		c.Start("c")
		c.Eventually(5*electionTimeout, "its end, without any peer", func() bool { return c.Node("c").Err() != nil })
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrRemoved)
	})
}

func TestRemovedMemberFindsOutFromALeaderThatItKnowsAsALearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		c.AwaitReady("d")
		c.Network.Isolate("c")
		require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
		require.NoError(t, c.Node("a").TransferLeadership(fixture.TimeoutContext(t), "d"))
		time.Sleep(30 * electionTimeout)
		c.Network.Heal()
		c.Eventually(5*electionTimeout, "its end", func() bool { return c.Node("c").Err() != nil })
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrRemoved)
	})
}

func TestMemberThatMissedOnlyTheCommitOfItsRemovalFindsOut(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		c.AwaitReady("d")
		time.Sleep(2 * electionTimeout)
		c.DelayAll(time.Millisecond)
		var hasEntry atomic.Bool
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			entries, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: to == "d" && (hasEntry.Load() || ok && entries.Entries.Len() > 0 && hasEntry.Swap(true))}
		})
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "d"))
		time.Sleep(30 * electionTimeout)
		require.Len(t, c.Status("d").Members, 3)
		require.NoError(t, c.Node("d").Err())
		c.Network.Intercept(nil)
		c.Eventually(5*electionTimeout, "its end", func() bool { return c.Node("d").Err() != nil })
		require.ErrorIs(t, c.Node("d").Err(), raft.ErrRemoved)
	})
}

func TestEnsureMemberOutlastsTheRemovalOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		ensured := c.EnsureLater(ctx, "b", fixture.Member("d"))
		time.Sleep(electionTimeout)
		c.Network.Isolate("a")
		c.Eventually(convergeTime, "the removal", func() bool { return c.Node(c.LeaderOf("b", "c")).RemoveMember(ctx, "a") == nil })
		c.Join("d")
		require.NoError(t, <-ensured)
	})
}

// As under a CPU limit. The leader's loop sends the entries, so it stands still with the network.
func TestShortPausesOfTheLeaderKeepNoDeadMember(t *testing.T) {
	t.Parallel()
	fixture.PlainOnly(t, "the loop of a hosted leader does not wait for the network")
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.RemoveDeadAfter = 20 * electionTimeout }})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		c.AwaitReady("d")
		c.Stop("d")
		var pauses atomic.Bool
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			if _, ok := message.(*raft.AppendEntries); ok && to == "b" && pauses.Swap(false) {
				time.Sleep(electionTimeout * 3 / 4)
			}
			return raft.Verdict{}
		})
		for range 3 {
			time.Sleep(8 * electionTimeout)
			pauses.Store(true)
			c.Propose("a", "tick")
		}
		require.Len(t, c.Status("a").Members, 3)
	})
}

// P6: a member that was added just now has not been silent for long.
//
// Scenario P6.
func TestNewMemberIsNotTakenForDead(t *testing.T) {
	t.Parallel()
	for offset := time.Duration(0); offset < electionTimeout; offset += testenv.Size(heartbeat*5/4, heartbeat/4) {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 2, fixture.Options{})
			leader := c.Leader()
			term := c.Status(leader).Term
			c.Join("c")
			time.Sleep(3*electionTimeout + offset)
			m := fixture.Member("c")
			m.Role = raft.Voter
			_, err := c.Node(leader).ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
			require.NoError(t, err)
			time.Sleep(3 * electionTimeout)
			require.Equal(t, leader, c.Leader())
			require.Equal(t, term, c.Status(leader).Term)
		})
	}
}
