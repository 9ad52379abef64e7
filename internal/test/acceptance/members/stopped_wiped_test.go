package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestEnsureMemberOfAStoppedWipedMemberCannotFollow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Configure: withoutHealing, Ended: fixture.MayLoseDisk})
		c.Wipe("c")
		time.Sleep(2 * electionTimeout) // the leader learns of the new disk
		c.Kill("c")
		before := c.Status("a").ConfigurationIndex
		err := c.Node("a").EnsureMember(t.Context(), fixture.Member("c"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.NotErrorIs(t, err, raft.ErrOutcomeUnknown)
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
	})
}
