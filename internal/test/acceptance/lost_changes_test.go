package raft_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// No lasting decision rests on a change of the members that is lost with its leader.

// commitNothing drops all AppendEntries and appends ten entries to the log of a alone. The next change of a
// therefore gets a higher index than those of the next leader.
func (c *cluster) commitNothing() {
	c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		_, entries := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: entries}
	})
	for i := range 10 {
		c.proposeLater(c.t.Context(), "a", fmt.Sprint(i))
	}
	time.Sleep(time.Millisecond)
}

func TestLateFounderStaysAVoterAfterALostRemoval(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 3, clusterOptions{})
		c.start("a", "b")
		c.makeLeader("a")
		c.propose("a", "x")
		c.commitNothing()
		go c.node("a").RemoveMember(timeoutContext(t), "c")
		c.start("c")
		time.Sleep(2 * heartbeat)
		require.Equal(t, "ab", voters(c.status("a")))
		c.kill("a")
		c.network.Intercept(nil)
		c.propose(c.leaderOf("b", "c"), "y")
	})
}

func TestRemovalHoldsAfterALostAddition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, admitAll)
		c.options.ended = mayBeRemoved
		c.commitNothing()
		c.join("d")
		c.eventually(time.Second, "a to lead d", func() bool { return c.status("d").Leader == "a" })
		time.Sleep(heartbeat)
		c.kill("a")
		c.dropEntriesTo("d")
		leader := c.leaderOf("b", "c")
		c.start("a")
		c.awaitRoles(threeVoters + " d:learner")
		c.eventually(convergeTime, "d to follow", func() bool { return c.status("d").Leader == leader })
		time.Sleep(time.Second)
		c.network.Isolate("d")
		c.network.Intercept(nil)
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), "d"))
		time.Sleep(2 * convergeTime)
		c.network.Heal()
		c.requireStableRoles(threeVoters)
	})
}

func TestDemotionHoldsAgainstACallThatBeganAfterALostChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 4, clusterOptions{})
		c.commitNothing()
		go c.node("a").ChangeMembers(timeoutContext(t), 0, updateTo("b", raft.Voter))
		time.Sleep(time.Millisecond)
		ended := c.ensureLater(t.Context(), "a", raft.Member{ID: "d", Role: raft.Voter})
		time.Sleep(2 * heartbeat)
		c.network.Isolate("a")
		c.network.Intercept(nil)
		c.leaderOf("b", "c", "d")
		require.NoError(t, c.node("b").EnsureMember(timeoutContext(t), raft.Member{ID: "d", Role: raft.Learner}))
		c.network.Heal()
		require.ErrorIs(t, <-ended, raft.ErrInvalidChange)
		c.requireStableRoles(threeVoters + " d:learner")
	})
}

// The entry that ends the joint phase is lost, and the next leader writes another.
func TestJointChangeIsResolvedByItsFirstEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 5, clusterOptions{})
		a, joint := c.node("a"), c.status("a").LastIndex+1
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from == "a" && r.PrevLogIndex >= joint}
		})
		time.AfterFunc(heartbeat/2, func() { c.network.Isolate("a") })
		_, err := a.ChangeMembers(t.Context(), 0, updateTo("d", raft.Learner), updateTo("e", raft.Learner))
		unknown := requireUnknown(t, err)
		c.awaitVoters("abc")
		committed, err := c.node("b").Resolve(timeoutContext(t), unknown.Index, unknown.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}
