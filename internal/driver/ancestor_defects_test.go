package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The defects of the program that this library descends from. Each comment describes the defect.

// 4: heartbeats carry what was known at the election, and uncommitted entries
// as committed.
func TestSeedDefect04HeartbeatsCarryWhatIsCommittedNow(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2, commit: 1})
	r.appoint("b")
	r.finishWrite("b")
	require.Zero(t, takeSent[*proto.Heartbeat](r, "b", "a")[0].Commit)
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").Commit())
	r.now += heartbeatInterval
	r.do("b")
	require.Equal(t, proto.Index(3), takeSent[*proto.Heartbeat](r, "b", "a")[0].Commit)
	for _, m := range takeSent[*proto.Heartbeat](r, "b", "c") {
		require.Zero(t, m.Commit, "c has acknowledged nothing")
	}
}

// 11: an unknown peer makes a task panic. Here its responses, requests and losses change nothing. The tests of the
// transports and the codec cover sockets that cannot be bound, and false lengths.
func TestSeedDefect11UnknownPeersAreHarmless(t *testing.T) {
	for _, role := range []proto.Role{proto.Follower, proto.PreCandidate, proto.Candidate, proto.Leader} {
		r := inRole(t, role)
		term := r.core("b").Term()
		r.do("b",
			appendAnswered("x", term, &proto.AppendResponse{Term: term, Success: true, Match: 3, Incarnation: 7}),
			heartbeatAnswered("x", term, &proto.HeartbeatResponse{Term: term}, nil),
			heartbeatAnswered("x", term, nil, errUnreachableInRig),
			voteAnswered("x", term, false, nil, errUnreachableInRig),
			voteAnswered("x", term, false, &proto.VoteResponse{Term: 99, VoteGranted: true, Address: "x.example:1"}, nil),
			core.AppendLost{To: "x", Term: term, Err: errUnreachableInRig})
		require.Equal(t, role, r.core("b").Role())
		require.Equal(t, term, r.core("b").Term())
		require.NotContains(t, r.core("b").Configuration().Origins, proto.NodeID("x"))
		require.NotContains(t, r.node("b").addresses, proto.NodeID("x"))
		answer := r.ask("x", "b", &proto.VoteRequest{Term: 1})
		require.Equal(t, proto.RefusalStaleTerm, answerOf[*proto.VoteResponse](r, answer).Refusal)
	}
}
