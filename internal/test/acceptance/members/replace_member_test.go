package members_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

const withoutC = "a:voter b:voter d:voter"

// withNewcomer runs a test with three voters, which a leads, and the node d that waits to be added.
func withNewcomer(t *testing.T, test func(*testing.T, *fixture.Cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		c.MakeLeader("a")
		c.Propose("a", "first")
		c.Join("d")
		test(t, c)
	})
}

// beginReplacement makes d the learner that replaces c, and keeps it from catching up.
func beginReplacement(t *testing.T, c *fixture.Cluster) {
	c.DropEntriesTo("d")
	ctx, cancel := context.WithTimeout(t.Context(), 2*electionTimeout)
	defer cancel()
	require.ErrorIs(t, c.Node("b").ReplaceMember(ctx, "c", fixture.Member("d")), raft.ErrOutcomeUnknown)
	c.AwaitRoles(fixture.ThreeVoters + " d:learner")
}

func TestReplaceMemberWorksOnAnyMemberAndMayBeRepeated(t *testing.T) {
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b", "c"} {
		withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
			before := c.Status("a").LastIndex
			require.NoError(t, c.Node(by).ReplaceMember(t.Context(), "c", fixture.Member("d")), by)
			require.Equal(t, withoutC+" ", c.Roles("a"))
			require.Equal(t, before+3, c.Status("a").ConfigurationIndex, "the learner, the joint phase and its end")
			require.NoError(t, c.Node("b").ReplaceMember(t.Context(), "c", fixture.Member("d")))
			require.Equal(t, []string{"first"}, c.Applied("d"))
		})
	}
}

func TestReplaceMemberReplacesTheLeader(t *testing.T) {
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b"} {
		withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
			require.NoError(t, c.Node(by).ReplaceMember(t.Context(), "a", fixture.Member("d")), by)
			require.Equal(t, "b:voter c:voter d:voter ", c.Roles(c.LeaderOf("b", "c", "d")))
		})
	}
}

func TestReplaceMemberGivesTheRoleOfALearner(t *testing.T) {
	t.Parallel()
	withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
		c.Join("e")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		require.NoError(t, c.Node("a").ReplaceMember(t.Context(), "d", fixture.Member("e")))
		require.Equal(t, fixture.ThreeVoters+" e:learner ", c.Roles("a"))
		require.NoError(t, c.Node("a").ReplaceMember(t.Context(), "c", fixture.Member("e")))
		require.Equal(t, "a:voter b:voter e:voter ", c.Roles("a"))
	})
}

func TestNextLeaderCompletesAReplacementWithoutItsCaller(t *testing.T) {
	t.Parallel()
	withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
		beginReplacement(t, c)
		c.Kill("a")
		c.Start("a")
		c.Network.Intercept(nil)
		c.Eventually(fixture.ConvergeTime, "d replaces c", func() bool { return c.Roles("b") == withoutC+" " })
	})
}

func TestOldMemberStaysIfTheNewOneCannotFollow(t *testing.T) {
	t.Parallel()
	withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
		c.DropEntriesTo("d")
		require.ErrorIs(t, c.Node("a").ReplaceMember(t.Context(), "c", fixture.Member("d")), raft.ErrCannotFollow)
		require.Equal(t, fixture.ThreeVoters+" ", c.Roles("a"))
	})
}

func TestReplaceMemberRefusesWhatIsNoReplacement(t *testing.T) {
	t.Parallel()
	withNewcomer(t, func(t *testing.T, c *fixture.Cluster) {
		replace := func(old raft.NodeID, m raft.Member) error { return c.Node("b").ReplaceMember(t.Context(), old, m) }
		before := c.Status("a").ConfigurationIndex
		require.ErrorIs(t, replace("x", fixture.Member("d")), raft.ErrUnknownMember)
		require.ErrorIs(t, replace("c", fixture.Member("b")), raft.ErrMemberExists)
		require.ErrorIs(t, replace("c", fixture.Member("c")), raft.ErrInvalidChange)
		require.ErrorIs(t, replace("c", raft.Member{ID: "d"}), raft.ErrInvalidChange)
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
	})
}

func TestWitnessReplacesNoDataMember(t *testing.T) {
	t.Parallel()
	for _, caller := range []raft.NodeID{"a", "b"} {
		for _, isLearner := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 3, fixture.Options{
					Each: func(id raft.NodeID, config *raft.Config) { config.Witness = id == "w" }, Ended: fixture.MayBeRemoved,
				})
				c.Join("w")
				if isLearner {
					require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("w")))
				}
				before := c.Roles("a")
				err := c.Node(caller).ReplaceMember(fixture.TimeoutContext(t), "c", fixture.Member("w"))
				require.ErrorIs(t, err, raft.ErrInvalidChange)
				require.ErrorContains(t, err, "w is a witness")
				require.Equal(t, before, c.Roles("a"))
			})
		}
	}
}
