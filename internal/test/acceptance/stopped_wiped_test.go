package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestEnsureMemberOfAStoppedWipedMemberCannotFollow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{ended: mayLoseDisk})
		c.wipe("c")
		time.Sleep(2 * electionTimeout) // the leader learns of the new disk
		c.kill("c")
		before := c.status("a").ConfigurationIndex
		err := c.node("a").EnsureMember(t.Context(), newMember("c"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.Equal(t, before, c.status("a").ConfigurationIndex)
	})
}
