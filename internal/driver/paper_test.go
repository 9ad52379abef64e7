package driver

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// One test per rule of figure 3.1 of Ongaro's thesis, in its order, and of the sections that complete it. A stub
// is a member that the test answers for.

// following returns a rig in which b is a follower with two stubs, a and c.
func following(t *testing.T, s nodeState) *rig {
	r := newRig(t, "a b c")
	r.startAt("b", s)
	return r
}

// leading returns a rig in which b leads two stubs, a and c, in the term
// after the one given, and has sent them nothing yet.
func leading(t *testing.T, s nodeState) *rig {
	r := following(t, s)
	r.appoint("b")
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// Figure 3.1, persistent state: currentTerm is on disk before an answer.
func TestPaperCurrentTermIsDurableBeforeAnAnswer(t *testing.T) {
	for name, request := range map[string]proto.PeerRequest{
		"vote":      &proto.VoteRequest{Term: 7},
		"heartbeat": &proto.Heartbeat{Term: 7},
		"append":    &proto.AppendEntries{Term: 7, PrevLogIndex: 9, PrevLogTerm: 3},
	} {
		t.Run(name, func(t *testing.T) {
			r := following(t, nodeState{log: "1 1", term: 5})
			r.stall("b")
			answer := r.ask("a", "b", request)
			require.Equal(t, proto.Term(7), r.core("b").Term())
			require.False(t, answer.done, "answered while term 7 is not on disk")
			require.Equal(t, proto.Term(5), r.hardState("b").Term)
			r.resume("b")
			require.True(t, answer.done)
			require.Equal(t, proto.Term(7), r.hardState("b").Term)
		})
	}
}

// Figure 3.1, persistent state: votedFor is on disk before the vote leaves.
func TestPaperVoteIsDurableBeforeItLeaves(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 5})
	r.stall("b")
	answer := r.ask("a", "b", &proto.VoteRequest{Term: 5, LastLogIndex: 2, LastLogTerm: 1})
	require.Equal(t, proto.NodeID("a"), r.core("b").VotedFor())
	require.False(t, answer.done)
	r.resume("b")
	require.True(t, answerOf[*proto.VoteResponse](r, answer).VoteGranted)
	require.Equal(t, proto.NodeID("a"), r.hardState("b").VotedFor)
}

// Figure 3.1, persistent state: entries are on disk before they are
// acknowledged.
func TestPaperEntriesAreDurableBeforeTheyAreAcknowledged(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.stall("b")
	answer := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	require.Equal(t, "1 1 2", r.terms("b"))
	require.False(t, answer.done)
	r.resume("b")
	require.Equal(t, proto.Index(3), answerOf[*proto.AppendResponse](r, answer).Match)
	require.Equal(t, "1 1 2", r.saved("b"))
}

// Figure 3.1, persistent state: term, vote and log survive a restart.
func TestPaperStateSurvivesARestart(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	r.now += 2 * electionTimeout
	require.True(t, r.askVote("c", "b", proto.VoteRequest{Term: 6, LastLogIndex: 3, LastLogTerm: 2}).VoteGranted)
	r.restart("b")
	require.Equal(t, proto.Term(6), r.core("b").Term())
	require.Equal(t, proto.NodeID("c"), r.core("b").VotedFor())
	require.Equal(t, "1 1 2", r.terms("b"))
}

// Figure 3.1, volatile state on leaders, set anew after each election:
// nextIndex starts behind the last entry, matchIndex at 0.
func TestPaperProgressStartsAnewWithEachElection(t *testing.T) {
	r := leading(t, nodeState{log: "1 1 2", term: 2})
	for _, p := range r.core("b").Peers() {
		require.Equal(t, proto.Index(4), p.Next())
		require.Zero(t, p.Match())
	}
	r.acknowledge("b", "a", 4)
	require.Equal(t, proto.Index(4), r.core("b").Peer("a").Match())
	r.drain()
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: 4})
	require.Empty(t, r.core("b").Peers(), "only a leader keeps progress")
	r.now += 2 * electionTimeout
	r.appoint("b")
	require.Zero(t, r.core("b").Peer("a").Match())
	require.Equal(t, proto.Index(5), r.core("b").Peer("a").Next())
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

// Figure 3.1, AppendEntries, receiver rule 2: what does not follow an entry of
// the own log is refused (§3.5).
func TestPaperAppendThatDoesNotFollowIsRefused(t *testing.T) {
	for name, prev := range map[string]entryPosition{
		"beyond the end":  {4, 2},
		"of a later term": {3, 2},
		"of an earlier":   {3, 1},
	} {
		t.Run(name, func(t *testing.T) {
			log := "1 1 1"
			if prev.term == 1 {
				log = "1 1 2"
			}
			r := following(t, nodeState{log: log, term: 3})
			response := r.askAppend("a", "b",
				proto.AppendEntries{Term: 3, PrevLogIndex: prev.index, PrevLogTerm: prev.term, Entries: entry(prev.index+1, 3), LeaderCommit: 9})
			require.False(t, response.Success)
			require.Equal(t, prev.index, response.PrevLogIndex)
			require.Equal(t, log, r.terms("b"))
			require.Zero(t, r.core("b").Commit())
			require.Equal(t, proto.NodeID("a"), r.core("b").Leader(), "but it is the leader")
		})
	}
}

// Figure 3.1, AppendEntries, receiver rule 3: at a conflict, the entry and all
// that follow it are removed (§3.5).
func TestPaperConflictRemovesAllThatFollows(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2 2 2", term: 3})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 3)})
	require.True(t, response.Success)
	require.Equal(t, proto.Index(3), response.Match)
	require.Equal(t, "1 1 3", r.terms("b"))
	require.Equal(t, "1 1 3", r.saved("b"))
}

// Figure 3.1, AppendEntries, receiver rules 3 and 4: nothing is removed where
// nothing conflicts; what is there already is not appended again.
func TestPaperOnlyNewEntriesAreAppended(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2 2 2", term: 3})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: r.tail("1 1 2", 2)})
	require.Equal(t, proto.Index(3), response.Match)
	require.Equal(t, "1 1 2 2 2", r.terms("b"))
	response = r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 3, PrevLogTerm: 2, Entries: r.tail("1 1 2 2 2 3 3", 4)})
	require.Equal(t, proto.Index(7), response.Match)
	require.Equal(t, "1 1 2 2 2 3 3", r.terms("b"))
}

// Figure 3.1, AppendEntries, receiver rule 5: the leader's commit index holds
// as far as the last new entry (§3.5).
func TestPaperCommitIndexIsTheLeadersUpToTheLastNewEntry(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: r.tail("1 1 2 2", 3), LeaderCommit: 3})
	require.Equal(t, proto.Index(3), r.core("b").Commit())
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 4, PrevLogTerm: 2, Entries: r.tail("1 1 2 2 2", 5), LeaderCommit: 99})
	require.Equal(t, proto.Index(5), r.core("b").Commit())
}

// Figure 3.1, RequestVote, receiver rule 1: a candidate of an earlier term is
// refused (§3.3).
func TestPaperVoteOfAnEarlierTermIsRefused(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 5})
	response := r.askVote("a", "b", proto.VoteRequest{Term: 4, LastLogIndex: 9, LastLogTerm: 4})
	require.False(t, response.VoteGranted)
	require.Equal(t, proto.RefusalStaleTerm, response.Refusal)
	require.Equal(t, proto.Term(5), response.Term)
	require.Empty(t, r.core("b").VotedFor())
}

// Figure 3.1, RequestVote, receiver rule 2: one vote per term, the first come
// (§3.4); the same candidate may ask again.
func TestPaperOneVotePerTerm(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 5})
	request := proto.VoteRequest{Term: 5, LastLogIndex: 2, LastLogTerm: 1}
	require.True(t, r.askVote("a", "b", request).VoteGranted)
	response := r.askVote("c", "b", request)
	require.False(t, response.VoteGranted)
	require.Equal(t, proto.RefusalVoted, response.Refusal)
	require.True(t, r.askVote("a", "b", request).VoteGranted)
	request.Term = 6
	require.True(t, r.askVote("c", "b", request).VoteGranted, "a new term, a new vote")
}

// Figure 3.1, RequestVote, receiver rule 2: the candidate's log must be at
// least as up-to-date (§3.6.1): the later last term, then the longer log.
func TestPaperVoteNeedsAnUpToDateLog(t *testing.T) {
	for _, c := range []struct {
		own   string
		index proto.Index
		term  proto.Term
		grant bool
	}{
		{"1 1 2", 3, 2, true},
		{"1 1 2", 4, 2, true},
		{"1 1 2", 2, 2, false},
		{"1 1 2", 2, 3, true},
		{"1 1 2", 9, 1, false},
		{"1 1 2", 0, 0, false},
	} {
		for _, pre := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s against %d@%d, pre-vote %v", c.own, c.index, c.term, pre), func(t *testing.T) {
				r := following(t, nodeState{log: c.own, term: 4})
				response := r.askVote("a", "b", proto.VoteRequest{Term: 5, LastLogIndex: c.index, LastLogTerm: c.term, PreVote: pre})
				require.Equal(t, c.grant, response.VoteGranted)
				require.Equal(t, pre, response.PreVote)
				if !c.grant {
					require.Equal(t, proto.RefusalLongerLog, response.Refusal)
				}
			})
		}
	}
}

// Figure 3.1, all servers: what is committed is applied, in the order of the
// log, each entry once.
func TestPaperCommittedEntriesAreAppliedInOrder(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: r.tail("1 1 2 2 2", 3), LeaderCommit: 4})
	r.drain()
	require.Equal(t, []string{"2@1", "3@2", "4@2"}, r.node("b").machine.commands)
	require.Equal(t, proto.Index(4), r.node("b").driver.applied)
	r.askAppend("a", "b", proto.AppendEntries{Term: 2, PrevLogIndex: 5, PrevLogTerm: 2, LeaderCommit: 5})
	r.drain()
	require.Equal(t, []string{"2@1", "3@2", "4@2", "5@2"}, r.node("b").machine.commands)
}

// Figure 3.1, all servers: a request of a later term takes a server into that
// term, as a follower (§3.3). For the exception, see the tests of §4.2.3.
func TestPaperRequestOfALaterTermMakesAFollower(t *testing.T) {
	for _, role := range []proto.Role{proto.Follower, proto.PreCandidate, proto.Candidate} {
		for name, request := range map[string]proto.PeerRequest{
			"vote":      &proto.VoteRequest{Term: 9},
			"heartbeat": &proto.Heartbeat{Term: 9},
			"append":    &proto.AppendEntries{Term: 9},
		} {
			t.Run(fmt.Sprintf("%s gets %s", role, name), func(t *testing.T) {
				r := inRole(t, role)
				r.ask("c", "b", request)
				require.Equal(t, proto.Follower, r.core("b").Role())
				require.Equal(t, proto.Term(9), r.core("b").Term())
				require.Empty(t, r.core("b").VotedFor())
			})
		}
	}
}

// Figure 3.1, all servers: an answer from a later term does the same, with any
// role and any kind of answer (§3.3).
func TestPaperAnswerFromALaterTermMakesAFollower(t *testing.T) {
	for _, role := range []proto.Role{proto.Follower, proto.PreCandidate, proto.Candidate, proto.Leader} {
		for name, answer := range map[string]func(r *rig) core.Event{
			"vote": func(r *rig) core.Event {
				return voteAnswered("c", r.core("b").Term(), false, &proto.VoteResponse{Term: 9, Incarnation: r.node("c").incarnation}, nil)
			},
			"pre-vote": func(r *rig) core.Event {
				return voteAnswered("c", r.core("b").Term()+1, true,
					&proto.VoteResponse{Term: 9, PreVote: true, Incarnation: r.node("c").incarnation}, nil)
			},
			"heartbeat": func(r *rig) core.Event {
				return heartbeatAnswered("c", r.core("b").Term(), &proto.HeartbeatResponse{Term: 9, Incarnation: r.node("c").incarnation}, nil)
			},
			"append": func(r *rig) core.Event {
				return appendAnswered("c", r.core("b").Term(), &proto.AppendResponse{Term: 9, Incarnation: r.node("c").incarnation})
			},
		} {
			t.Run(fmt.Sprintf("%s gets %s", role, name), func(t *testing.T) {
				r := inRole(t, role)
				r.do("b", answer(r))
				require.Equal(t, proto.Term(9), r.core("b").Term())
				require.True(t, r.logged("b", "become follower"))
				if role == proto.PreCandidate && name == "pre-vote" {
					// Its turn is not over: in the new term it asks again at once.
					require.Equal(t, proto.PreCandidate, r.core("b").Role())
					return
				}
				require.Equal(t, proto.Follower, r.core("b").Role())
			})
		}
	}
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

// Figure 3.1, followers: an election wait without a sign of a leader ends in a
// candidacy; here, in asking whether it could be won (§9.6).
func TestPaperFollowerCampaignsWhenItsWaitIsOver(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	deadline := r.core("b").ElectionDeadline()
	r.now = deadline - 1
	r.do("b")
	require.Equal(t, proto.Follower, r.core("b").Role())
	r.now = deadline
	r.do("b")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
}

// Figure 3.1, followers: the wait starts anew with each message of the present
// leader, and with a vote that is granted (§3.4). Nothing else restarts it.
func TestPaperWhatRestartsTheElectionWait(t *testing.T) {
	for _, c := range []struct {
		name     string
		request  proto.PeerRequest
		restarts bool
	}{
		{"heartbeat", &proto.Heartbeat{Term: 2}, true},
		{"entries", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1}, true},
		{"entries that do not follow", &proto.AppendEntries{Term: 2, PrevLogIndex: 7, PrevLogTerm: 1}, true},
		{"vote granted", &proto.VoteRequest{Term: 2, LastLogIndex: 2, LastLogTerm: 1}, true},
		{"heartbeat of an earlier term", &proto.Heartbeat{Term: 1}, false},
		{"entries of an earlier term", &proto.AppendEntries{Term: 1}, false},
		{"vote refused in a new term", &proto.VoteRequest{Term: 3, LastLogIndex: 1, LastLogTerm: 1}, false},
		{"vote refused for its term", &proto.VoteRequest{Term: 1, LastLogIndex: 2, LastLogTerm: 1}, false},
		{"pre-vote granted", &proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1, PreVote: true}, false},
		{"pre-vote refused", &proto.VoteRequest{Term: 3, LastLogIndex: 1, LastLogTerm: 1, PreVote: true}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := following(t, nodeState{log: "1 1", term: 2})
			before := r.core("b").ElectionDeadline()
			r.now = before - heartbeatInterval
			r.ask("a", "b", c.request)
			if c.restarts {
				require.GreaterOrEqual(t, r.core("b").ElectionDeadline(), r.now+electionTimeout)
			} else {
				require.Equal(t, before, r.core("b").ElectionDeadline())
			}
		})
	}
}

// Figure 3.1, candidates: a candidacy increments currentTerm, votes for itself,
// restarts the wait and asks all others (§3.4).
func TestPaperCandidateAsksForVotes(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2", term: 3})
	r.timeOut("b")
	r.take("b", "a")
	r.take("b", "c")
	r.now += heartbeatInterval
	r.grant("b")
	c := r.core("b")
	require.Equal(t, proto.Candidate, c.Role())
	require.Equal(t, proto.Term(4), c.Term())
	require.Equal(t, proto.NodeID("b"), c.VotedFor())
	require.GreaterOrEqual(t, c.ElectionDeadline(), r.now+electionTimeout)
	require.Empty(t, r.take("b", "a"), "its own vote is not on disk yet")
	r.finishWrite("b")
	for _, other := range []proto.NodeID{"a", "c"} {
		requests := takeSent[*proto.VoteRequest](r, "b", other)
		require.Len(t, requests, 1)
		require.Equal(t, proto.VoteRequest{
			Fingerprint: r.fingerprint, From: "b", To: other, Incarnation: r.node("b").incarnation,
			Disk: r.node(other).incarnation,
			Term: 4, LastLogIndex: 3, LastLogTerm: 2, Address: "b.example:1",
		}, *requests[0])
	}
}

// Figure 3.1, candidates: votes of a majority make a leader (§3.4), the own
// one included once it is durable.
func TestPaperMajorityOfVotesMakesALeader(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("b", nodeState{log: "1 1", term: 2})
	r.timeOut("b")
	r.grant("b")
	r.finishWrite("b")
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").Role(), "two of five")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Leader, r.core("b").Role(), "three of five")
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

// Figure 3.1, candidates: a message of the term's leader makes a follower (§3.4).
func TestPaperCandidateFollowsTheLeaderOfItsTerm(t *testing.T) {
	for name, request := range map[string]proto.PeerRequest{
		"heartbeat": &proto.Heartbeat{Term: 3},
		"append":    &proto.AppendEntries{Term: 3, PrevLogIndex: 7, PrevLogTerm: 1},
	} {
		t.Run(name, func(t *testing.T) {
			r := inRole(t, proto.Candidate)
			r.ask("c", "b", request)
			require.Equal(t, proto.Follower, r.core("b").Role())
			require.Equal(t, proto.NodeID("c"), r.core("b").Leader())
			require.Equal(t, proto.NodeID("b"), r.core("b").VotedFor(), "the vote of this term stays")
		})
	}
}

// Figure 3.1, candidates: a wait that ends without a winner leads to a new
// election, in a new term (§3.4).
func TestPaperCandidateTriesAgain(t *testing.T) {
	r := inRole(t, proto.Candidate)
	r.finishWrite("b")
	require.Equal(t, proto.Term(3), r.core("b").Term())
	r.now = r.core("b").ElectionDeadline()
	r.do("b")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
	r.grant("b")
	require.Equal(t, proto.Candidate, r.core("b").Role())
	require.Equal(t, proto.Term(4), r.core("b").Term())
}

// Figure 3.1, leaders: heartbeats at once and then periodically, so that no other node campaigns (§3.4).
func TestPaperLeaderSendsHeartbeats(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.appoint("b")
	for round := range uint64(4) {
		for _, other := range []proto.NodeID{"a", "c"} {
			beats := takeSent[*proto.Heartbeat](r, "b", other)
			require.Len(t, beats, 1, "round %d", round)
			require.Equal(t, round+1, beats[0].Round)
			require.Equal(t, proto.Term(3), beats[0].Term)
		}
		r.now += heartbeatInterval - 1
		r.do("b")
		require.Empty(t, takeSent[*proto.Heartbeat](r, "b", "a"), "before it is time")
		r.now++
		r.do("b")
	}
}

// Figure 3.1, leaders: a command goes into the log, and is answered once it is
// applied (§3.5).
func TestPaperLeaderAnswersACommandOnceItIsApplied(t *testing.T) {
	r := leading(t, nodeState{log: "1 1", term: 2, commit: 1})
	r.node("b").slow = true
	o := r.propose("b", "x")[0]
	require.Equal(t, "1 1 3 3", r.terms("b"))
	r.finishWrite("b")
	r.finishWrite("b")
	require.Equal(t, proto.Index(1), r.core("b").Commit())
	r.acknowledge("b", "a", 4)
	require.Equal(t, proto.Index(4), r.core("b").Commit())
	require.False(t, o.ended, "committed, not applied")
	r.apply("b")
	r.apply("b")
	require.Equal(t, outcome{true, proto.Result{Index: 4, Term: 3, Response: []byte("did x")}, nil}, *o)
}

// Figure 3.1, leaders: a follower whose nextIndex is not beyond the last entry
// is sent what starts there (§3.5).
func TestPaperLeaderSendsFromNextIndexOn(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2", term: 2})
	r.appoint("b")
	m := takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, m, 1)
	require.Equal(t, proto.Index(3), m[0].PrevLogIndex)
	require.Equal(t, proto.Term(2), m[0].PrevLogTerm)
	require.Equal(t, proto.Index(4), m[0].Entries.First())
	require.Equal(t, 1, m[0].Entries.Len())
	r.acknowledge("b", "a", 4)
	r.propose("b", "x")
	r.propose("b", "y")
	m = takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, m, 2, "and does not wait for the first to be answered")
	require.Equal(t, proto.Index(5), m[0].Entries.First())
	require.Equal(t, proto.Index(6), m[1].Entries.First())
	require.Equal(t, proto.Index(5), m[1].PrevLogIndex)
	require.Equal(t, proto.Term(3), m[1].PrevLogTerm)
}

// Figure 3.1, leaders: success raises nextIndex and matchIndex (§3.5).
func TestPaperSuccessRaisesProgress(t *testing.T) {
	r := leading(t, nodeState{log: "1 1", term: 2})
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").Peer("a").Match())
	require.Equal(t, proto.Index(4), r.core("b").Peer("a").Next())
	r.acknowledge("b", "a", 2)
	require.Equal(t, proto.Index(3), r.core("b").Peer("a").Match(), "an old answer takes nothing back")
}

// Figure 3.1, leaders: a refusal for inconsistency lowers nextIndex, and the
// leader tries again (§3.5).
func TestPaperRefusalLowersNextIndex(t *testing.T) {
	r := leading(t, nodeState{log: "1 1 2 2", term: 2})
	r.reject("b", "a", 4, 2, 1)
	m := takeSent[*proto.AppendEntries](r, "b", "a")
	require.Len(t, m, 1)
	require.Equal(t, proto.Index(2), m[0].PrevLogIndex)
	require.Equal(t, proto.Term(1), m[0].PrevLogTerm)
	require.Equal(t, proto.Index(3), m[0].Entries.First())
	r.reject("b", "a", 4, 2, 1)
	require.Empty(t, r.take("b", "a"), "a refusal of something else says nothing")
}

// Figure 3.1, leaders, and §3.6.2: an entry of the own term is committed once a
// majority has it, and all before it with it.
func TestPaperOwnTermCommitsByCounting(t *testing.T) {
	r := leading(t, nodeState{log: "1 1 2", term: 2})
	r.finishWrite("b")
	r.acknowledge("b", "a", 3)
	require.Zero(t, r.core("b").Commit(), "entry 3 of term 2 is on a majority, but of an earlier term")
	r.acknowledge("b", "a", 4)
	require.Equal(t, proto.Index(4), r.core("b").Commit())
}

// §3.6.2 and §6.4: a new leader appends a no-op at once, so that what earlier
// leaders left gets committed without waiting for a command.
func TestPaperLeaderStartsWithANoop(t *testing.T) {
	r := leading(t, nodeState{log: "1 1", term: 2})
	var kinds []proto.EntryKind
	for e := range r.stored("b", 1).All() {
		kinds = append(kinds, e.Kind)
	}
	require.Equal(t, []proto.EntryKind{proto.EntryConfiguration, proto.EntryCommand, proto.EntryNoop}, kinds)
	require.Equal(t, "1 1 3", r.terms("b"))
}

// §3.5, Leader Append-Only: a leader removes nothing from its log, even if another node claims to lead its term.
func TestPaperLeaderOnlyAppends(t *testing.T) {
	r := leading(t, nodeState{log: "1 1 2", term: 2})
	response := r.askAppend("a", "b", proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 3)})
	require.False(t, response.Success)
	require.Equal(t, "1 1 2 3", r.terms("b"))
	require.Equal(t, proto.Leader, r.core("b").Role())
}

// §3.6.3, State Machine Safety: a committed entry is not replaced. A node that is asked to replace one stops.
func TestPaperCommittedEntryIsNotReplaced(t *testing.T) {
	r := following(t, nodeState{log: "1 1 2", term: 2, commit: 3})
	answer := r.ask("a", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 3)})
	require.Error(t, answer.err)
	require.False(t, r.up("b"))
	require.ErrorContains(t, r.node("b").failure, "committed")
	require.Equal(t, "1 1 2", r.saved("b"))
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

// §9.6: without pre-votes of a majority there is no election, however long.
func TestPaperNoElectionWithoutPreVotesOfAMajority(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("b", nodeState{log: "1 1", term: 2})
	r.timeOut("b")
	r.grantFrom("b", "a")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
	r.pass(20 * electionTimeout)
	require.Equal(t, proto.Term(2), r.core("b").Term())
	r.grantFrom("b", "a")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Candidate, r.core("b").Role())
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

// §4.2.3 with §6.2: a leader in contact with a majority ignores candidates too.
func TestPaperLeaderIgnoresCandidates(t *testing.T) {
	for _, pre := range []bool{false, true} {
		r := leading(t, nodeState{log: "1 1", term: 2})
		response := r.askVote("c", "b", proto.VoteRequest{Term: 9, LastLogIndex: 9, LastLogTerm: 2, PreVote: pre})
		require.Equal(t, proto.RefusalHasLeader, response.Refusal)
		require.Equal(t, proto.Leader, r.core("b").Role())
		require.Equal(t, proto.Term(3), r.core("b").Term())
	}
}

// §3.10 with §4.2.3: the quiet period does not delay an election that the leader has asked for. There is still one
// vote per term.
func TestPaperTransferOverridesTheQuietButNotTheVote(t *testing.T) {
	r := following(t, nodeState{log: "1 1", term: 2})
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: 2})
	request := proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1, Transfer: true}
	require.True(t, r.askVote("c", "b", request).VoteGranted)
	require.Equal(t, proto.RefusalVoted, r.askVote("a", "b", request).Refusal)
	request.Term, request.LastLogIndex = 4, 1
	require.Equal(t, proto.RefusalLongerLog, r.askVote("a", "b", request).Refusal)
}

// §6.2: a leader that has not been in contact with a majority for an election
// timeout steps down.
func TestPaperLeaderWithoutAMajorityStepsDown(t *testing.T) {
	r := leading(t, nodeState{log: "1 1", term: 2})
	r.now += electionTimeout - 1
	r.do("b")
	require.Equal(t, proto.Leader, r.core("b").Role())
	r.now++
	r.do("b")
	require.Equal(t, proto.Follower, r.core("b").Role())
	require.Empty(t, r.core("b").Leader())
	require.Equal(t, proto.Term(3), r.core("b").Term())
	r.take("b", "a")
	r.pass(electionTimeout - 1)
	require.Empty(t, r.take("b", "a"), "and stops its heartbeats")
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
