package raft_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A successful membership change holds, whatever an earlier call still does.

func updateTo(id raft.NodeID, role raft.MemberRole) raft.MemberChange {
	return raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: id, Address: addressOf(id), Role: role}}
}

func TestAddVoterOfALeaderThatWasJustDemoted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.makeLeader("a")
		c.delayAll(time.Millisecond)
		require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("a")))
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "a", Role: raft.Learner}))
		require.ErrorIs(t, c.node("a").AddVoter(timeoutContext(t), newMember("a")), raft.ErrChangeInProgress)
	})
}

// a has handed over and does not know that it succeeded. The next leader demotes a member that only a still
// reaches.
func TestDeposedLeaderConfirmsNoVoter(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "e"} {
		t.Run(string(id), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 5, clusterOptions{})
				c.makeLeader("a")
				time.Sleep(time.Second)
				c.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
					_, handsOver := message.(*raft.TimeoutNow)
					return raft.Verdict{Drop: !handsOver && (from == "a" || from == "e") != (to == "a" || to == "e")}
				})
				a := c.node("a")
				go a.TransferLeadership(t.Context(), "b")
				c.eventually(convergeTime, "b to lead", func() bool { return c.isLeader("b") })
				_, err := c.node("b").ChangeMembers(timeoutContext(t), 0, updateTo(id, raft.Learner))
				require.NoError(t, err)
				require.ErrorIs(t, a.AddVoter(timeoutContext(t), newMember(id)), raft.ErrNotLeader)
			})
		})
	}
}

// The leader admits a late founder with two entries, for its metadata and for its disk.
func TestDemotionOfALateFounderHolds(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Join, config.Metadata = true, []byte("rack 7")
			}
		}})
		c.start("a", "b")
		c.makeLeader("a")
		c.start("c")
		c.eventually(convergeTime, "the first entry", func() bool { return c.status("a").Members[2].Metadata != nil })
		time.Sleep(heartbeat)
		s := c.status("a")
		_, err := c.node("a").ChangeMembers(timeoutContext(t), s.ConfigurationIndex, updateTo("c", raft.Learner))
		require.NoError(t, err)
		time.Sleep(convergeTime)
		c.requireStableRoles("a:voter b:voter c:learner")
	})
}

func TestEndedAddVoterUndoesNoOtherAddition(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]func(*raft.Node, context.Context, raft.Member) error{
		"AddLearner": (*raft.Node).AddLearner, "EnsureMember": (*raft.Node).EnsureMember,
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{})
				c.makeLeader("a")
				c.join("d")
				c.dropEntriesTo("d")
				ctx, cancel := context.WithCancel(t.Context())
				added := c.addLater(ctx, "a", "d")
				c.awaitRoles(threeVoters + " d:learner")
				require.NoError(t, call(c.node("a"), timeoutContext(t), raft.Member{ID: "d", Address: addressOf("d"), Priority: 1}))
				cancel()
				require.ErrorIs(t, <-added, context.Canceled)
				c.network.Intercept(nil)
				c.requireStableRoles(threeVoters + " d:learner")
			})
		})
	}
}

// The first attempt of an EnsureMember is late in the network. The second succeeds, and so does the opposite call.
func TestLateAttemptUndoesNoLaterCall(t *testing.T) {
	t.Parallel()
	for _, v := range []struct {
		id            raft.NodeID
		first, second raft.MemberRole
		roles         string
	}{
		{"c", raft.Learner, raft.Voter, threeVoters},
		{"d", raft.Voter, raft.Learner, threeVoters + " d:learner"},
	} {
		t.Run(fmt.Sprint(v.first), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{})
				c.makeLeader("a")
				c.join("d")
				var isLate atomic.Bool
				c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
					if r, ok := message.(*raft.ForwardRequest); ok && r.Kind == raft.ForwardEnsureMember && !isLate.Swap(true) {
						return raft.Verdict{Delay: 4 * time.Second}
					}
					return raft.Verdict{}
				})
				ended := c.ensureLater(t.Context(), "b", raft.Member{ID: v.id, Address: addressOf(v.id), Role: v.first})
				time.Sleep(heartbeat)
				c.network.Cut("a", "b")
				time.Sleep(3 * electionTimeout)
				c.network.Mend("a", "b")
				require.NoError(t, <-ended)
				require.NoError(t, c.node("b").EnsureMember(timeoutContext(t), raft.Member{ID: v.id, Role: v.second}))
				c.requireStableRoles(v.roles)
			})
		})
	}
}

// The first attempt has reached the leader in time, and still waits there for the disk of d when the second has succeeded.
func TestEarlierAttemptUndoesNoLaterCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.makeLeader("a")
		c.join("d")
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: ok && to == "d" && r.LastLogIndex == 1} // the number of the first question
		})
		ended := c.ensureLater(t.Context(), "b", raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter})
		time.Sleep(heartbeat)
		c.network.Cut("a", "b")
		time.Sleep(3 * electionTimeout)
		c.network.Mend("a", "b")
		require.NoError(t, <-ended)
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "d", Role: raft.Learner}))
		c.network.Intercept(nil)
		c.requireStableRoles(threeVoters + " d:learner")
	})
}

func TestEndOfAContextIsNoErrorOfAnotherCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		c.makeLeader("a")
		c.join("d")
		c.dropEntriesTo("d")
		ctx, cancel := context.WithCancel(t.Context())
		first := c.addLater(ctx, "a", "d")
		c.awaitRoles(threeVoters + " d:learner")
		second := c.addLater(t.Context(), "a", "d")
		time.Sleep(heartbeat)
		cancel()
		require.ErrorIs(t, <-first, context.Canceled)
		require.ErrorIs(t, <-second, raft.ErrUnknownMember)
	})
}

// c has restarted and follows its leader, but lacks the last configuration. It asks to join only after the removal.
func TestRemovalOfARestartedMemberThatIsBehindHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, admitAll)
		c.options.ended = mayBeRemoved
		c.kill("c")
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "b", Metadata: []byte("rack 7")}))
		c.dropEntriesTo("c")
		c.start("c")
		time.Sleep(time.Second)
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
		c.requireStableRoles("a:voter b:voter")
		require.ErrorIs(t, c.node("c").Err(), raft.ErrRemoved)
	})
}

// The leader ignores refusals from a member that it has just added, because they may be stale.
func TestEnsureMemberReplacesADiskThatWasJustAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		c.makeLeader("a")
		for range 2 {
			c.wipe("c")
			require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), newMember("c")))
		}
		c.propose("a", "x")
		c.awaitApplied("x")
	})
}
