package driver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader that removes itself has no lease from then on, although the voters that granted it still answer.
func TestLeaderThatIsNoVoterHasNoLease(t *testing.T) {
	r := leaseCluster(t)
	r.change("a", 0, removes("a"))
	r.inFlight = nil // so the change stays uncommitted
	r.pass(2 * heartbeatInterval)
	require.Equal(t, "b c", r.membersOf("a"))
	require.Equal(t, r.core("a").Round(), r.core("a").ConfirmedRound())
	require.Zero(t, r.core("a").LeaseEnd())
}

// leaseLeader is like committedLeader, with leases.
func leaseLeader(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.startAt("b", nodeState{log: "1 1 2", term: 2, commit: 1})
	r.appoint("b")
	r.drain()
	r.acknowledge("b", "a", 4)
	r.drain()
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// withLease turns on leases, for clocks that differ by up to a tenth.
func withLease(s *core.Settings) { s.Lease = s.ElectionTimeout * 9 / 10 }

// quietRound answers a round for a stub that promises a quiet period.
func (r *rig) quietRound(leader, follower proto.NodeID, round uint64, quiet time.Duration) {
	term := r.core(leader).Term()
	r.do(leader, heartbeatAnswered(follower, term,
		&proto.HeartbeatResponse{Term: term, Round: round, Incarnation: r.nodes[follower].incarnation, Quiet: uint64(quiet)}, nil))
}

// requireLease requires that a read is answered at once, or that it is not.
func (r *rig) requireLease(id proto.NodeID, held bool, why string) {
	r.t.Helper()
	require.Equal(r.t, held, r.now < r.node(id).driver.View().LeaseEnd, "as readers see it: %s", why)
	round := r.core(id).Round()
	o := r.readIndex(id)
	require.Equal(r.t, held, o.ended, why)
	if held {
		require.NoError(r.t, o.err)
		require.Equal(r.t, round, r.core(id).Round(), "no round is started")
	}
}

// LS1: the lease counts from when the round was sent, however late the answer is.
//
// Scenario LS1.
func TestLeaseCountsFromTheSending(t *testing.T) {
	r := leaseLeader(t)
	sent, round := r.now, r.core("b").Round()
	r.now += electionTimeout * 8 / 10
	r.quietRound("b", "a", round, electionTimeout)
	r.requireLease("b", true, "the answer has come in time")
	r.now = sent + electionTimeout*9/10 - 1
	r.requireLease("b", true, "it still holds")
	r.now++
	r.requireLease("b", false, "on a fast clock the followers' quiet period may be over")
}

// LS1: the same holds if another round has been sent since, which a read may do at any time.
//
// Scenario LS1.
func TestLeaseCountsFromTheRoundThatIsAnswered(t *testing.T) {
	r := leaseLeader(t)
	first, sent := r.core("b").Round(), r.now
	r.now += heartbeatInterval
	r.do("b")
	require.Greater(t, r.core("b").Round(), first)
	r.quietRound("b", "a", first, electionTimeout)
	require.Equal(t, sent+r.core("b").Settings().Lease, r.node("b").driver.View().LeaseEnd)
}

// leaseCluster returns three running nodes, of which a leads and has a lease.
func leaseCluster(t *testing.T) *rig {
	r := newTunedCluster(t, "a b c", withLease)
	r.elect("a")
	r.pass(2 * heartbeatInterval)
	r.requireLease("a", true, "all have answered")
	return r
}

// LS5: a voter whose quiet period is shorter than the leader assumes does not count.
//
// Scenario LS5.
func TestShorterQuietDoesNotCount(t *testing.T) {
	r := leaseLeader(t)
	round := r.core("b").Round()
	r.quietRound("b", "a", round, electionTimeout-1)
	r.requireLease("b", false, "a is quiet for less than the leader thinks")
	r.quietRound("b", "c", round, electionTimeout)
	r.requireLease("b", true, "c is a majority with the leader")
}

// LS5: as long as the clocks are within the bound, no follower votes while an isolated leader has its lease. The
// follower has the rig's clock here, and the leader's is slower.
//
// Scenario LS5.
func TestNoVoteDuringALease(t *testing.T) {
	r := leaseLeader(t)
	r.startAt("a", nodeState{log: "1 1 2", term: 3, commit: 1})
	heard := r.now
	r.askHeartbeat("b", "a", proto.Heartbeat{Term: 3, Round: 1})
	for _, preVote := range []bool{true, false} {
		r.now = heard + electionTimeout - 1 // 0.9 of that for the leader
		require.False(t, r.askVote("c", "a", proto.VoteRequest{Term: 4, LastLogIndex: 9, LastLogTerm: 3, PreVote: preVote}).VoteGranted)
	}
	// A late answer to an earlier pre-vote shows a later term.
	r.do("a", voteAnswered("c", 4, true, &proto.VoteResponse{Term: 6, PreVote: true, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, proto.Term(6), r.core("a").Term())
	require.False(t, r.askVote("c", "a", proto.VoteRequest{Term: 7, LastLogIndex: 9, LastLogTerm: 3}).VoteGranted, "it has promised a quiet period")
	r.now++
	require.True(t, r.askVote("c", "a", proto.VoteRequest{Term: 7, LastLogIndex: 9, LastLogTerm: 3}).VoteGranted)
}

// R1: a lease does not apply before the leader has committed an entry of its own term.
//
// Scenario R1.
func TestNoLeaseBeforeTheFirstCommit(t *testing.T) {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.startAt("b", nodeState{log: "1 1 2", term: 2, commit: 1})
	r.appoint("b")
	r.drain()
	r.quietRound("b", "a", r.core("b").Round(), electionTimeout)
	r.requireLease("b", false, "entry 3 may have been acknowledged")
	r.acknowledge("b", "a", 4)
	r.drain()
	r.requireLease("b", true, "the round has been answered")
}

// T3: the lease ends once a successor is asked to campaign, and does not return if the successor declines.
//
// Scenario T3.
func TestNoLeaseOnceASuccessorIsAsked(t *testing.T) {
	r := leaseLeader(t)
	r.quietRound("b", "a", r.core("b").Round(), electionTimeout)
	r.transfer("b", "c")
	r.requireLease("b", true, "c lacks an entry, and is not asked yet")
	r.acknowledge("b", "c", 4)
	require.Len(t, takeSent[*proto.TimeoutNow](r, "b", "c"), 1)
	r.requireLease("b", false, "c may win at once")
	r.do("b", timeoutNowAnswered("c", 3, &proto.TimeoutNowResponse{Term: 3, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, proto.Leader, r.core("b").Role())
	r.quietRound("b", "a", r.core("b").Round(), electionTimeout)
	r.requireLease("b", false, "the request may still be on its way")
}

// M6: a lease needs both halves of a joint configuration, and answers under another configuration do not count.
//
// Scenario M6.
func TestLeaseNeedsBothHalves(t *testing.T) {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.addJoiners("d e")
	r.startAll()
	r.elect("a")
	r.pass(2 * heartbeatInterval)
	r.requireLease("a", true, "b and c have answered")
	r.partition("a b c", "d e")
	r.change("a", 0, r.adds("d"), r.adds("e"), removes("b"), removes("c"))
	r.drain()
	require.True(t, r.core("a").Configuration().IsJoint())
	r.requireLease("a", false, "others count now")
	r.pass(2 * heartbeatInterval)
	r.requireLease("a", false, "one half has answered")
	r.heal()
	r.pass(4 * heartbeatInterval)
	require.False(t, r.core("a").Configuration().IsJoint())
}

// M6: the same holds if no member is added, so that no round begins.
//
// Scenario M6.
func TestLeaseEndsWithTheConfiguration(t *testing.T) {
	r := leaseCluster(t)
	r.partition("a", "b c")
	round := r.core("a").Round()
	r.change("a", 0, removes("b"), removes("c"))
	require.True(t, r.core("a").Configuration().IsJoint())
	require.Equal(t, round, r.core("a").Round())
	r.requireLease("a", false, "others count now")
}

// LS5: a read by lease relies on a clock. So it does not serve a later ReadConfirmed, whatever that read's
// MaxStaleness.
//
// Scenario LS5.
func TestBoundedReadsThatAreConfirmedUseNoLease(t *testing.T) {
	r := leaseLeader(t)
	r.quietRound("b", "a", r.core("b").Round(), electionTimeout)
	r.requireLease("b", true, "a has answered")
	require.True(t, r.readAs("b", proto.ReadOptions{MaxStaleness: heartbeatInterval}).ended)
	o := r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: heartbeatInterval})
	require.False(t, o.ended, "only a clock rules out another leader")
	r.quietRound("b", "c", r.core("b").Round(), electionTimeout)
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.True(t, r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: heartbeatInterval}).ended, "a round has confirmed it")
}

// LS5: a question about a read that must not rely on clocks is answered by a round.
//
// Scenario LS5.
func TestQuestionsAboutConfirmedReadsUseNoLease(t *testing.T) {
	r := leaseLeader(t)
	r.quietRound("b", "a", r.core("b").Round(), electionTimeout)
	r.requireLease("b", true, "a has answered")
	ask := func(level proto.ReadLevel) *pendingResponse {
		return r.ask("a", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex, Payload: []byte{byte(level)}})
	}
	require.True(t, ask(proto.ReadLinearizable).done)
	confirmed := ask(proto.ReadConfirmed)
	require.False(t, confirmed.done, "the lease must not answer it")
	r.answerRound("b", "c", r.core("b").Round())
	require.True(t, confirmed.done)
}

// LS5: a question has the strictest level of the reads that share it, in whatever order they arrive.
//
// Scenario LS5.
func TestQuestionsAreForTheStrictest(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.drain()
	r.readIndex("b")
	asked := takeSent[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	require.Equal(t, []byte{byte(proto.ReadLinearizable)}, asked[0].Payload)
	r.readIndex("b")
	r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed})
	r.readIndex("b")
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	asked = takeSent[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	require.Equal(t, []byte{byte(proto.ReadConfirmed)}, asked[0].Payload)
}

// LS5: an answer that may rely on the leader's lease does not serve ReadConfirmed, whatever its MaxStaleness.
//
// Scenario LS5.
func TestAnswersByTheClockAreNoRounds(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.drain()
	first := r.readIndex("b")
	asked := takeSent[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.True(t, first.ended)
	require.True(t, r.readAs("b", proto.ReadOptions{MaxStaleness: time.Hour}).ended)
	require.False(t, r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: time.Hour}).ended)
}
