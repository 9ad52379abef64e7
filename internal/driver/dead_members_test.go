package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// A change after which too few voters work is refused, with the reason, unless it is forced.
func TestChangeThatLeavesNoMajority(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.isolate("d")
	r.isolate("e")
	r.pass(2 * electionTimeout)
	o := r.change("a", 0, removes("b"), removes("c"))
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	require.ErrorContains(t, o.err, "d has not answered for 1s")
	require.NoError(t, r.change("a", 0, removes("d"), removes("e")).err)
	r.drain()
	require.Equal(t, "a b c", r.membersOf("a"))

	r.isolate("b")
	r.pass(2 * electionTimeout)
	require.ErrorIs(t, r.change("a", 0, removes("c")).err, proto.ErrInvalidChange)
	forced := removes("c")
	forced.Force = true
	r.change("a", 0, forced)
	require.Equal(t, "a b", r.membersOf("a"), "the cluster waits for b")
}

// Dead members whose ids are never reused do not pile up. Each added voter must leave room for one more failure,
// and a dead member uses that room.
func TestDeadMembersDoNotPileUp(t *testing.T) {
	r := withJoiners(t, "a b c", "d e")
	r.isolate("c")
	o := r.change("a", 0, r.adds("d"))
	r.pass(heartbeatInterval)
	require.True(t, o.ended && o.err == nil, "c may be back soon: %v", o)
	r.pass(11 * electionTimeout)
	o = r.change("a", 0, r.adds("e"))
	require.NoError(t, o.err, "of five, four work")
	r.pass(heartbeatInterval)
	r.isolate("e")
	r.pass(11 * electionTimeout)
	r.addJoiners("f")
	r.start("f")
	o = r.change("a", 0, r.adds("f"))
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	require.ErrorContains(t, o.err, "remove dead members first")
	require.NoError(t, r.change("a", 0, removes("c")).err)
	r.drain()
	require.NoError(t, r.change("a", 0, removes("e")).err)
	r.drain()
	require.NoError(t, r.change("a", 0, r.adds("f")).err)
}
