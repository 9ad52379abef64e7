package members_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// EnsureMember works on any member, and its result does not depend on the previous configuration.
func TestEnsureMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		c.MakeLeader("a")
		member := raft.Member{ID: "d", Address: fixture.AddressOf("d")}
		c.Join("d")
		for _, at := range []raft.NodeID{"b", "a", "c"} {
			require.NoError(t, c.Node(at).EnsureMember(t.Context(), member))
			require.Equal(t, "abcd", fixture.Voters(c.Status("a")))
		}
		member.Priority, member.Metadata = 3, []byte("rack 1")
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), member))
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), raft.Member{ID: "d", Address: fixture.AddressOf("d")}))
		member.Role = raft.Voter
		require.Contains(t, c.Status("a").Members, member, "what is zero stays as it is")

		member.Role = raft.Learner
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), member))
		require.Equal(t, "abc", fixture.Voters(c.Status("a")))
		member.Role = raft.Voter
		require.NoError(t, c.Node("b").EnsureMember(t.Context(), member))
		require.Equal(t, "abcd", fixture.Voters(c.Status("a")))
	})
}

func TestEnsureMemberChangesNothingForBadFields(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.Options.Each = func(_ raft.NodeID, config *raft.Config) { config.Address = "elsewhere" }
		c.Wipe("c")
		before := c.Status("a").ConfigurationIndex
		for _, id := range []raft.NodeID{"c", "d"} {
			for _, m := range []raft.Member{{Metadata: make([]byte, 5000)}, {Role: raft.Leaving}, {Role: 9}} {
				m.ID, m.Address = id, "elsewhere"
				require.ErrorIs(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), m), raft.ErrInvalidChange)
			}
		}
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
	})
}
