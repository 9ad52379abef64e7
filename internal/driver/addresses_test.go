package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// listensAt returns settings under which one node states another address than the log has.
func listensAt(id proto.NodeID, address string) func(*core.Settings) {
	return func(s *core.Settings) {
		if s.ID == id {
			s.Address = address
		}
	}
}

// A leader's heartbeats arrive wherever it listens, and it leaves its address in the log to the next
// leader. So a follower tests that address itself, before a forwarded call needs it.
func TestFollowerCallsALeaderThatMovedUntilItAnswers(t *testing.T) {
	r := newTunedCluster(t, "a b c", listensAt("a", "moved:1"))
	r.timeOut("a")
	r.drainUntil(func() bool { return r.core("a").Role() == proto.Leader })
	isPing := func(p *packet) bool { _, isVote := p.request.(*proto.VoteRequest); return isVote && p.isFrom("b") }
	r.hold("b", "a")
	for range 2 {
		r.pass(2 * heartbeatInterval)
		pings := r.remove(isPing)
		require.Len(t, pings, 1)
		r.lose(pings[0])
	}
	require.Equal(t, proto.Candidates{First: "a.example:1", Stated: "moved:1"}, r.node("b").addresses["a"])
	r.heal()
	r.pass(2 * heartbeatInterval)
	r.hold("b", "a")
	r.pass(2 * heartbeatInterval)
	require.Empty(t, r.remove(isPing))
}

// The address of an unknown leader is dropped once the log names that leader, because it may be removed and return
// elsewhere.
func TestAddressOfALeaderThatBecameKnown(t *testing.T) {
	r := withJoiners(t, "a b c", "g")
	r.timeOut("c")
	r.do("c", voteAnswered("b", 3, true, &proto.VoteResponse{Term: 2, PreVote: true, Refusal: proto.RefusalHasLeader, Leader: "g",
		LeaderAddress: "before:1", Incarnation: r.node("b").incarnation}, nil))
	require.Equal(t, "before:1", r.node("c").addresses["g"].First)
	r.change("a", 0, r.addsLearner("g"))
	r.pass(2 * heartbeatInterval)
	require.Equal(t, "g.example:1", r.node("c").addresses["g"].First)
	for _, change := range []proto.MemberChange{removes("g"), r.demotes("b"), r.promotes("b")} { // until no configuration names g
		r.change("a", 0, change)
		r.pass(2 * heartbeatInterval)
	}
	require.NotContains(t, r.node("c").addresses, proto.NodeID("g"))
}

// W1: the address of a disk that does not count is not recorded.
//
// Scenario W1.
func TestAddressOfAReplacedDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.node("c").incarnation = 0xcc
	r.ask("c", "a", &proto.VoteRequest{Disk: 0xa0, Term: 3, PreVote: true, Address: "elsewhere:1"})
	require.Equal(t, proto.Candidates{First: "c.example:1"}, r.node("a").addresses["c"])
}

func TestLeaderWritesDownWhereMembersWereFound(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(2 * heartbeatInterval)
	r.tune = listensAt("c", "0.0.0.0:1")
	r.restart("c")
	r.pass(2 * heartbeatInterval)
	r.crash("b")
	r.pass(heartbeatInterval)
	r.tune = listensAt("b", "moved:1")
	r.restart("b")
	r.timeOut("b") // its request states the address
	r.pass(electionTimeout)
	answersAt := func(id proto.NodeID, address, stated string) {
		e := heartbeatAnswered(id, r.core("a").Term(), &proto.HeartbeatResponse{Term: r.core("a").Term(), Incarnation: r.node(id).incarnation, Address: stated}, nil)
		e.Address = address
		r.do("a", e)
		r.pass(2 * heartbeatInterval)
	}
	answersAt("b", "moved:1", "moved:1")
	answersAt("c", "c.example:1", "0.0.0.0:1")
	for id, address := range map[proto.NodeID]string{"b": "moved:1", "c": "c.example:1"} {
		m, _ := r.core("c").Configuration().Member(id)
		require.Equal(t, address, m.Address, "the log says where each was found")
	}

	// A caller sets the future address of b, while b still advertises the present one.
	there := r.promotes("b")
	there.Member.Address = "soon:1"
	o := r.change("a", 0, there)
	r.pass(electionTimeout)
	require.True(t, o.ended && o.err == nil)
	m, _ := r.core("c").Configuration().Member("b")
	require.Equal(t, "soon:1", m.Address)
	require.Equal(t, "soon:1", r.node("a").addresses["b"].First)
}
