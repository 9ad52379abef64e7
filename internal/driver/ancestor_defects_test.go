package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// The defects of the program that this library descends from. Each comment describes the defect.

// 1: a candidate of an earlier term gets the vote, whatever its log.
func TestSeedDefect01VoteForAnEarlierTermOrAShorterLog(t *testing.T) {
	r := following(t, nodeState{log: "1 1 3", term: 5, vote: "c"})
	require.False(t, r.askVote("a", "b", proto.VoteRequest{Term: 4, LastLogIndex: 9, LastLogTerm: 4}).VoteGranted)
	require.Equal(t, proto.NodeID("c"), r.core("b").VotedFor())
	require.False(t, r.askVote("a", "b", proto.VoteRequest{Term: 6, LastLogIndex: 9, LastLogTerm: 2}).VoteGranted, "a longer log of an earlier term")
	require.Empty(t, r.core("b").VotedFor(), "a new term: the old vote is over")
	require.True(t, r.askVote("a", "b", proto.VoteRequest{Term: 6, LastLogIndex: 1, LastLogTerm: 4}).VoteGranted, "a shorter log of a later term")
}

// 2: a failed or won election forgets the vote, and votes are counted across
// elections.
func TestSeedDefect02VotesOutliveTheirElection(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("b", nodeState{log: "1", term: 1})
	r.timeOut("b")
	r.grant("b")
	r.finishWrite("b")
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").Role(), "two of five")
	r.askHeartbeat("c", "b", proto.Heartbeat{Term: 2})
	require.Equal(t, proto.NodeID("b"), r.core("b").VotedFor(), "a lost election does not give the vote back")
	r.now += 2 * electionTimeout
	require.Equal(t, proto.RefusalVoted, r.askVote("d", "b", proto.VoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1}).Refusal)
	r.timeOut("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
	r.grantFrom("b", "d")
	r.finishWrite("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Candidate, r.core("b").Role(), "a's vote was for another term")
	r.grantFrom("b", "d")
	require.Equal(t, proto.Leader, r.core("b").Role())
	require.Equal(t, proto.NodeID("b"), r.core("b").VotedFor(), "nor does a won election")
}

// 3: a heartbeat of any term succeeds, and sets the term back.
func TestSeedDefect03HeartbeatOfLowerTerm(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 5})
	response := r.askHeartbeat("a", "b", proto.Heartbeat{Term: 4, Commit: 2})
	require.Equal(t, proto.Term(5), response.Term, "which ends a's leadership")
	require.Equal(t, proto.Term(5), r.core("b").Term())
	require.Empty(t, r.core("b").Leader())
	require.Zero(t, r.core("b").Commit())
}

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

// 5: a deposed leader goes on sending.
func TestSeedDefect05DeposedLeaderFallsSilent(t *testing.T) {
	for name, request := range map[string]proto.PeerRequest{
		"heartbeat": &proto.Heartbeat{Term: 9},
		"append":    &proto.AppendEntries{Term: 9, PrevLogIndex: 2, PrevLogTerm: 1},
		"vote":      &proto.VoteRequest{Term: 9, LastLogIndex: 9, LastLogTerm: 8, Transfer: true},
	} {
		t.Run(name, func(t *testing.T) {
			r := leading(t, nodeState{log: "1 1", term: 2})
			r.ask("a", "b", request)
			require.Equal(t, proto.Follower, r.core("b").Role())
			r.take("b", "a")
			r.take("b", "c")
			r.pass(electionTimeout - 1)
			require.Empty(t, r.take("b", "a"))
			require.Empty(t, r.take("b", "c"))
		})
	}
}

// 6: replication needs all followers.
func TestSeedDefect06OneOfTwoFollowersIsEnough(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.crash("b")
	o := r.propose("a", "x")[0]
	r.drain()
	require.NoError(t, o.err)
	require.True(t, o.ended)
}

// 7: the second command does not fit behind the first.
func TestSeedDefect07ManyCommandsOneAfterAnother(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	for _, command := range []string{"set", "get", "get again"} {
		o := r.propose("a", command)[0]
		r.drain()
		require.NoError(t, o.err)
		require.Equal(t, "did "+command, string(o.result.Response))
	}
	r.pass(heartbeatInterval)
	r.requireEqual()
}

// 8: several entries in one message end in one slot, the rest stays, and the
// commit index moves one by one.
func TestSeedDefect08ManyEntriesInOneMessage(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2 2 2 2 2 2", term: 3})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 1, Entries: r.tail("1 1 3 3 3", 3), LeaderCommit: 5})
	require.Equal(t, proto.Index(5), response.Match)
	require.Equal(t, "1 1 3 3 3", r.terms("b"))
	require.Equal(t, proto.Index(5), r.core("b").Commit())
}

// 9: a single node never wins, and a lost election ends the node.
func TestSeedDefect09SingleNodeLeads(t *testing.T) {
	r := newCluster(t, "a")
	r.drain()
	require.Equal(t, proto.Leader, r.core("a").Role())
	o := r.propose("a", "x")[0]
	r.drain()
	require.NoError(t, o.err)

	lonely := newCluster(t, "a b c")
	lonely.isolate("a")
	lonely.crash("b")
	lonely.pass(20 * electionTimeout)
	require.True(t, lonely.up("a"), "it goes on trying")
	require.NotEmpty(t, lonely.reason("a"))
}

// 10: two candidates wait for each other. A driver never waits for an answer. The tests of the node check that for
// the event loop.
func TestSeedDefect10TwoCandidatesAnswerEachOther(t *testing.T) {
	for seed := range uint64(20) {
		r := newRig(t, "a b c")
		r.seed = seed
		r.startAll()
		r.timeOut("a")
		r.timeOut("b")
		r.passUntil(10*electionTimeout, "one of them leads", func() bool { return r.leader() != "" })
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
