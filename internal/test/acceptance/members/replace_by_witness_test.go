package members_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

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

func TestWitnessChangesMembersLikeAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 2, fixture.Options{Ended: fixture.MayBeRemoved, Each: func(id raft.NodeID, config *raft.Config) { config.Witness = id == "w" }})
		c.AddVoters("w")
		c.Join("c")
		c.Join("d")
		require.NoError(t, c.Node("w").EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
		require.NoError(t, c.Node("w").ReplaceMember(fixture.TimeoutContext(t), "c", fixture.Member("d")))
		c.AwaitRoles("a:voter b:voter d:voter w:voter")
	})
}
