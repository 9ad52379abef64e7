package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Survivors whose log ends with a change of their own membership.

func TestSurvivorWithAnUncommittedDepartureIsRecovered(t *testing.T) {
	t.Parallel()
	for name, depart := range map[string]func(context.Context, *raft.Node, raft.NodeID) error{
		"removal": func(ctx context.Context, n *raft.Node, id raft.NodeID) error { return n.RemoveMember(ctx, id) },
		"demotion": func(ctx context.Context, n *raft.Node, id raft.NodeID) error {
			_, err := n.ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: id, Address: addressOf(id), Role: raft.Learner}, Force: true})
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			options := directories(t)
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, options)
				survivor := c.leader()
				last := c.propose(survivor, "acknowledged")
				c.kill(c.others(survivor)...)
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.Error(t, depart(ctx, c.node(survivor), survivor))
				c.kill(survivor)

				before, err := raft.RecoverCluster(c.offlineDir(survivor), raft.Member{ID: survivor})
				require.NoError(t, err)
				require.Greater(t, before.ConfigurationIndex, last.Index)
				require.Equal(t, name == "removal", before.Departing != nil)
				c.start(survivor)
				c.leaderOf(survivor)
				c.propose(survivor, "recovered")
				require.Equal(t, []string{"acknowledged", "recovered"}, c.applied(survivor))
				require.Equal(t, []raft.Member{{ID: survivor, Address: addressOf(survivor), Role: raft.Voter}}, c.status(survivor).Members)
			})
		})
	}
}

func TestNodeThatKnowsOfItsRemovalIsNotRecovered(t *testing.T) {
	t.Parallel()
	options := directories(t)
	options.ended = mayBeRemoved
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, options)
		removed := c.others(c.leader())[0]
		require.NoError(t, c.node(c.leader()).RemoveMember(t.Context(), removed))
		<-c.node(removed).Done()
		c.kill(c.running()...)
		_, err := raft.RecoverCluster(c.offlineDir(removed), raft.Member{ID: removed})
		require.ErrorIs(t, err, raft.ErrInvalidChange)
	})
}
