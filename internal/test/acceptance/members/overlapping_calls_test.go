package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A successful membership change holds, whatever an earlier call still does.

// a has handed over and does not know that it succeeded. The next leader demotes a member that only a still
// reaches.
func TestDeposedLeaderConfirmsNoVoter(t *testing.T) {
	t.Parallel()
	for _, id := range []raft.NodeID{"a", "e"} {
		t.Run(string(id), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 5, fixture.Options{})
				c.MakeLeader("a")
				time.Sleep(time.Second)
				c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
					_, handsOver := message.(*raft.TimeoutNow)
					return raft.Verdict{Drop: !handsOver && (from == "a" || from == "e") != (to == "a" || to == "e")}
				})
				a := c.Node("a")
				go a.TransferLeadership(t.Context(), "b")
				c.Eventually(convergeTime, "b to lead", func() bool { return c.IsLeader("b") })
				_, err := c.Node("b").ChangeMembers(fixture.TimeoutContext(t), 0, fixture.UpdateTo(id, raft.Learner))
				require.NoError(t, err)
				require.ErrorIs(t, a.AddVoter(fixture.TimeoutContext(t), fixture.Member(id)), raft.ErrNotLeader)
			})
		})
	}
}

// The leader admits a late founder with two entries, for its metadata and for its disk.
func TestDemotionOfALateFounderHolds(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Join, config.Metadata = true, []byte("rack 7")
			}
		}})
		c.StartWith("a", "b")
		c.Start("c")
		c.Eventually(convergeTime, "the first entry", func() bool { return c.Status("a").Members[2].Metadata != nil })
		time.Sleep(heartbeat)
		s := c.Status("a")
		_, err := c.Node("a").ChangeMembers(fixture.TimeoutContext(t), s.ConfigurationIndex, fixture.UpdateTo("c", raft.Learner))
		require.NoError(t, err)
		time.Sleep(convergeTime)
		c.RequireStableRoles("a:voter b:voter c:learner")
	})
}

// The first attempt has reached the leader in time, and still waits there for the disk of d when the second has succeeded.
func TestEarlierAttemptUndoesNoLaterCall(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		c.Join("d")
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: ok && to == "d" && r.LastLogIndex == 1} // the number of the first question
		})
		ended := c.EnsureLater(t.Context(), "b", raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Voter})
		time.Sleep(heartbeat)
		c.Network.Cut("a", "b")
		time.Sleep(3 * electionTimeout)
		c.Network.Mend("a", "b")
		require.NoError(t, <-ended)
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "d", Role: raft.Learner}))
		c.Network.Intercept(nil)
		c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
	})
}

// c has restarted and follows its leader, but lacks the last configuration. It asks to join only after the removal.
func TestRemovalOfARestartedMemberThatIsBehindHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, fixture.AdmitAll)
		c.Options.Ended = fixture.MayBeRemoved
		c.Kill("c")
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "b", Metadata: []byte("rack 7")}))
		c.DropEntriesTo("c")
		c.Start("c")
		time.Sleep(time.Second)
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
		c.RequireStableRoles("a:voter b:voter")
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrRemoved)
	})
}

// The leader ignores refusals from a member that it has just added, because they may be stale.
func TestEnsureMemberReplacesADiskThatWasJustAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		c.MakeLeader("a")
		for range 2 {
			c.Wipe("c")
			require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
		}
		c.Propose("a", "x")
		c.AwaitApplied("x")
	})
}
