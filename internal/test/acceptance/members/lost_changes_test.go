package members_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// No lasting decision rests on a change of the members that is lost with its leader.

// commitNothing drops all AppendEntries and appends ten entries to the log of a alone. The next change of a
// therefore gets a higher index than those of the next leader.
func commitNothing(c *fixture.Cluster) {
	c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		_, entries := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: entries}
	})
	for i := range 10 {
		c.ProposeLater(c.T.Context(), "a", fmt.Sprint(i))
	}
	time.Sleep(time.Millisecond)
}

func TestLateFounderStaysAVoterAfterALostRemoval(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{})
		c.BeginBlank(c.IDs...)
		c.Start("a", "b")
		c.MakeLeader("a")
		c.Propose("a", "x")
		commitNothing(c)
		go c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c")
		c.Start("c")
		time.Sleep(2 * heartbeat)
		require.Equal(t, "ab", fixture.Voters(c.Status("a")))
		c.Kill("a")
		c.Network.Intercept(nil)
		c.Propose(c.LeaderOf("b", "c"), "y")
	})
}

func TestRemovalHoldsAfterALostAddition(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, fixture.AdmitAll)
		c.Options.Ended = fixture.MayBeRemoved
		commitNothing(c)
		c.Join("d")
		c.Eventually(time.Second, "a to lead d", func() bool { return c.Status("d").Leader == "a" })
		time.Sleep(heartbeat)
		c.Kill("a")
		c.DropEntriesTo("d")
		leader := c.LeaderOf("b", "c")
		c.Start("a")
		c.AwaitRoles(fixture.ThreeVoters + " d:learner")
		c.Eventually(convergeTime, "d to follow", func() bool { return c.Status("d").Leader == leader })
		time.Sleep(time.Second)
		c.Network.Isolate("d")
		c.Network.Intercept(nil)
		require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), "d"))
		time.Sleep(2 * convergeTime)
		c.Network.Heal()
		c.RequireStableRoles(fixture.ThreeVoters)
	})
}

func TestDemotionHoldsAgainstACallThatBeganAfterALostChange(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 4, fixture.Options{})
		commitNothing(c)
		go c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, fixture.UpdateTo("b", raft.Voter))
		time.Sleep(time.Millisecond)
		ended := c.EnsureLater(t.Context(), "a", raft.Member{ID: "d", Role: raft.Voter})
		time.Sleep(2 * heartbeat)
		c.Network.Isolate("a")
		c.Network.Intercept(nil)
		c.LeaderOf("b", "c", "d")
		require.NoError(t, c.Node("b").EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "d", Role: raft.Learner}))
		c.Network.Heal()
		require.ErrorIs(t, <-ended, raft.ErrInvalidChange)
		c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
	})
}

// The entry that ends the joint phase is lost, and the next leader writes another.
func TestJointChangeIsResolvedByItsFirstEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 5, fixture.Options{})
		time.Sleep(2 * heartbeat) // until the leader knows that the commands are applied
		a, joint := c.Node("a"), c.Status("a").LastIndex+1
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from == "a" && r.PrevLogIndex >= joint}
		})
		time.AfterFunc(heartbeat/2, func() { c.Network.Isolate("a") })
		_, err := a.ChangeMembers(t.Context(), 0, fixture.UpdateTo("d", raft.Learner), fixture.UpdateTo("e", raft.Learner))
		unknown := fixture.RequireUnknown(t, err)
		c.AwaitVoters("abc")
		committed, err := c.Node("b").Resolve(fixture.TimeoutContext(t), unknown.Index, unknown.Term)
		require.NoError(t, err)
		require.True(t, committed)
	})
}
