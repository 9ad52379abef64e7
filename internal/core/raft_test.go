package core

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// After a restart a node stays quiet for one election timeout: it may have
// promised a leader that it would.
func TestRestartedNodeStaysQuiet(t *testing.T) {
	for _, pre := range []bool{false, true} {
		r := newRig(t, "a b c")
		r.startAt("b", at{log: "1 1", term: 2, restarted: true})
		request := proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1, PreVote: pre}
		r.now = wait - 1
		require.Equal(t, proto.RefusalRestarted, r.askVote("a", "b", request).Refusal)
		require.Equal(t, proto.Term(2), r.core("b").currentTerm)
		r.now++
		require.True(t, r.askVote("a", "b", request).VoteGranted)
		require.GreaterOrEqual(t, r.core("b").electionDeadline, wait, "nor does it campaign before")
	}
}

// A leader may fail between the heartbeats to two followers, so their waits begin that far apart.
func TestUnfitVoterOutwaitsOneThatHeardTheLeaderLater(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	b := r.core("b")
	shortest := b.leaderContact + wait
	longestOfOthers := b.leaderContact + b.settings.HeartbeatInterval + 2*wait
	b.handicap = handicapSlow
	b.campaign(shortest)
	require.Equal(t, proto.Follower, b.role)
	require.GreaterOrEqual(t, b.electionDeadline, longestOfOthers)
}

// A member that returns with another disk does not count in any way, and the status says so.
func TestW1MemberWithAnotherDiskDoesNotCount(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1", term: 1})
	r.node("c").incarnation++
	r.timeOut("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.PreCandidate, r.core("b").role)
	require.Contains(t, r.reason("b"), "c is turned away")
	require.Contains(t, r.reason("b"), "came back with another disk")
	r.grantFrom("b", "a")
	r.finishWrite("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Candidate, r.core("b").role)
	r.grantFrom("b", "a")
	require.Equal(t, proto.Leader, r.core("b").role)
	r.finishWrite("b")
	r.acknowledge("b", "c", 2)
	require.Zero(t, r.core("b").commitIndex)
	mail[*proto.AppendEntries](r, "b", "c")
	r.propose("b", "x")
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "c"), "it is sent nothing more")
	require.Contains(t, r.node("b").driver.status(r.now).Peers[1].Trouble, "another disk")

	r.node("c").incarnation-- // the old disk is back
	r.acknowledge("b", "c", 2)
	require.Equal(t, proto.Index(2), r.core("b").commitIndex)
	require.NotEmpty(t, mail[*proto.AppendEntries](r, "b", "c"), "and it is sent what it lacks")
	require.Empty(t, r.node("b").driver.status(r.now).Peers[1].Trouble)
}

// The status of a node that does not campaign does not claim that it will.
func TestStatusSaysWhoTakesNoPart(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	r.start("d")
	require.Equal(t, "no leader is known, and this node does not campaign; it waits until a leader adds it", r.reason("d"))
	r.change("a", 0, r.addsLearner("d"))
	r.settle()
	require.Empty(t, r.reason("d"))
	r.restart("d")
	require.Contains(t, r.reason("d"), "no leader is known, and this node does not campaign")
	r.change("a", 0, removes("b"))
	r.settle()
	r.restart("b")
	require.Contains(t, r.reason("b"), "it is not a member according to entry 4, its last configuration")
}

// Status explains what prevents progress.
func TestStatusSaysWhy(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("a", at{log: "1", term: 1, commit: 1})
	r.settle()
	require.Contains(t, r.reason("a"), "no leader is known; this node campaigns in ")
	r.timeOut("a")
	incarnation := func(id proto.NodeID) uint64 { return r.node(id).incarnation }
	r.do("a", voteAnswered("b", 2, true, &proto.VoteResponse{Term: 1, PreVote: true, Refusal: proto.RefusalLongerLog, Incarnation: incarnation("b")}, nil))
	r.do("a", voteAnswered("c", 2, true, &proto.VoteResponse{Term: 1, PreVote: true, Refusal: proto.RefusalHasLeader, Leader: "e", Incarnation: incarnation("c")}, nil))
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

	r = leading(t, at{log: "1 1", term: 2, commit: 2})
	r.settle()
	refusal.Peer = "a"
	for message, trouble := range map[Event]string{
		AppendLost{"a", 3, refusal}:                                  "peer a answered: request from another cluster: look at the names",
		AppendLost{"a", 3, notSent("a", "a:1", refusal)}:             "a at a:1 refuses the connection: request from another cluster: look at the names",
		heartbeatAnswered("a", 3, nil, notSent("a", "a:1", refusal)): "a at a:1 refuses the connection: request from another cluster: look at the names",
	} {
		r.do("b", message)
		require.Contains(t, r.reason("b"), "last answered 0s ago ("+trouble+")")
	}
	r.do("b", AppendLost{"a", 3, errUnreachableInRig})
	r.do("b", heartbeatAnswered("c", 3, nil, errUnreachableInRig))
	require.Contains(t, r.reason("b"), "entries 3 to 3 wait for 2 of 3 voters")
	require.Contains(t, r.reason("b"), "a has them up to 0 and last answered 0s ago (no route)")
	r.acknowledge("b", "a", 3)
	r.settle()
	require.Empty(t, r.reason("b"))
	require.Empty(t, r.node("b").driver.status(r.now).Peers[0].Trouble)
	r.node("b").slow = true
	r.propose("b", "x")
	r.settle()
	r.acknowledge("b", "a", 4)
	require.Equal(t, "the state machine has 1 committed entries still to apply", r.reason("b"))
}

// The window of what is sent and not answered is bounded in messages and in
// bytes; one batch always goes.
func TestWindowIsBounded(t *testing.T) {
	for _, c := range []struct{ messages, bytes, want int }{{3, 1 << 20, 3}, {100, 100, 3}, {100, 1, 1}} {
		r := newRig(t, "a b c")
		r.tune = func(s *Settings) { s.MaxInflightMessages, s.MaxInflightBytes = c.messages, c.bytes }
		r.startAt("b", at{log: "1 1", term: 2})
		r.crown("b")
		r.acknowledge("b", "a", 3)
		r.take("b", "a")
		command := strings.Repeat("x", 50-wire.EntrySize(0)-1)
		for range 10 {
			r.propose("b", command)
		}
		sent := mail[*proto.AppendEntries](r, "b", "a")
		require.Len(t, sent, c.want)
		r.acknowledge("b", "a", 4)
		more := mail[*proto.AppendEntries](r, "b", "a")
		require.NotEmpty(t, more, "an answer makes room")
		require.Equal(t, proto.LastIndex(sent[len(sent)-1].Entries)+1, more[0].Entries.First())
		require.LessOrEqual(t, len(r.core("b").peer("a").inflight), c.want)
	}
}

// A lost message is sent again after a pause, or as soon as the peer answers a
// heartbeat.
func TestLostEntriesAreSentAgainAfterAPause(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.do("b", AppendLost{"a", 2, nil})
	require.NotEmpty(t, r.core("b").peer("a").inflight, "a loss of an earlier term says nothing")
	r.do("b", AppendLost{"a", 3, errUnreachableInRig})
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
	r.now += beat
	r.do("b")
	require.Len(t, mail[*proto.AppendEntries](r, "b", "a"), 1)
	r.do("b", AppendLost{"a", 3, errUnreachableInRig})
	require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"))
	r.do("b", heartbeatAnswered("a", 3, &proto.HeartbeatResponse{Term: 3, Incarnation: r.node("a").incarnation}, nil))
	require.Len(t, mail[*proto.AppendEntries](r, "b", "a"), 1)
}

// Entries that are not answered for long are sent again, on a new stream.
func TestUnansweredEntriesAreSentAgain(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	var resets []proto.NodeID
	r.watch = func(_ *rigNode, _ step, w Work) { resets = append(resets, w.Resets...) }
	end := r.now + r.core("b").ackTimeout(r.core("b").peer("a"), wire.EntrySize(0)) // for the no-op
	for ; r.now < end; r.now += beat {
		for _, id := range []proto.NodeID{"a", "c"} {
			r.do("b", heartbeatAnswered(id, 3, &proto.HeartbeatResponse{Term: 3, Incarnation: r.node(id).incarnation}, nil))
		}
		require.Empty(t, mail[*proto.AppendEntries](r, "b", "a"), "at %v", r.now)
	}
	require.Empty(t, resets)
	r.do("b")
	require.Equal(t, []proto.NodeID{"a", "c"}, resets)
	again := mail[*proto.AppendEntries](r, "b", "a")
	require.Len(t, again, 1)
	require.Equal(t, proto.Index(2), again[0].PrevLogIndex, "it is asked again where it was asked before")
}

// What is committed is announced at once to a follower that has nothing else
// to be sent.
func TestCommitIsAnnouncedAtOnce(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	now := r.now
	r.propose("a", "x")
	r.settle()
	require.Equal(t, now, r.now)
	for _, id := range r.ids {
		require.Equal(t, proto.Index(3), r.core(id).commitIndex)
	}
	require.Empty(t, r.table, "and then there is silence")
}

// A follower that restarts in an idle cluster learns what is committed.
func TestRestartedFollowerLearnsTheCommitIndex(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.propose("a", "x")
	r.settle()
	r.restart("b")
	require.Less(t, r.core("b").commitIndex, proto.Index(3), "it is not saved on its own")
	r.pass(beat)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
}

// The late end of a write says nothing about what has replaced its entries.
func TestLateWriteDoesNotAcknowledgeWhatReplacedIt(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1", term: 2})
	r.stall("b")
	send := func(from proto.NodeID, term proto.Term, entries proto.Entries) *given {
		return r.ask(from, "b", &proto.AppendEntries{Term: term, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entries})
	}
	send("a", 2, r.tail("1 2 2", 2))
	third := send("c", 3, entry(2, 3))
	r.finishWrite("b") // of 2@2 and 3@2
	require.Equal(t, proto.Index(1), r.core("b").log.durable)
	require.False(t, third.done)
	fourth := send("a", 4, entry(2, 2)) // a leads again, and has 2@2 still
	require.Equal(t, "1 2", r.terms("b"))
	r.finishWrite("b") // of 2@3, and term 3
	require.Equal(t, proto.Index(1), r.core("b").log.durable)
	require.False(t, fourth.done)
	r.finishWrite("b")
	require.Equal(t, proto.Index(2), answerOf[*proto.AppendResponse](r, fourth).Match)
	require.False(t, answerOf[*proto.AppendResponse](r, third).Success, "it was another leader's")
	require.Equal(t, "1 2", r.saved("b"))
}

// A vote request that waits for the disk does not outlive its candidacy.
func TestVoteRequestDoesNotOutliveItsCandidacy(t *testing.T) {
	r := follower(t, at{log: "1 1", term: 2})
	r.stall("b")
	r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	r.now += wait / 2
	r.timeOut("b")
	r.grant("b")
	require.Equal(t, proto.Candidate, r.core("b").role)
	r.take("b", "c")
	r.ask("c", "b", &proto.AppendEntries{Term: 3, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 3)})
	r.resume("b")
	require.Empty(t, mail[*proto.VoteRequest](r, "b", "c"))
	require.Equal(t, "1 1 3", r.saved("b"))
}

// Proposals wait in their queue while too much is not applied.
func TestUnappliedEntriesHoldBackProposals(t *testing.T) {
	r := newRig(t, "a")
	r.queue = 200
	r.start("a")
	r.settle()
	r.node("a").slow = true
	require.Positive(t, r.node("a").driver.ProposalRoom())
	r.propose("a", strings.Repeat("x", 300))
	r.settle()
	require.LessOrEqual(t, r.node("a").driver.ProposalRoom(), 0)
	r.node("a").slow = false
	r.settle()
	require.Positive(t, r.node("a").driver.ProposalRoom())
	r.propose("a")
	require.Equal(t, proto.Index(3), r.core("a").log.last(), "an empty batch is nothing")
}

// A failure of a goroutine stops the node with its cause.
func TestFailureStopsTheNode(t *testing.T) {
	r := newCluster(t, "a b c")
	r.do("a", NodeFailed{errUnreachableInRig})
	require.Equal(t, errUnreachableInRig, r.node("a").failure)
}

// An answer to what was asked in another term says nothing about this one.
func TestAnswersOfAnotherTermDoNotCount(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.finishWrite("b")
	p := r.core("b").peer("a")
	before := *p
	r.now += beat / 2
	for _, term := range []proto.Term{1, 2} {
		success := &proto.AppendResponse{Term: term, Success: true, Match: 3, Incarnation: r.node("a").incarnation}
		refusal := &proto.AppendResponse{Term: term, PrevLogIndex: 2, Incarnation: r.node("a").incarnation}
		beaten := &proto.HeartbeatResponse{Term: term, Incarnation: r.node("a").incarnation}
		for _, asked := range []proto.Term{term, 3} { // the second, as if it had come on the wrong call
			r.do("b", appendAnswered("a", asked, success), appendAnswered("a", asked, refusal), heartbeatAnswered("a", asked, beaten, nil))
		}
	}
	r.do("b", heartbeatAnswered("a", 2, nil, errUnreachableInRig))
	now := appendAnswered("a", 2, &proto.AppendResponse{Term: 3, Success: true, Match: 3, Incarnation: r.node("a").incarnation})
	r.do("b", now, heartbeatAnswered("a", 2, &proto.HeartbeatResponse{Term: 3, Incarnation: r.node("a").incarnation}, nil))
	require.Equal(t, before, *p)
	require.Zero(t, r.core("b").commitIndex)
	now.Term = 3
	r.do("b", now)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
}

// Answers to entries come in the order of the entries; heartbeats pass them.
func TestAppendAnswersKeepTheirOrder(t *testing.T) {
	r := follower(t, at{log: "1 1", term: 2})
	r.stall("b")
	first := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 2, PrevLogTerm: 1, Entries: entry(3, 2)})
	second := r.ask("a", "b", &proto.AppendEntries{Term: 2, PrevLogIndex: 9, PrevLogTerm: 2})
	require.True(t, r.ask("a", "b", &proto.Heartbeat{Term: 2}).done, "which waits for no disk")
	require.False(t, first.done)
	require.False(t, second.done, "though it promises nothing that is not durable")
	r.resume("b")
	require.True(t, first.done)
	require.False(t, answerOf[*proto.AppendResponse](r, second).Success)
}

// A pre-vote for an earlier term may have come from a voter whose log has grown
// since.
func TestPreVoteOfAnEarlierTermDoesNotCount(t *testing.T) {
	r := inRole(t, proto.PreCandidate)
	late := voteAnswered("a", 3, true, &proto.VoteResponse{Term: 2, VoteGranted: true, PreVote: true, Incarnation: r.node("a").incarnation}, nil)
	r.askHeartbeat("c", "b", proto.Heartbeat{Term: 3})
	r.now += wait
	r.timeOut("b")
	r.do("b", late)
	require.Equal(t, proto.PreCandidate, r.core("b").role)
	r.grantFrom("b", "a")
	require.Equal(t, proto.Candidate, r.core("b").role)
}

// Another implementation may report no incarnation. Its answers count, and do not conflict with an incarnation
// that it reports later.
func TestPeerThatTellsNoIncarnationCounts(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("a", at{log: "1", term: 1, commit: 1})
	r.timeOut("a")
	r.do("a", voteAnswered("b", 2, true, &proto.VoteResponse{Term: 1, VoteGranted: true, PreVote: true}, nil))
	require.Equal(t, proto.Candidate, r.core("a").role)
	r.do("a", voteAnswered("b", 2, false, &proto.VoteResponse{Term: 2, VoteGranted: true, Incarnation: r.node("b").incarnation}, nil))
	r.settle()
	require.Equal(t, proto.Leader, r.core("a").role)
}

// Failures of other implementations that must not happen here: see internal/test/scenarios.md. Most scenarios are
// in testdata/scripts. These need many seeds, or something that scripts cannot express.

// E13: the election wait starts anew without a vote being granted, so that a
// stale candidate keeps good ones from campaigning.
func TestE13StaleCandidateDoesNotHoldUpTheOthers(t *testing.T) {
	for seed := range uint64(10) {
		r := newRig(t, "a b c")
		r.seed = seed
		r.startAt("b", at{log: "1 1 1 1", term: 2})
		r.startAt("c", at{log: "1", term: 2})
		end := r.now + 3*wait
		for r.core("b").role != proto.Leader {
			require.Less(t, r.now, end, "seed %d\n%s", seed, r)
			r.pass(wait / 2)
			if r.core("b").role != proto.Leader {
				term := r.core("c").currentTerm + 1
				r.ask("c", "b", &proto.VoteRequest{Term: term, LastLogIndex: 1, LastLogTerm: 1, PreVote: true})
				r.ask("c", "b", &proto.VoteRequest{Term: term, LastLogIndex: 1, LastLogTerm: 1})
			}
		}
	}
}

// lateBy makes messages take a random time.
func (r *rig) lateBy(most time.Duration) {
	random := chance(r.seed)
	r.late = func() time.Duration { return time.Duration(random.Int64N(int64(most))) }
}

// P1a: of three nodes two cannot see each other, and elections never end.
func TestP1ThreeNodesWithOneLinkCutSettle(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 12) {
		r := newCluster(t, "a b c")
		r.seed = seed
		r.elect("a")
		r.lateBy(beat / 2)
		term := r.core("a").currentTerm
		r.disconnect("a", "b")
		r.requireStable(term, 2)
	}
}

// P1b: of five nodes two see only one other each.
func TestP1FiveNodesInAChainSettle(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Size[uint64](1, 6) {
		r := newCluster(t, "a b c d e")
		r.seed = seed
		r.elect("c")
		r.lateBy(beat / 2)
		term := r.core("c").currentTerm
		for _, cut := range []string{"da", "dc", "de", "ea", "eb"} {
			r.disconnect(proto.NodeID(cut[:1]), proto.NodeID(cut[1:]))
		}
		r.requireStable(term, 2)
		require.Equal(t, proto.NodeID("c"), r.leader())
		require.Equal(t, term, r.core("d").currentTerm)
		require.Equal(t, term, r.core("e").currentTerm)
	}
}

// requireStable requires one leader within bound, and the same one for 50
// election timeouts, whose writes succeed.
func (r *rig) requireStable(term proto.Term, grows proto.Term) {
	r.pass(10 * wait)
	leader := r.leader()
	require.NotEmpty(r.t, leader)
	for range 50 {
		o := r.propose(leader, "x")[0]
		r.pass(wait)
		require.NoError(r.t, o.err)
		require.True(r.t, o.ended)
		require.Equal(r.t, leader, r.leader(), "seed %d", r.seed)
	}
	require.LessOrEqual(r.t, r.core(leader).currentTerm, term+grows)
}

func (r *rig) rejections(id proto.NodeID) int {
	n := 0
	for _, note := range r.nodes[id].notes {
		if note.Action == "reject entries" {
			n++
		}
	}
	return n
}

func distinct(logs ...string) int {
	terms := map[string]bool{}
	for _, log := range logs {
		for _, term := range strings.Fields(log) {
			terms[term] = true
		}
	}
	return len(terms)
}

// L6: long conflicting tails are found in a few rounds, not one per entry.
func TestL6LongConflictTakesFewRounds(t *testing.T) {
	tail := func(terms ...string) string {
		var b strings.Builder
		b.WriteString("1")
		for _, term := range terms {
			b.WriteString(strings.Repeat(" "+term, 100))
		}
		return b.String()
	}
	for _, logs := range [][2]string{
		{tail("3"), tail("2")},
		{tail("3", "5", "7"), tail("2", "4", "6")},
		{tail("2", "4", "6", "8"), tail("2", "3", "5", "7", "7")},
	} {
		r := newRig(t, "a b c")
		r.startAt("a", at{log: logs[0], term: 8, commit: 1})
		r.startAt("b", at{log: logs[1], term: 8, commit: 1})
		r.crown("a")
		r.settle()
		require.Equal(t, logs[0]+" 9", r.terms("b"))
		require.LessOrEqual(t, r.rejections("b"), distinct(logs[0], logs[1])+2)
	}
}

// L12: a request whose header does not match this node is refused.
func TestL12WrongHeadersAreRefused(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("c", at{log: "1 1", term: 2})
	heartbeat := &proto.Heartbeat{Term: 9, Commit: 99}
	r.fillHeader("a", "b", heartbeat)
	var refusal error
	r.do("c", RequestReceived{heartbeat, func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongNode)
	require.Equal(t, proto.Term(2), r.core("c").currentTerm)
	require.Zero(t, r.core("c").commitIndex)
	require.Contains(t, r.reason("c"), "a is turned away: request for another node: ")

	r.fillHeader("a", "c", heartbeat)
	heartbeat.Fingerprint[0]++
	r.do("c", RequestReceived{heartbeat, func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongCluster)
	heartbeat.Fingerprint[0]--
	heartbeat.Group = 1
	r.do("c", RequestReceived{heartbeat, func(_ proto.PeerResponse, err error) { refusal = err }})
	require.ErrorIs(t, refusal, proto.ErrWrongCluster)

	for _, from := range []proto.NodeID{"c", "", "."} {
		r.fillHeader(from, "c", heartbeat)
		r.do("c", RequestReceived{heartbeat, func(_ proto.PeerResponse, err error) { refusal = err }})
		require.ErrorIs(t, refusal, proto.ErrWrongNode, "from %q", from)
	}
	require.Equal(t, uint64(6), r.node("c").driver.status(r.now).Refused)
	require.Equal(t, proto.Term(2), r.core("c").currentTerm)
}

// C6: responses of non-members do not count.
func TestC6StrangersAreNotCounted(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.finishWrite("b")
	for _, stranger := range []proto.NodeID{"x", "y", "z"} {
		r.do("b", appendAnswered(stranger, 3, &proto.AppendResponse{Term: 3, Success: true, Match: 3, Incarnation: 7}))
		r.do("b", heartbeatAnswered(stranger, 3, &proto.HeartbeatResponse{Term: 3, Incarnation: 7}, nil))
		r.do("b", voteAnswered(stranger, 3, false, &proto.VoteResponse{Term: 3, VoteGranted: true, Incarnation: 7}, nil))
	}
	require.Zero(t, r.core("b").commitIndex)
	r.now += wait
	r.do("b", heartbeatAnswered("x", 3, &proto.HeartbeatResponse{Term: 3, Incarnation: 7}, nil))
	require.Equal(t, proto.Follower, r.core("b").role, "its voters do not answer")
}

// W6: a follower stops if its leader has lost committed entries.
func TestW6LeaderThatLostCommittedEntriesStopsTheFollower(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1 1 2", term: 2, commit: 3})
	// In one batch with what raises the term: the answer must not be lost in it.
	append := &proto.AppendEntries{Term: 3, PrevLogIndex: 1, PrevLogTerm: 1, Entries: entry(2, 3)}
	r.fillHeader("a", "b", append)
	later := &proto.AppendEntries{Term: 4, PrevLogIndex: 1, PrevLogTerm: 1}
	r.fillHeader("c", "b", later)
	var refusal error
	r.do("b",
		RequestReceived{append, func(_ proto.PeerResponse, err error) { refusal = err }},
		RequestReceived{later, func(proto.PeerResponse, error) {}})
	require.Error(t, refusal)
	require.False(t, r.up("b"))
	for _, words := range []string{"conflicts with the committed one", "leader a", "lost data"} {
		require.ErrorContains(t, r.node("b").failure, words)
	}
	require.Equal(t, "1 1 2", r.saved("b"))
}

// W6: a leader ignores the acknowledgement of an entry that it does not have.
func TestW6AcknowledgementBeyondTheLogIsIgnored(t *testing.T) {
	r := leading(t, at{log: "1 1", term: 2})
	r.finishWrite("b")
	r.acknowledge("b", "a", 4)
	require.True(t, r.told("b", "ignore acknowledgement"))
	require.Zero(t, r.core("b").peer("a").match)
	require.Zero(t, r.core("b").commitIndex)
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
}

// A node whose storage is inconsistent does not start.
func TestW6StorageThatLostEntriesIsRefused(t *testing.T) {
	settings := Settings{ID: "a", ElectionTimeout: wait}
	for _, state := range []proto.StorageState{
		{HardState: proto.HardState{Term: 2}, Commit: 3, Last: 2, Terms: []proto.TermStart{{First: 1, Term: 1}}},
		{HardState: proto.HardState{Term: 1}, Commit: 1, Last: 2, Terms: []proto.TermStart{{First: 1, Term: 1}, {First: 2, Term: 2}}},
		{HardState: proto.HardState{Term: 1}},
	} {
		_, err := New(settings, state, 1, 0)
		require.Error(t, err)
	}
}

// N10: entries of an old connection arrive after those of the new one.
func TestN10OldEntriesAfterNewOnes(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.hold("a", "b")
	for i := range 5 {
		r.propose("a", fmt.Sprint("old ", i))
	}
	old := r.remove(func(p *packet) bool { return p.link == link{"a", "b"} })
	r.release("a", "b")
	r.do("a", AppendLost{"b", r.core("a").currentTerm, errors.New("connection reset")})
	r.pass(2 * beat)
	r.propose("a", "new")
	r.settle()
	r.requireEqual()
	for i := len(old) - 1; i >= 0; i-- {
		r.deliver(old[i])
		r.settle()
	}
	r.requireEqual()
	require.Len(t, r.commands, 6)
}

// F1: the leader is paused repeatedly, for less or more than an election timeout, while clients write. Each pause
// costs at most one election, and no acknowledged command.
func TestF1FrozenLeaderCostsAtMostOneElection(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		timeouts float64
		rounds   int
		changes  float64 // at most, per freeze
	}{{0.5, testenv.Size(10, 100), 0}, {2, testenv.Size(10, 100), 1.5}, {50, testenv.Size(1, 5), 1.5}} {
		r := newCluster(t, "a b c")
		r.seed = uint64(c.rounds)
		r.elect("a")
		r.lateBy(beat / 10)
		acknowledged := map[string]*outcome{}
		write := func(id proto.NodeID, command string) {
			o := r.propose(id, command)[0]
			acknowledged[command] = o
		}
		before := r.core(r.leader()).currentTerm
		for round := range c.rounds {
			old := r.leader()
			write(old, fmt.Sprint("before ", round))
			r.pass(beat / 20) // some of it is on its way
			r.nodes[old].frozen = true
			r.pass(time.Duration(c.timeouts * float64(wait)))
			if leader := r.leader(); !r.nodes[leader].frozen {
				write(leader, fmt.Sprint("meanwhile ", round))
			}
			r.nodes[old].frozen = false
			write(old, fmt.Sprint("after ", round)) // the first thing that it is asked
			r.passUntil(10*wait, "one leader", func() bool {
				return r.leader() != "" && r.core(r.leader()).commitIndex == r.core(r.leader()).log.last()
			})
		}
		elections := float64(r.core(r.leader()).currentTerm - before)
		require.LessOrEqual(t, elections, c.changes*float64(c.rounds), "frozen for %v timeouts", c.timeouts)
		r.requireHealthy()
		for command, o := range acknowledged {
			if o.ended && o.err == nil {
				require.Contains(t, r.commands, command)
			}
		}
	}
}

// F6: all nodes are paused and resumed together, so that all may campaign at the same moment. Terms grow little,
// and a leader is elected soon.
func TestF6CommonStallIsSoonOver(t *testing.T) {
	t.Parallel()
	rounds := testenv.Size(8, 50)
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.lateBy(beat / 10)
	inTime := 0
	var growth []proto.Term
	for range rounds {
		for _, id := range r.ids {
			r.nodes[id].frozen = true
		}
		before := r.core("a").currentTerm
		r.pass(3 * wait)
		for _, id := range r.ids {
			r.nodes[id].frozen = false
		}
		r.pass(5 * wait)
		if leader := r.leader(); leader != "" && r.core(leader).leader == leader {
			inTime++
		}
		r.passUntil(20*wait, "a leader", func() bool { return r.leader() != "" })
		r.pass(beat)
		growth = append(growth, r.core(r.leader()).currentTerm-before)
	}
	slices.Sort(growth)
	require.GreaterOrEqual(t, inTime, rounds*98/100)
	require.LessOrEqual(t, growth[rounds/2], proto.Term(3), "%v", growth)
	r.requireHealthy()
}

// W4: a term near the largest number would wrap around. Requests and responses with such a term change nothing.
func TestW4TermsThatNoElectionComesToAreRefused(t *testing.T) {
	t.Parallel()
	for _, term := range []proto.Term{proto.MaxTerm + 1, math.MaxUint64 - 1, math.MaxUint64} {
		r := newCluster(t, "a b c")
		r.elect("a")
		r.settle()
		was := r.core("a").currentTerm
		last := r.core("c").log.last()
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
		for _, event := range []Event{
			endOfCall("b", &proto.VoteRequest{Header: proto.Header{To: "b"}, Term: was}, &proto.VoteResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.Heartbeat{Term: was}, &proto.HeartbeatResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.AppendEntries{Term: was}, &proto.AppendResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.InstallSnapshot{Term: was}, &proto.SnapshotResponse{Term: term, Incarnation: b}, nil),
			endOfCall("b", &proto.TimeoutNow{Term: was}, &proto.TimeoutNowResponse{Term: term, Incarnation: b}, nil),
		} {
			r.nodes["a"].advance([]Event{event}, nil)
			require.Equal(t, proto.Leader, r.core("a").role, "%T", event)
			require.True(t, r.core("a").peer("b").otherDisk, "%T: what is under way to it ends", event)
		}
		r.pass(3 * wait)
		for _, id := range r.ids {
			require.Equal(t, was, r.core(id).currentTerm)
		}
		require.False(t, r.core("a").peer("b").otherDisk, "it counts again")
		r.requireHealthy()
	}
}

// notSent returns an error like that of a transport which could not connect.
func notSent(peer proto.NodeID, address string, cause error) error {
	text := fmt.Sprintf("%v: %s at %s: %v", proto.ErrUnreachable, peer, address, cause)
	if refusal, ok := proto.AsRemoteError(cause); ok {
		text = fmt.Sprintf("raft: %s at %s refuses the connection: %s", peer, address, proto.RemoteText(refusal))
	}
	return proto.WithSentinel(errors.New(text), errors.Join(proto.ErrUnreachable, cause))
}
