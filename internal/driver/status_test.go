package driver

import (
	"errors"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Status explains what prevents progress.
func TestStatusSaysWhy(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("a", nodeState{log: "1", term: 1, commit: 1})
	r.drain()
	require.Contains(t, r.reason("a"), "no leader is known; this node campaigns in ")
	r.timeOut("a")
	incarnation := func(id proto.NodeID) uint64 { return r.node(id).incarnation }
	r.do("a", voteAnswered("b", 2, true, &proto.VoteResponse{Term: 1, PreVote: true, Refusal: proto.RefusalLongerLog,
		Incarnation: incarnation("b")}, nil))
	r.do("a", voteAnswered("c", 2, true, &proto.VoteResponse{Term: 1, PreVote: true, Refusal: proto.RefusalHasLeader, Leader: "e",
		Incarnation: incarnation("c")}, nil))
	r.do("a", voteAnswered("d", 2, true, nil, errUnreachableInRig))
	require.Equal(t, "pre-vote refused by b: its log is more up-to-date; pre-vote refused by c: it hears from a leader, e; "+
		"pre-vote not answered by d: no route; pre-vote not answered by e yet", r.reason("a"))
	for refusal, words := range map[proto.VoteRefusal]string{
		proto.RefusalNone: "no reason given", proto.RefusalStaleTerm: "it is in a later term", proto.RefusalVoted: "it voted for another candidate",
		proto.RefusalRestarted: "it restarted less than an election timeout ago", 99: "reason 99",
	} {
		r.do("a", voteAnswered("b", 2, true, &proto.VoteResponse{Term: 1, PreVote: true, Refusal: refusal, Incarnation: incarnation("b")}, nil))
		require.Contains(t, r.reason("a"), "pre-vote refused by b: "+words)
	}

	// A peer that refuses has answered, whether it refuses the connection or the request. The reason reads the same.
	refusal := &proto.RemoteError{Peer: "b", Code: proto.CodeWrongCluster, Message: "raft: request from another cluster: look at the names"}
	for _, err := range []error{refusal, notSent("b", "b:1", refusal)} {
		r.do("a", voteAnswered("b", 2, true, nil, err))
		require.Contains(t, r.reason("a"), "pre-vote refused by b: request from another cluster: look at the names;")
	}
	r.do("a", voteAnswered("b", 2, true, nil, notSent("b", "b:1", errors.New("no route"))))
	require.Contains(t, r.reason("a"), "pre-vote not answered by b: peer unreachable: b at b:1: no route;")

	r = withLeader(t, nodeState{log: "1 1", term: 2, commit: 2})
	r.drain()
	refusal.Peer = "a"
	for message, trouble := range map[core.Event]string{
		core.AppendLost{To: "a", Term: 3, Err: refusal}: "peer a answered: request from another cluster: look at the names",
		core.AppendLost{To: "a", Term: 3, Err: notSent("a", "a:1",
			refusal)}: "a at a:1 refuses the connection: request from another cluster: look at the names",
		heartbeatAnswered("a", 3, nil, notSent("a", "a:1",
			refusal)): "a at a:1 refuses the connection: request from another cluster: look at the names",
	} {
		r.do("b", message)
		require.Contains(t, r.reason("b"), "last answered 0s ago ("+trouble+")")
	}
	r.do("b", core.AppendLost{To: "a", Term: 3, Err: errUnreachableInRig})
	r.do("b", heartbeatAnswered("c", 3, nil, errUnreachableInRig))
	require.Contains(t, r.reason("b"), "entries 3 to 3 wait for 2 of 3 voters")
	require.Contains(t, r.reason("b"), "a has them up to 0 and last answered 0s ago (no route)")
	r.acknowledge("b", "a", 3)
	r.drain()
	require.Empty(t, r.reason("b"))
	require.Empty(t, r.node("b").driver.status(r.now).Peers[0].Trouble)
	r.node("b").slow = true
	r.propose("b", "x")
	r.drain()
	r.acknowledge("b", "a", 4)
	require.Equal(t, "the state machine has 1 committed entries still to apply", r.reason("b"))
}

// notSent returns an error like that of a transport which could not connect.
func notSent(peer proto.NodeID, address string, cause error) error {
	text := fmt.Sprintf("%v: %s at %s: %v", proto.ErrUnreachable, peer, address, cause)
	if refusal, ok := proto.AsRemoteError(cause); ok {
		text = fmt.Sprintf("raft: %s at %s refuses the connection: %s", peer, address, proto.RemoteText(refusal))
	}
	return proto.WithSentinel(errors.New(text), errors.Join(proto.ErrUnreachable, cause))
}
