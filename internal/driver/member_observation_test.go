package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
)

// awaitDispensable asks a leader whether a member may give its disk up.
func (r *rig) awaitDispensable(leader, id proto.NodeID) *decision {
	o := new(decision)
	r.do(leader, membership.ObservationRequested{ID: id, Goal: membership.QuorumWithout, Done: o.end(r.t)})
	return o
}

// A crash can undo the change that makes a member dispensable, until a majority has written it.
func TestRepairWaitsForTheChangeThatAllowsIt(t *testing.T) {
	r := withJoiners(t, "a b", "c")
	r.change("a", 0, r.addsLearner("c"))
	r.pass(heartbeatInterval)
	r.crash("b")
	consent := r.awaitDispensable("a", "b")
	r.stall("a")
	r.hold("a", "c")
	r.change("a", 0, r.promotes("c"))
	require.Equal(t, "a b c", r.membersOf("a"))
	r.pass(heartbeatInterval)
	for _, p := range r.remove(func(p *packet) bool { _, ok := p.request.(*proto.Heartbeat); return ok }) {
		r.deliver(p)
	}
	r.drain()
	require.False(t, consent.ended, "on every disk, a and b are the only voters")
	r.resume("a")
	r.release("a", "c")
	r.pass(heartbeatInterval)
	require.True(t, consent.ended && consent.err == nil, "%v", consent)
}

// The same write lets a waiting change begin and completes the majority of the voters before it.
func TestRepairYieldsToAWaitingChange(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("a", nodeState{log: "1", term: 1, commit: 1})
	r.appoint("a")
	r.change("a", 0, r.demotes("e"))
	consent := r.awaitDispensable("a", "d")
	r.do("a", core.HeartbeatsRequested{})
	for _, id := range []proto.NodeID{"b", "c", "e"} {
		r.answerRound("a", id, r.core("a").Round())
	}
	r.acknowledge("a", "c", 1)
	r.acknowledge("a", "b", 2)
	r.acknowledge("a", "e", 2)
	r.finishWrite("a")
	require.Equal(t, "a b c d, learners e", r.membersOf("a"))
	require.False(t, consent.ended, "without d, two of four voters have the log")
}
