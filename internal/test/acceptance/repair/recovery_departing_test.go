package repair_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Survivors whose log ends with a change of their own membership.

func TestSurvivorWithAnUncommittedDepartureIsRecovered(t *testing.T) {
	t.Parallel()
	for name, depart := range map[string]func(context.Context, *raft.Node, raft.NodeID) error{
		"removal": func(ctx context.Context, n *raft.Node, id raft.NodeID) error { return n.RemoveMember(ctx, id) },
		"demotion": func(ctx context.Context, n *raft.Node, id raft.NodeID) error {
			_, err := n.ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: id, Address: fixture.AddressOf(id), Role: raft.Learner}, Force: true})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			options := fixture.Directories(t)
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, options)
				survivor := c.Leader()
				last := c.Propose(survivor, "acknowledged")
				time.Sleep(2 * heartbeat) // until it knows that the others have applied that
				c.Kill(c.Others(survivor)...)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.Error(t, depart(ctx, c.Node(survivor), survivor))
				c.Kill(survivor)

				before, err := raft.RecoverCluster(c.OfflineDir(survivor), raft.Member{ID: survivor})
				require.NoError(t, err)
				require.Greater(t, before.ConfigurationIndex, last.Index)
				require.Equal(t, name == "removal", before.Departing != nil)
				c.Start(survivor)
				c.LeaderOf(survivor)
				c.Propose(survivor, "recovered")
				require.Equal(t, []string{"acknowledged", "recovered"}, c.Applied(survivor))
				require.Equal(t, []raft.Member{{ID: survivor, Address: fixture.AddressOf(survivor), Role: raft.Voter}}, c.Status(survivor).Members)
			})
		})
	}
}

func TestNodeThatKnowsOfItsRemovalIsNotRecovered(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	options.Ended = fixture.MayBeRemoved
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		removed := c.Others(c.Leader())[0]
		require.NoError(t, c.Node(c.Leader()).RemoveMember(t.Context(), removed))
		<-c.Node(removed).Done()
		c.Kill(c.Running()...)
		_, err := raft.RecoverCluster(c.OfflineDir(removed), raft.Member{ID: removed})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
	})
}
