package raft_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

func TestReplacedFounderLearnsTheFirstNameFromTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		name := "first"
		c := foundNamed(t, &name)
		name = "second"
		c.restart(c.ids...)
		c.makeLeader("a")
		c.wipe("c")
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), newMember("c")))
		require.NoError(t, c.found("cab"))
		require.ErrorIs(t, c.found("ca"), raft.ErrWrongCluster)
	})
}
