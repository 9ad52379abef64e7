package members_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

func TestReplacedFounderLearnsTheFirstNameFromTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		name := "first"
		c := foundNamed(t, &name)
		name = "second"
		c.Restart(c.IDs...)
		c.MakeLeader("a")
		c.Wipe("c")
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
		require.NoError(t, c.Found("cab"))
		require.ErrorIs(t, c.Found("ca"), raft.ErrWrongCluster)
	})
}
