package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	proto "github.com/raft/raft/internal/proto"
)

// T4: leadership is not handed over to a member that cannot lead, and a late TimeoutNow starts no election.
//
// Scenario T4.
func TestBadSuccessors(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.change("a", 0, r.addsLearner("d"))
	r.drain()
	r.change("a", 0, removes("c"))
	r.drain()
	for id, want := range map[proto.NodeID]error{"a": nil, "d": proto.ErrTransferFailed, "c": proto.ErrUnknownMember, "x": proto.ErrUnknownMember} {
		o := r.transfer("a", id)
		require.True(t, o.ended, "%s", id)
		require.ErrorIs(t, o.err, want, "%s", id)
		require.Nil(t, r.core("a").Handover())
		done := r.propose("a", "x")[0]
		r.drain()
		require.True(t, done.ended && done.err == nil, "proposals are not held up")
	}
	require.Equal(t, proto.Term(2), r.core("a").Term())

	// The handover fails and b is demoted. It must not campaign when the request arrives.
	r.hold("a", "b")
	failed := r.transfer("a", "b")
	require.ErrorIs(t, r.change("a", 0, r.demotes("b")).err, proto.ErrChangeInProgress)
	require.ErrorIs(t, r.transfer("a", "b").err, proto.ErrTransferFailed, "a transfer is under way")
	asked := r.remove(func(p *packet) bool { _, ok := p.request.(*proto.TimeoutNow); return ok })
	require.Len(t, asked, 1)
	r.release("a", "b")
	r.pass(electionTimeout)
	require.ErrorIs(t, failed.err, proto.ErrTransferFailed)
	demoted := r.change("a", 0, r.demotes("b"))
	r.pass(heartbeatInterval)
	require.NoError(t, demoted.err)
	again := *asked[0]
	r.deliver(asked[0])
	require.Equal(t, proto.Follower, r.core("b").Role())
	r.drain()
	require.Equal(t, proto.Leader, r.core("a").Role())

	// A term later, the request is from a former leader.
	r.change("a", 0, r.promotes("b"))
	r.pass(heartbeatInterval)
	r.restart("a")
	r.pass(10 * electionTimeout)
	leader := r.leader()
	term := r.core(leader).Term()
	require.Greater(t, term, proto.Term(2))
	r.deliver(&again)
	r.drain()
	require.Equal(t, leader, r.leader())
	require.Equal(t, term, r.core("b").Term())
	r.requireHealthy()
}

// T4: the transfer flag lifts a voter's quiet period, but not its vote (thesis §3.10, §4.2.3).
//
// Scenario T4.
func TestTransferLeavesVotesAsTheyAre(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1 1", term: 2})
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: 2})
	request := proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1}
	require.Equal(t, proto.RefusalHasLeader, r.askVote("c", "b", request).Refusal)
	request.Transfer = true
	require.True(t, r.askVote("c", "b", request).VoteGranted)
	require.Equal(t, proto.RefusalVoted, r.askVote("a", "b", request).Refusal)
	require.Equal(t, proto.NodeID("c"), r.core("b").VotedFor())
	request.Term, request.LastLogIndex = 4, 1
	require.Equal(t, proto.RefusalLongerLog, r.askVote("a", "b", request).Refusal)

	// A node that is asked to campaign does not forget its vote either.
	r.askHeartbeat("c", "b", proto.Heartbeat{Term: 4})
	late := r.ask("c", "b", &proto.TimeoutNow{Term: 3})
	require.False(t, answerOf[*proto.TimeoutNowResponse](r, late).Started, "it is about a term that is over")
	r.ask("c", "b", &proto.TimeoutNow{Term: 4})
	require.Equal(t, proto.Term(5), r.core("b").Term(), "it votes for itself in a new term")
}

// T4: of two transfers the second may begin in the instant in which the first fails.
//
// Scenario T4.
func TestTransferAfterOneThatFailed(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.hold("a", "b")
	first, second := r.transfer("a", "b"), new(decision)
	r.do("a", timeoutNowAnswered("b", 2, nil, proto.ErrUnreachable), leading.TransferRequested{To: "c", Done: second.end(t)})
	require.ErrorIs(t, first.err, proto.ErrTransferFailed)
	r.drain()
	require.Equal(t, proto.Leader, r.core("c").Role())
	require.True(t, second.ended)
	require.NoError(t, second.err)
}

// T4: voters would refuse a successor that lacks an entry which its leader has appended after asking it.
//
// Scenario T4.
func TestSuccessorHasTheLastEntry(t *testing.T) {
	takesOver := func(t *testing.T, r *rig, meanwhile func()) {
		transfer := r.transfer("a", "b")
		r.hold("a", "b")
		meanwhile()
		r.pass(r.core("a").HeartbeatInterval())
		r.release("a", "b")
		r.drain()
		require.Equal(t, proto.NodeID("b"), r.leader())
		require.True(t, transfer.ended)
		require.NoError(t, transfer.err)
	}
	t.Run("a founder answers late", func(t *testing.T) {
		r := newFounding(t, "a b c")
		r.isolate("c")
		r.elect("a")
		takesOver(t, r, func() { clear(r.blocked) })
		require.Equal(t, r.node("c").incarnation, r.core("b").Configuration().Incarnation("c"))
	})
	t.Run("a joint phase ends", func(t *testing.T) {
		r := newCluster(t, "a b c d e")
		r.elect("a")
		others := []proto.NodeID{"c", "d", "e"}
		for _, id := range others {
			r.hold(id, "a")
		}
		r.change("a", 0, r.demotes("d"), r.demotes("e"))
		r.drain()
		require.True(t, r.core("a").Configuration().IsJoint())
		takesOver(t, r, func() {
			for _, id := range others {
				r.release(id, "a")
			}
		})
		require.Equal(t, "a b c, learners d e", r.membersOf("b"))
	})
}

// A leader hands over only to a voter that has answered it. Right after an election all peers seem to be in
// contact.
func TestSuccessorMustHaveAnswered(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1", term: 2}) // by the vote of a
	r.transfer("b", "")
	require.Equal(t, proto.NodeID("a"), r.core("b").Handover().To())

	r = withLeader(t, nodeState{log: "1 1", term: 2})
	r.do("b", heartbeatAnswered("a", 3, &proto.HeartbeatResponse{Term: 3, Incarnation: 0xbad}, nil))
	require.ErrorIs(t, r.transfer("b", "").err, proto.ErrTransferFailed)
	r.acknowledge("b", "c", 1)
	r.transfer("b", "")
	require.Equal(t, proto.NodeID("c"), r.core("b").Handover().To())
}

// The leader goes by its own finding, also if the member does not report it.
func TestLeaderPrefersASuccessorThatHasNotDiverged(t *testing.T) {
	for diverged, other := range map[proto.NodeID]proto.NodeID{"b": "c", "c": "b"} {
		r := withJoiners(t, "a b c", "d")
		r.pass(heartbeatInterval)
		d := r.driver("a")
		d.turn.Differing = []proto.NodeID{diverged}
		d.leading.Request(&d.turn, leading.TransferRequested{})
		require.Equal(t, core.HandoverRequested{To: other}, d.leading.Resume(&d.turn))
	}
}
