package driver

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// W3: a node that waits to be added belongs to the first cluster whose leader addresses it, also after a restart.
//
// Scenario W3.
func TestJoinerBelongsToOneCluster(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	other := [16]byte{0xff}
	refused := func(want error, header proto.Header, request proto.PeerRequest) {
		t.Helper()
		var refusal error
		answered := false
		respond := func(_ proto.PeerResponse, err error) { refusal, answered = err, true }
		switch m := request.(type) {
		case *proto.Heartbeat:
			m.Header = header
			r.do("d", &core.RequestReceived{Request: m, Respond: respond})
		case *proto.VoteRequest:
			m.Header = header
			r.do("d", &core.RequestReceived{Request: m, Respond: respond})
		default:
			require.Fail(t, "no such request")
		}
		r.drain()
		require.True(t, answered)
		require.ErrorIs(t, refusal, want)
	}
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "x", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "d", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "/", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 0})

	r.stall("d")
	first := r.ask("a", "d", &proto.VoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1, PreVote: true})
	require.False(t, first.done, "its fingerprint must be durable first")
	r.resume("d")
	require.True(t, first.done)
	require.Equal(t, r.fingerprint, r.hardState("d").Fingerprint)
	r.askHeartbeat("a", "d", proto.Heartbeat{Term: 2})
	for range 2 {
		refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 9})
		refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.VoteRequest{Term: 9})
		require.Equal(t, proto.Term(2), r.core("d").Term())
		r.restart("d")
	}
}

// L12: a request whose header does not match this node is refused.
//
// Scenario L12.
func TestWrongHeadersAreRefused(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("c", nodeState{log: "1 1", term: 2})
	heartbeat := &proto.Heartbeat{Term: 9, Commit: 99}
	r.fillHeader("a", "b", heartbeat)
	var refusal error
	r.do("c", &core.RequestReceived{Request: heartbeat, Respond: func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongNode)
	require.Equal(t, proto.Term(2), r.core("c").Term())
	require.Zero(t, r.core("c").Commit())
	require.Contains(t, r.reason("c"), "refuses messages from a: request for another node: ")

	r.fillHeader("a", "c", heartbeat)
	heartbeat.Fingerprint[0]++
	r.do("c", &core.RequestReceived{Request: heartbeat, Respond: func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongCluster)
	heartbeat.Fingerprint[0]--
	heartbeat.Group = 1
	r.do("c", &core.RequestReceived{Request: heartbeat, Respond: func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongCluster)

	for _, from := range []proto.NodeID{"c", "", "."} {
		r.fillHeader(from, "c", heartbeat)
		r.do("c", &core.RequestReceived{Request: heartbeat, Respond: func(_ proto.PeerResponse, err error) { refusal = err }})
		require.ErrorIs(t, refusal, proto.ErrWrongNode, "from %q", from)
	}
	require.Equal(t, uint64(6), r.node("c").driver.status(r.now).Refused)
	require.Equal(t, proto.Term(2), r.core("c").Term())
}

// W4: a term near the largest number would wrap around. Requests and responses with such a term change nothing.
//
// Scenario W4.
func TestTermsBeyondTheLimitAreRefused(t *testing.T) {
	t.Parallel()
	for _, term := range []proto.Term{proto.MaxTerm + 1, math.MaxUint64 - 1, math.MaxUint64} {
		r := newCluster(t, "a b c")
		r.elect("a")
		r.drain()
		was := r.core("a").Term()
		last := r.core("c").Log().Last()
		requests := []proto.PeerRequest{
			&proto.VoteRequest{Term: term, LastLogIndex: 99, LastLogTerm: was, Transfer: true},
			&proto.VoteRequest{Term: term, LastLogIndex: 99, LastLogTerm: was, PreVote: true},
			&proto.Heartbeat{Term: term},
			&proto.AppendEntries{Term: term, PrevLogIndex: last, PrevLogTerm: was},
			&proto.InstallSnapshot{Term: term, LastIndex: 9, LastTerm: was, Size: 1, Data: []byte{1}},
		}
		for _, request := range requests {
			for _, to := range []proto.NodeID{"a", "c"} {
				require.ErrorIs(t, r.ask("b", to, request).err, proto.ErrInvalidMessage, "%T", request)
			}
		}
		require.False(t, answerOf[*proto.TimeoutNowResponse](r, r.ask("a", "c", &proto.TimeoutNow{Term: term})).Started)
		b := r.nodes["b"].incarnation
		for _, event := range []core.Event{
			endOfCall("b", &proto.VoteRequest{To: "b", Term: was}, &proto.VoteResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.Heartbeat{Term: was}, &proto.HeartbeatResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.AppendEntries{Term: was}, &proto.AppendResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.InstallSnapshot{Term: was}, &proto.SnapshotResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.TimeoutNow{Term: was}, &proto.TimeoutNowResponse{Term: term, Incarnation: b}, nil),
		} {
			r.nodes["a"].advance([]core.Event{event}, nil)
			require.Equal(t, proto.Leader, r.core("a").Role(), "%T", event)
			require.True(t, r.core("a").Peer("b").HasOtherIncarnation(), "%T: what is under way to it ends", event)
		}
		r.pass(3 * electionTimeout)
		for _, id := range r.ids {
			require.Equal(t, was, r.core(id).Term())
		}
		require.False(t, r.core("a").Peer("b").HasOtherIncarnation(), "it counts again")
		r.requireHealthy()
	}
}

// The responses, requests and losses of an unknown peer change nothing.
func TestUnknownPeersAreHarmless(t *testing.T) {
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
		require.Zero(t, r.core("b").ReceiveResponse(r.now, heartbeatAnswered("x", term, &proto.HeartbeatResponse{Term: term}, nil)))
		answer := r.ask("x", "b", &proto.VoteRequest{Term: 1})
		require.Equal(t, proto.RefusalStaleTerm, answerOf[*proto.VoteResponse](r, answer).Refusal)
	}
}
