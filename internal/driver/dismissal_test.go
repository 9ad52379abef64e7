package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

func TestAbsentMemberIsDismissedByALeaderWithANewIncarnation(t *testing.T) {
	r := newCluster(t, "a b c d")
	r.elect("a")
	r.isolate("d")
	r.change("a", 0, removes("d"))
	r.pass(12 * electionTimeout)

	r.change("a", 0, removes("b"))
	r.pass(electionTimeout)
	r.node("b").joins = true
	r.wipe("b")
	r.start("b")
	r.change("a", 0, r.adds("b"))
	r.pass(electionTimeout)
	r.transfer("a", "b")
	r.pass(electionTimeout)
	require.Equal(t, proto.Leader, r.core("b").Role())

	r.heal()
	r.passUntil(10*electionTimeout, "it stops", func() bool { return !r.up("d") })
	require.ErrorIs(t, r.node("d").failure, proto.ErrRemoved)
}
