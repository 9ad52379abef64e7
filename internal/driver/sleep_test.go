package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
)

func TestReplicaHasNoTimerUntilItIsAdded(t *testing.T) {
	r := withJoiners(t, "a", "b")
	d := r.node("b").driver
	d.isHosted = true
	r.do("b")
	require.Equal(t, core.Never, d.Deadline())

	r.pass(30 * electionTimeout)
	r.change("a", 0, r.addsLearner("b"))
	r.pass(electionTimeout)
	require.Less(t, d.Deadline(), r.now+2*electionTimeout)
	require.Equal(t, fitness.None, d.penalty)
}
