package driver

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Rules of figure 3.1 of Ongaro's thesis, and of the sections that complete it, that no script shows. A stub
// is a member that the test answers for.

// following returns a rig in which b is a follower with two stubs, a and c.
func following(t *testing.T, s nodeState) *rig {
	r := newRig(t, "a b c")
	r.startAt("b", s)
	return r
}

// withLeader returns a rig in which b leads two stubs, a and c, in the term
// after the one given, and has sent them nothing yet.
func withLeader(t *testing.T, s nodeState) *rig {
	r := following(t, s)
	r.appoint("b")
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// Figure 3.1, AppendEntries, receiver rule 1: a leader of an earlier term is
// refused (§3.3), and learns the term.
func TestPaperAppendOfAnEarlierTermIsRefused(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 5})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 4, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 4), LeaderCommit: 3})
	require.False(t, response.Success)
	require.Equal(t, proto.Term(5), response.Term)
	require.Equal(t, "1 1", r.terms("b"))
	require.Zero(t, r.core("b").Commit())
	require.Empty(t, r.core("b").Leader())
}

// Figure 3.1, all servers: what is committed is applied, in the order of the
// log, each entry once.
func TestPaperCommittedEntriesAreAppliedInOrder(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: r.tail("1 1 2 2 2", 3), LeaderCommit: 4})
	r.drain()
	require.Equal(t, []string{"2@1", "3@2", "4@2"}, r.node("b").machine.commands)
	require.Equal(t, proto.Index(4), r.node("b").driver.View().Applied)
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 5, PrevLogTerm: 2, LeaderCommit: 5})
	r.drain()
	require.Equal(t, []string{"2@1", "3@2", "4@2", "5@2"}, r.node("b").machine.commands)
}

// inRole returns a rig in which b has a given role.
func inRole(t *testing.T, role proto.Role) *rig {
	r := following(t, nodeState{log: "1 1", term: 2})
	switch role {
	case proto.PreCandidate:
		r.timeOut("b")
	case proto.Candidate:
		r.timeOut("b")
		r.grant("b")
	case proto.Leader:
		r.appoint("b")
	}
	require.Equal(t, role, r.core("b").Role())
	return r
}

// Figure 3.1, candidates: an own vote that is not durable does not count.
func TestPaperOwnVoteCountsOnceItIsDurable(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.timeOut("b")
	r.grant("b")
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").Role())
	require.Contains(t, r.reason("b"), "its own vote is not on disk yet")
	r.finishWrite("b")
	require.Equal(t, proto.Leader, r.core("b").Role())
}

// §3.5, Leader Append-Only: a leader removes nothing from its log, even if another node claims to lead its term.
func TestPaperLeaderOnlyAppends(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1 2", term: 2})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 3)})
	require.False(t, response.Success)
	require.Equal(t, "1 1 2 3", r.terms("b"))
	require.Equal(t, proto.Leader, r.core("b").Role())
}

// §9.6: a pre-vote changes neither the term nor the vote, on either side.
func TestPaperPreVoteChangesNothing(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2, vote: "c"})
	r.timeOut("b")
	for _, other := range []proto.NodeID{"a", "c"} {
		requests := takeSent[*proto.VoteRequest](r, "b", other)
		require.Len(t, requests, 1)
		require.True(t, requests[0].PreVote)
		require.Equal(t, proto.Term(3), requests[0].Term, "the term that it would campaign in")
	}
	require.Equal(t, proto.Term(2), r.core("b").Term())
	require.Equal(t, proto.NodeID("c"), r.core("b").VotedFor())

	r = following(t, nodeState{log: "1 1", term: 2, vote: "c"})
	response := r.askVote("a", "b", proto.VoteRequest{Term: 9, LastLogIndex: 2, LastLogTerm: 1, PreVote: true})
	require.True(t, response.VoteGranted)
	require.Equal(t, proto.Term(2), response.Term)
	require.Equal(t, proto.Term(2), r.core("b").Term())
	require.Equal(t, proto.NodeID("c"), r.core("b").VotedFor())
	require.Nil(t, r.node("b").saving, "nothing to write down")
}

// §9.6: a pre-vote that was granted in one pre-election is no vote.
func TestPaperPreVoteIsNoVote(t *testing.T) {
	r := inRole(t, proto.Candidate)
	r.finishWrite("b")
	r.do("b", voteAnswered("a", 3, true, &proto.VoteResponse{Term: 2, VoteGranted: true, PreVote: true, Incarnation: r.node("a").incarnation}, nil))
	r.do("b", voteAnswered("c", 3, false, &proto.VoteResponse{Term: 2, VoteGranted: true, PreVote: true, Incarnation: r.node("c").incarnation}, nil))
	r.do("b", voteAnswered("c", 3, false, &proto.VoteResponse{Term: 3, VoteGranted: true, PreVote: true, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, proto.Candidate, r.core("b").Role())
}

// §4.2.3: a node that has heard from a leader within the shortest election timeout neither grants a vote nor
// adopts a candidate's term.
func TestPaperFollowerOfALiveLeaderIgnoresCandidates(t *testing.T) {
	for _, pre := range []bool{false, true} {
		t.Run(fmt.Sprintf("pre-vote %v", pre), func(t *testing.T) {
			r := following(t, nodeState{log: "1 1", term: 2})
			r.askHeartbeat("a", "b", proto.Heartbeat{Term: 2})
			request := proto.VoteRequest{Term: 9, LastLogIndex: 9, LastLogTerm: 2, PreVote: pre}
			r.now += electionTimeout - 1
			response := r.askVote("c", "b", request)
			require.False(t, response.VoteGranted)
			require.Equal(t, proto.RefusalHasLeader, response.Refusal)
			require.Equal(t, proto.NodeID("a"), response.Leader)
			require.Equal(t, proto.Term(2), r.core("b").Term())
			r.now++
			require.True(t, r.askVote("c", "b", request).VoteGranted, "the leader has been silent for long enough")
		})
	}
}

// §3.4: each wait is drawn anew, and nodes draw differently.
func TestPaperElectionWaitIsDrawnAnewEachTime(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	seen := map[time.Duration]bool{}
	for range 50 {
		r.now += heartbeatInterval
		r.askHeartbeat("a", "b", proto.Heartbeat{Term: 2})
		seen[r.core("b").ElectionDeadline()-r.now] = true
	}
	for range 50 {
		r.now = r.core("b").ElectionDeadline()
		r.do("b")
		seen[r.core("b").ElectionDeadline()-r.now] = true
	}
	require.Len(t, seen, 100)

	cluster := newCluster(t, "a b c d e")
	first := map[time.Duration]bool{}
	for _, id := range cluster.ids {
		first[cluster.core(id).ElectionDeadline()] = true
	}
	require.Len(t, first, 5)
}
