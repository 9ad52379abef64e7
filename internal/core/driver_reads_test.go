package core

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// Reads that do not go through the log (thesis §6.4): see R and LS in
// internal/test/scenarios.md.

// readIndex begins a read at a node.
func (r *rig) readIndex(id proto.NodeID) *decision {
	o := new(decision)
	r.do(id, &ReadWait{Done: o.end(r.t)})
	return o
}

// answerRound answers a leader's round of heartbeats for a puppet.
func (r *rig) answerRound(leader, follower proto.NodeID, round uint64) {
	term := r.core(leader).currentTerm
	r.do(leader, heartbeatAnswered(follower, term, &proto.HeartbeatResponse{Term: term, Round: round, Incarnation: r.nodes[follower].incarnation}, nil))
}

// requireIdle requires that no read waits, and that nothing is left of earlier reads.
func (r *rig) requireIdle(id proto.NodeID) {
	reads := r.node(id).driver.reads
	require.Zero(r.t, reads.count)
	require.Empty(r.t, reads.batches)
	require.Empty(r.t, reads.applies)
	require.Empty(r.t, reads.cancelled)
}

// settledLeader returns a rig in which b leads two puppets, a and c, and has committed an
// entry of its own.
func settledLeader(t *testing.T) *rig {
	r := leading(t, at{log: "1 1 2", term: 2, commit: 1})
	r.settle()
	r.acknowledge("b", "a", 4)
	r.settle()
	require.Equal(t, proto.Index(4), r.core("b").commitIndex)
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// R1: a new leader knows what is committed once it has committed an entry of its own term.
func TestR1NewLeaderWaitsForItsFirstCommit(t *testing.T) {
	r := leading(t, at{log: "1 1 2", term: 2, commit: 1})
	r.settle()
	o := r.readIndex("b")
	r.answerRound("b", "a", r.core("b").round)
	r.answerRound("b", "c", r.core("b").round)
	require.False(t, o.ended, "entry 3 may have been acknowledged")
	r.acknowledge("b", "a", 4)
	r.settle()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Equal(t, proto.Index(4), o.index)
	r.requireIdle("b")
}

// R2: a leader that others have replaced does not answer, ever.
func TestR2PartitionedLeaderDoesNotAnswer(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.isolate("a")
	r.quiet()
	for _, p := range r.core("a").peers {
		p.contact = r.now // else it would step down by its clock alone
	}
	r.timeOut("b")
	r.settle()
	require.Equal(t, proto.Leader, r.core("b").role)
	written := r.propose("b", "x=2")[0]
	r.settle()
	require.NoError(t, written.err)
	require.Equal(t, proto.Leader, r.core("a").role)
	o := r.readIndex("a")
	r.pass(wait / 2)
	require.False(t, o.ended)
	r.pass(wait)
	require.True(t, o.ended)
	require.ErrorIs(t, o.err, proto.ErrNotLeader)
	r.heal()
	r.requireHealthy()
	r.requireIdle("a")
}

// R3: rounds that began before a read say nothing about what was committed before it.
func TestR3OlderRoundsConfirmNothing(t *testing.T) {
	r := settledLeader(t)
	r.now += beat
	r.do("b")
	before := r.core("b").round
	o := r.readIndex("b")
	require.Equal(t, before+1, r.core("b").round, "the read does not wait for the next interval")
	r.answerRound("b", "a", before)
	r.answerRound("b", "c", before)
	require.False(t, o.ended)
	r.answerRound("b", "c", before+1)
	require.True(t, o.ended)
	require.NoError(t, o.err)
}

// R3: many reads share a round. Reads that arrive while one is under way share the next.
func TestR3ReadsShareRounds(t *testing.T) {
	r := settledLeader(t)
	var first, second []*decision
	for range 3 {
		first = append(first, r.readIndex("b"))
	}
	require.Len(t, mail[*proto.Heartbeat](r, "b", "a"), 1)
	one := r.core("b").round
	r.answerRound("b", "a", one)
	require.True(t, first[0].ended)
	require.False(t, first[1].ended, "it came after the round had begun")
	require.Len(t, mail[*proto.Heartbeat](r, "b", "a"), 1, "the others share the next")
	second = append(second, r.readIndex("b"))
	require.Empty(t, mail[*proto.Heartbeat](r, "b", "a"))
	r.answerRound("b", "c", one+1)
	require.True(t, first[1].ended && first[2].ended)
	require.False(t, second[0].ended)
	r.answerRound("b", "c", one+2)
	require.True(t, second[0].ended)
	require.Nil(t, r.node("b").saving, "nothing is written for a read")
	r.requireIdle("b")
}

// R3: the next heartbeats replace a lost round.
func TestR3LostRound(t *testing.T) {
	r := settledLeader(t)
	one := r.readIndex("b")
	two := r.readIndex("b")
	r.take("b", "a")
	r.take("b", "c")
	r.now += beat
	r.do("b")
	round := mail[*proto.Heartbeat](r, "b", "a")[0].Round
	r.answerRound("b", "a", round)
	require.True(t, one.ended && two.ended)
	r.requireIdle("b")
}

// R3: the only voter needs no round.
func TestR3OnlyVoterAnswersAtOnce(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	r.settle()
	r.isolate("b")
	round := r.core("a").round
	o := r.readIndex("a")
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Equal(t, round, r.core("a").round)
}

// jointLeader returns a rig in which a leads in a joint phase from a, b and c to a, d and e. d and e are cut off.
func jointLeader(t *testing.T) *rig {
	r := withJoiners(t, "a b c", "d e")
	r.part("a b c", "d e")
	r.change("a", 0, r.adds("d"), r.adds("e"), removes("b"), removes("c"))
	r.settle()
	require.True(t, r.core("a").configuration.IsJoint())
	return r
}

// M6: in a joint phase both halves must confirm the leader.
func TestM6ReadsNeedBothHalves(t *testing.T) {
	r := jointLeader(t)
	o := r.readIndex("a")
	r.settle()
	require.Equal(t, r.core("a").round, r.core("a").peer("b").answered)
	require.False(t, o.ended)
	r.heal()
	r.pass(2 * beat)
	require.True(t, o.ended)
	require.NoError(t, o.err)
}

// R6: a confirmed read waits until the state machine has applied its index.
func TestR6ReadsWaitForTheStateMachine(t *testing.T) {
	r := settledLeader(t)
	r.node("b").slow = true
	r.propose("b", "x", "y")
	r.settle()
	r.acknowledge("b", "a", 6)
	require.Equal(t, proto.Index(4), r.node("b").driver.applied)
	o := r.readIndex("b")
	r.answerRound("b", "a", r.core("b").round)
	require.False(t, o.ended)
	r.apply("b")
	require.True(t, o.ended)
	require.Equal(t, proto.Index(6), o.index)
	require.Equal(t, []string{"2@1", "3@2", "x", "y"}, r.node("b").machine.commands)
	r.requireIdle("b")
}

// R7: waiting reads are bounded, and end with the leadership. Cancelled reads are dropped.
func TestR7WaitingReadsAreBounded(t *testing.T) {
	r := settledLeader(t)
	var events []Event
	overloaded, lost := 0, 0
	for i := range MaxReads + 10 {
		events = append(events, &ReadWait{Done: func(_ proto.Index, err error) {
			if i < MaxReads {
				r.must(errors.Is(err, proto.ErrNotLeader), "read %d ends with %v", i, err)
				lost++
			} else {
				r.must(errors.Is(err, proto.ErrOverloaded), "read %d ends with %v", i, err)
				overloaded++
			}
		}})
	}
	r.do("b", events...)
	require.Equal(t, 10, overloaded)
	require.Equal(t, MaxReads, r.node("b").driver.reads.count)
	for i := range 100 {
		r.do("b", ReadCancelled{events[i].(*ReadWait)})
	}
	require.Equal(t, MaxReads-100, r.node("b").driver.reads.count)
	r.now += wait
	r.do("b")
	require.Equal(t, proto.Follower, r.core("b").role)
	require.Equal(t, MaxReads-100, lost)
	r.requireIdle("b")
}

// leaseLeader is like committedLeader, with leases.
func leasing(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.startAt("b", at{log: "1 1 2", term: 2, commit: 1})
	r.crown("b")
	r.settle()
	r.acknowledge("b", "a", 4)
	r.settle()
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// withLease turns on leases, for clocks that differ by up to a tenth.
func withLease(s *Settings) { s.Lease = s.ElectionTimeout * 9 / 10 }

// quietRound answers a round for a stub that promises a quiet period.
func (r *rig) quietRound(leader, follower proto.NodeID, round uint64, quiet time.Duration) {
	term := r.core(leader).currentTerm
	r.do(leader, heartbeatAnswered(follower, term, &proto.HeartbeatResponse{Term: term, Round: round, Incarnation: r.nodes[follower].incarnation, Quiet: uint64(quiet)}, nil))
}

// requireLease requires that a read is answered at once, or that it is not.
func (r *rig) requireLease(id proto.NodeID, held bool, why string) {
	r.t.Helper()
	require.Equal(r.t, held, r.now < r.node(id).driver.leaseEnd(), "as readers see it: %s", why)
	round := r.core(id).round
	o := r.readIndex(id)
	require.Equal(r.t, held, o.ended, why)
	if held {
		require.NoError(r.t, o.err)
		require.Equal(r.t, round, r.core(id).round, "no round is started")
	}
}

// LS1: the lease counts from when the round was sent, however late the answer is.
func TestLS1LeaseCountsFromTheSending(t *testing.T) {
	r := leasing(t)
	sent, round := r.now, r.core("b").round
	r.now += wait * 8 / 10
	r.quietRound("b", "a", round, wait)
	r.requireLease("b", true, "the answer has come in time")
	r.now = sent + wait*9/10 - 1
	r.requireLease("b", true, "it still holds")
	r.now++
	r.requireLease("b", false, "on a fast clock the followers' quiet period may be over")
}

// LS1: the same holds if another round has been sent since, which a read may do at any time.
func TestLS1LeaseCountsFromTheRoundThatIsAnswered(t *testing.T) {
	r := leasing(t)
	first, sent := r.core("b").round, r.now
	r.now += beat
	r.do("b")
	require.Greater(t, r.core("b").round, first)
	r.quietRound("b", "a", first, wait)
	require.Equal(t, sent+r.core("b").settings.Lease, r.node("b").driver.leaseEnd())
}

// leaseCluster returns three running nodes, of which a leads and has a lease.
func leasingAlive(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.tune = withLease
	for _, id := range r.ids {
		r.start(id)
	}
	r.elect("a")
	r.pass(2 * beat)
	r.requireLease("a", true, "all have answered")
	return r
}

// LS2: a leader that was paused gets a read before any tick.
func TestLS2FrozenLeaderDoesNotAnswer(t *testing.T) {
	r := leasingAlive(t)
	r.node("a").frozen = true
	r.passUntil(10*wait, "another leader", func() bool { return r.leader() != "a" })
	require.NoError(t, r.propose(r.leader(), "x=2")[0].err)
	r.settle()
	r.node("a").frozen = false
	o := r.readIndex("a")
	require.ErrorIs(t, o.err, proto.ErrNotLeader, "its own clock says that no majority was in contact")
	r.requireHealthy()
}

// LS2: the lease ends before the leader steps down. From then on a read needs a round.
func TestLS2LeaseEndsBeforeTheLeadership(t *testing.T) {
	r := leasing(t)
	round := r.core("b").round
	r.quietRound("b", "a", round, wait)
	r.now += wait * 9 / 10
	o := r.readIndex("b")
	require.Equal(t, proto.Leader, r.core("b").role)
	require.False(t, o.ended)
	r.quietRound("b", "a", r.core("b").round, wait)
	require.True(t, o.ended, "it goes on as without a lease")
	require.NoError(t, o.err)
	r.requireLease("b", true, "and the lease is renewed")
}

// LS5: a voter whose quiet period is shorter than the leader assumes does not count.
func TestLS5ShorterQuietDoesNotCount(t *testing.T) {
	r := leasing(t)
	round := r.core("b").round
	r.quietRound("b", "a", round, wait-1)
	r.requireLease("b", false, "a is quiet for less than the leader thinks")
	r.quietRound("b", "c", round, wait)
	r.requireLease("b", true, "c is a majority with the leader")
}

// LS5: as long as the clocks are within the bound, no follower votes while an isolated leader has its lease. The
// follower has the rig's clock here, and the leader's is slower.
func TestLS5NobodyVotesDuringALease(t *testing.T) {
	r := leasing(t)
	r.startAt("a", at{log: "1 1 2", term: 3, commit: 1})
	heard := r.now
	r.askHeartbeat("b", "a", proto.Heartbeat{Term: 3, Round: 1})
	for _, preVote := range []bool{true, false} {
		r.now = heard + wait - 1 // 0.9 of that for the leader
		require.False(t, r.askVote("c", "a", proto.VoteRequest{Term: 4, LastLogIndex: 9, LastLogTerm: 3, PreVote: preVote}).VoteGranted)
	}
	// A late answer to an earlier pre-vote shows a later term.
	r.do("a", voteAnswered("c", 4, true, &proto.VoteResponse{Term: 6, PreVote: true, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, proto.Term(6), r.core("a").currentTerm)
	require.False(t, r.askVote("c", "a", proto.VoteRequest{Term: 7, LastLogIndex: 9, LastLogTerm: 3}).VoteGranted, "it has promised a quiet period")
	r.now++
	require.True(t, r.askVote("c", "a", proto.VoteRequest{Term: 7, LastLogIndex: 9, LastLogTerm: 3}).VoteGranted)
}

// R1: a lease does not apply before the leader has committed an entry of its own term.
func TestR1NoLeaseBeforeTheFirstCommit(t *testing.T) {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.startAt("b", at{log: "1 1 2", term: 2, commit: 1})
	r.crown("b")
	r.settle()
	r.quietRound("b", "a", r.core("b").round, wait)
	r.requireLease("b", false, "entry 3 may have been acknowledged")
	r.acknowledge("b", "a", 4)
	r.settle()
	r.requireLease("b", true, "the round has been answered")
}

// T3: the lease ends once a successor is asked to campaign, and does not return if the successor declines.
func TestT3NoLeaseOnceASuccessorIsAsked(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	r.transfer("b", "c")
	r.requireLease("b", true, "c lacks an entry, and is not asked yet")
	r.acknowledge("b", "c", 4)
	require.Len(t, mail[*proto.TimeoutNow](r, "b", "c"), 1)
	r.requireLease("b", false, "c may win at once")
	r.do("b", timeoutNowAnswered("c", 3, &proto.TimeoutNowResponse{Term: 3, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, proto.Leader, r.core("b").role)
	r.quietRound("b", "a", r.core("b").round, wait)
	r.requireLease("b", false, "the request may still be on its way")
}

// T3: the successor wins and commits while the lease would still hold, and the old leader does not know.
func TestT3SuccessorCommitsDuringTheLease(t *testing.T) {
	r := leasingAlive(t)
	r.hold("b", "a")
	r.transfer("a", "b")
	r.settle()
	require.Equal(t, proto.Leader, r.core("b").role)
	r.isolate("a")
	written := r.propose("b", "x=2")[0]
	r.settle()
	require.True(t, written.ended)
	require.NoError(t, written.err)
	require.Equal(t, proto.Leader, r.core("a").role)
	leased, confirmed := r.readIndex("a"), r.readAs("a", proto.ReadOptions{Level: proto.ReadConfirmed})
	require.False(t, leased.ended || confirmed.ended)
	r.pass(2 * wait)
	require.ErrorIs(t, leased.err, proto.ErrNotLeader)
	require.ErrorIs(t, confirmed.err, proto.ErrNotLeader)
	r.heal()
	r.requireHealthy()
}

// M6: a lease needs both halves of a joint configuration, and answers under another configuration do not count.
func TestM6LeaseNeedsBothHalves(t *testing.T) {
	r := newRig(t, "a b c")
	r.tune = withLease
	r.addJoiners("d e")
	for _, id := range r.ids {
		r.start(id)
	}
	r.elect("a")
	r.pass(2 * beat)
	r.requireLease("a", true, "b and c have answered")
	r.part("a b c", "d e")
	r.change("a", 0, r.adds("d"), r.adds("e"), removes("b"), removes("c"))
	r.settle()
	require.True(t, r.core("a").configuration.IsJoint())
	r.requireLease("a", false, "others count now")
	r.pass(2 * beat)
	r.requireLease("a", false, "one half has answered")
	r.heal()
	r.pass(4 * beat)
	require.False(t, r.core("a").configuration.IsJoint())
}

// M6: the same holds if no member is added, so that no round begins.
func TestM6LeaseEndsWithTheConfiguration(t *testing.T) {
	r := leasingAlive(t)
	r.part("a", "b c")
	round := r.core("a").round
	r.change("a", 0, removes("b"), removes("c"))
	require.True(t, r.core("a").configuration.IsJoint())
	require.Equal(t, round, r.core("a").round)
	r.requireLease("a", false, "others count now")
}

// readAs begins a read with options at a node.
func (r *rig) readAs(id proto.NodeID, options proto.ReadOptions) *decision {
	o := new(decision)
	r.do(id, &ReadWait{Options: options, Done: o.end(r.t)})
	return o
}

// A local read sends no message. With MinIndex it waits until that entry is applied.
func TestLocalReads(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.isolate("c")
	written := r.propose("a", "x")[0]
	r.settle()
	index := written.result.Index
	require.NotZero(t, index)
	o := r.readAs("c", proto.ReadOptions{Level: proto.ReadLocal})
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Equal(t, index-1, o.index, "it may miss what others have")
	hopeless := &ReadWait{Options: proto.ReadOptions{Level: proto.ReadLocal, MinIndex: math.MaxUint64}}
	r.do("c", hopeless)
	o = r.readAs("c", proto.ReadOptions{Level: proto.ReadLocal, MinIndex: index})
	require.False(t, o.ended)
	r.heal()
	r.pass(2 * beat)
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.GreaterOrEqual(t, o.index, index)
	r.do("c", ReadCancelled{hopeless})
	r.requireIdle("c")
}

// A read with MaxStaleness needs no round while the last confirmed read is recent enough. It waits until the index
// of that read is applied.
func TestReadsOfBoundedStaleness(t *testing.T) {
	r := settledLeader(t)
	bounded := proto.ReadOptions{MaxStaleness: beat}
	o := r.readAs("b", bounded)
	require.False(t, o.ended, "nothing is known yet")
	r.now += beat / 4
	r.answerRound("b", "a", r.core("b").round)
	require.True(t, o.ended)
	r.now += beat * 3 / 4
	require.True(t, r.readAs("b", bounded).ended, "the first read is recent enough")
	round := r.core("b").round
	require.False(t, r.readAs("b", proto.ReadOptions{}).ended)
	require.Equal(t, round+1, r.core("b").round)
	r.now++
	require.False(t, r.readAs("b", bounded).ended, "the first read is too old, although its answer is not")
	r.answerRound("b", "a", r.core("b").round)
	require.True(t, r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: time.Hour}).ended)
}

// The staleness of a follower counts from when it asked, not from its last contact with the leader.
func TestFollowersReadsOfBoundedStaleness(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	bounded := proto.ReadOptions{MaxStaleness: beat}
	first := r.readAs("b", bounded)
	asked := mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.now += beat / 2
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: r.core("a").currentTerm, Round: r.core("a").round})
	r.now += beat / 2
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.True(t, first.ended)
	require.True(t, r.readAs("b", bounded).ended)
	r.now++
	require.False(t, r.readAs("b", bounded).ended, "the question is too old, although its answer is not")
}

// LS5: a read by lease relies on a clock. So it does not serve a later ReadConfirmed, whatever that read's
// MaxStaleness.
func TestLS5BoundedReadsThatAreConfirmedUseNoLease(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	r.requireLease("b", true, "a has answered")
	require.True(t, r.readAs("b", proto.ReadOptions{MaxStaleness: beat}).ended)
	o := r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: beat})
	require.False(t, o.ended, "only a clock rules out another leader")
	r.quietRound("b", "c", r.core("b").round, wait)
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.True(t, r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: beat}).ended, "a round has confirmed it")
}

// ReadConfirmed gets a round even while the lease holds.
func TestConfirmedReadsNeedNoLease(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	r.requireLease("b", true, "it is held")
	o := r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed})
	require.False(t, o.ended)
	r.answerRound("b", "c", r.core("b").round)
	require.True(t, o.ended)
}

// R6: a follower asks the leader for the read index, and waits until it has applied that. It also waits after a
// restart, although it had applied more before.
func TestR6FollowerReadsWhatItHasApplied(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	r.node("b").slow = true
	r.propose("a", "x")
	r.settle()
	o := r.readIndex("b")
	r.settle()
	require.False(t, o.ended, "it is confirmed, and x is not applied here")
	r.node("b").slow = false
	r.settle()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Contains(t, r.node("b").machine.commands, "x")

	r.restart("b")
	r.node("b").slow = true
	r.pass(beat)
	o = r.readIndex("b")
	r.settle()
	require.False(t, o.ended)
	r.node("b").slow = false
	r.settle()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Contains(t, r.node("b").machine.commands, "x")
	r.requireIdle("a")
	r.requireIdle("b")
}

// R3: reads of a follower share a question to the leader. One that is on its way covers
// none that come later.
func TestR3FollowersReadsShareQuestions(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	one := r.readIndex("b")
	two, three := r.readIndex("b"), r.readIndex("b")
	asked := mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1, "the others wait for the next")
	r.propose("a", "x")
	r.settle()
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.True(t, one.ended)
	require.False(t, two.ended || three.ended)
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil)) // once more
	require.False(t, two.ended || three.ended)
	r.settle()
	require.True(t, two.ended && three.ended)
	require.Equal(t, proto.Index(3), two.index)
	r.requireIdle("b")
}

// R3: questions of several members share a round. The last one sees what was committed since the first.
func TestR3LaterQuestionSeesWhatWasCommittedSince(t *testing.T) {
	r := settledLeader(t)
	r.readIndex("b") // its round is under way
	first := r.ask("a", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex})
	r.propose("b", "x")
	r.settle()
	r.acknowledge("b", "a", 5)
	r.settle()
	require.Equal(t, proto.Index(5), r.core("b").commitIndex)
	second := r.ask("c", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex})
	r.answerRound("b", "a", r.core("b").round) // and the next begins
	require.False(t, first.done || second.done)
	r.answerRound("b", "a", r.core("b").round)
	require.Equal(t, &proto.ForwardResponse{Index: 5}, answerOf[*proto.ForwardResponse](r, second))
	require.True(t, first.done)
}

// LS5: a question about a read that must not rely on clocks is answered by a round.
func TestLS5QuestionsAboutConfirmedReadsUseNoLease(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	r.requireLease("b", true, "a has answered")
	ask := func(level proto.ReadLevel) *given {
		return r.ask("a", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex, Payload: []byte{byte(level)}})
	}
	require.True(t, ask(proto.ReadLinearizable).done)
	confirmed := ask(proto.ReadConfirmed)
	require.False(t, confirmed.done, "the lease must not answer it")
	r.answerRound("b", "c", r.core("b").round)
	require.True(t, confirmed.done)
}

// LS5: a question has the strictest level of the reads that share it, in whatever order they arrive.
func TestLS5QuestionsAreForTheStrictest(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	r.readIndex("b")
	asked := mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	require.Equal(t, proto.ReadLinearizable, readOptionsIn(asked[0]).Level)
	r.readIndex("b")
	r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed})
	r.readIndex("b")
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	asked = mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	require.Equal(t, proto.ReadConfirmed, readOptionsIn(asked[0]).Level)
}

// LS5: an answer that may rely on the leader's lease does not serve ReadConfirmed, whatever its MaxStaleness.
func TestLS5AnswersByTheClockAreNoRounds(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	first := r.readIndex("b")
	asked := mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.True(t, first.ended)
	require.True(t, r.readAs("b", proto.ReadOptions{MaxStaleness: time.Hour}).ended)
	require.False(t, r.readAs("b", proto.ReadOptions{Level: proto.ReadConfirmed, MaxStaleness: time.Hour}).ended)
}

// R3: after a read is cancelled, the answer to its question does not confirm a later read.
func TestR3ReadersThatLeave(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.settle()
	first := &ReadWait{Done: func(proto.Index, error) { require.Fail(t, "it was cancelled") }}
	r.do("b", first)
	second := r.readIndex("b")
	r.do("b", ReadCancelled{first})
	asked := mail[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.False(t, second.ended, "the question left before it came")
	r.settle()
	require.True(t, second.ended)
	require.NoError(t, second.err)
	r.requireIdle("b")
}

// R7: cancelled readers of a group are not counted, and the group is dropped with the last of them.
func TestR7WhoLeavesAGroupIsNotCounted(t *testing.T) {
	for _, id := range []proto.NodeID{"a", "b"} {
		r := newCluster(t, "a b c")
		r.elect("a")
		r.settle()
		ends := 0
		group := &ReadWait{Others: 4, Done: func(proto.Index, error) { ends++ }}
		r.do(id, group)
		waiting := &r.node(id).driver.reads
		require.Equal(t, 5, waiting.count)
		r.do(id, ReadCancelled{group}, ReadCancelled{group})
		require.Equal(t, 3, waiting.count)
		require.Len(t, waiting.batches[0].waiting, 1)
		r.do(id, ReadCancelled{group}, ReadCancelled{group})
		r.do(id, ReadCancelled{group})
		require.Zero(t, waiting.count)
		require.Empty(t, waiting.batches[0].waiting)
		r.settle()
		require.Zero(t, ends)
		r.requireIdle(id)

		group = &ReadWait{Others: 4, Done: func(proto.Index, error) { ends++ }}
		r.do(id, group)
		r.do(id, ReadCancelled{group})
		r.settle()
		require.Equal(t, 1, ends)
		r.requireIdle(id)
	}
}

// R2: the follower of a deposed leader gets no read confirmed. Its read ends as soon as it follows another leader.
func TestR2FollowerOfAPartitionedLeader(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.part("a b", "c d e")
	r.quiet()
	for _, p := range r.core("a").peers {
		p.contact = r.now // else it would step down by its clock alone
	}
	r.timeOut("c")
	r.settle()
	require.Equal(t, proto.Leader, r.core("c").role)
	r.propose("c", "x=2")
	r.settle()
	o := r.readIndex("b")
	r.settle()
	require.False(t, o.ended)
	r.heal()
	r.part("a", "b c d e")
	r.passUntil(10*wait, "b follows c", func() bool { return r.core("b").leader == "c" })
	require.True(t, o.ended)
	require.ErrorIs(t, o.err, proto.ErrNotLeader)
	o = r.readIndex("b")
	r.settle()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Contains(t, r.node("b").machine.commands, "x=2")
	r.heal()
	r.requireHealthy()
	r.requireIdle("a")
	r.requireIdle("b")
}

// A leader answers a follower's read as it would its own. Any other node names the leader.
func TestForwardedReads(t *testing.T) {
	r := settledLeader(t)
	answer := r.ask("a", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex})
	require.False(t, answer.done)
	r.answerRound("b", "c", r.core("b").round)
	require.Equal(t, &proto.ForwardResponse{Index: 4}, answerOf[*proto.ForwardResponse](r, answer))
	unknown := r.ask("a", "b", &proto.ForwardRequest{Kind: 77})
	require.ErrorIs(t, unknown.err, proto.ErrUnsupported)

	f := follower(t, at{log: "1 1", term: 2})
	f.askHeartbeat("a", "b", proto.Heartbeat{Term: 2, LeaderAddress: "a.example:1"})
	response := answerOf[*proto.ForwardResponse](f, f.ask("c", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex}))
	require.Equal(t, proto.CodeNotLeader, response.Code)
	require.Equal(t, proto.NodeID("a"), response.Leader)
	require.Equal(t, "a.example:1", response.Address)
}

// R6: readers see no lease while a committed entry is unapplied, because only the loop waits for the state
// machine.
func TestR6LeaseViewWaitsForTheStateMachine(t *testing.T) {
	r := leasing(t)
	r.quietRound("b", "a", r.core("b").round, wait)
	d := r.node("b").driver
	require.Greater(t, d.leaseEnd(), r.now)
	d.applied--
	require.Zero(t, d.leaseEnd())
}

func TestReadsThatShareARoundAllocateLittle(t *testing.T) {
	round := func(reads int) float64 {
		r := settledLeader(t)
		d := r.node("b").driver
		d.verify = false
		term, incarnation := r.core("b").currentTerm, r.nodes["a"].incarnation
		ended := 0
		var events []Event
		for range reads {
			events = append(events, &ReadWait{Done: func(proto.Index, error) { ended++ }})
		}
		return testing.AllocsPerRun(100, func() {
			ended = 0
			d.Advance(r.now, events, nil)
			w := d.Advance(r.now, []Event{heartbeatAnswered("a", term, &proto.HeartbeatResponse{Term: term, Round: d.core.round, Incarnation: incarnation}, nil)}, nil)
			for _, o := range w.Outcomes {
				o.Done(o.Index, o.Err)
			}
			require.Equal(t, reads, ended)
		})
	}
	require.InDelta(t, round(1), round(256), 3, "reads that share a round")
}
