package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// W1: a voter returns with an empty disk, as a founding member or with Join. All members count it again once it
// has been removed and added.
//
// Scenario W1.
func TestWipedVoterCountsOnceItIsAddedAgain(t *testing.T) {
	for _, joins := range []bool{false, true} {
		r := newFounding(t, "a b c d")
		r.elect("a")
		r.pass(heartbeatInterval) // the log names them all now
		known := r.core("a").Commit()
		r.wipe("d")
		r.node("d").joins = joins
		r.start("d")
		r.isolate("c")
		r.propose("a", "x")
		r.pass(electionTimeout / 2)
		require.Equal(t, joins, r.up("d"))
		require.Equal(t, known, r.core("a").Commit(), "two of four have it")
		r.timeOut("b")
		r.grantFrom("b", "d")
		r.drain()
		require.NotEqual(t, proto.Leader, r.core("b").Role())
		r.heal()
		r.pass(10 * electionTimeout)
		leader := r.leader()
		require.NotEmpty(t, leader)
		if joins {
			require.Contains(t, r.reason(leader), "refuses messages from d")
			require.Contains(t, r.reason("d"),
				"this node refuses messages from "+string(leader)+": incarnation mismatch: node d has lost its data, or has another data directory (incarnation ")
		} else {
			require.ErrorIs(t, r.node("d").failure, proto.ErrOtherDisk)
		}
		require.ErrorIs(t, r.transfer(leader, "d").err, proto.ErrTransferFailed)
		require.Nil(t, r.core(leader).Handover(), "no handover to a member that does not count")

		removed := r.change(leader, 0, removes("d"))
		r.pass(2 * electionTimeout)
		require.NoError(t, removed.err)
		require.Empty(t, r.reason(leader), "it is no member any more")
		r.node("d").joins = true
		if !joins {
			r.wipe("d")
			r.start("d")
		}
		added := r.change(leader, 0, r.adds("d"))
		r.pass(2 * electionTimeout)
		require.True(t, added.ended)
		require.NoError(t, added.err)
		r.requireHealthy()
		require.Equal(t, "a b c d", r.membersOf("d"))

		// Each of the others counts it, and is counted by it.
		for _, id := range []proto.NodeID{"b", "c", "d", "a"} {
			r.elect(id)
		}
		r.requireHealthy()
	}
}

// W1: what a node keeps of members does not pile up when they come and go, though the log is
// never compacted.
//
// Scenario W1.
func TestRecordsOfRemovedMembersGo(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	for range testenv.Size(10, 50) {
		r.node("d").incarnation += 2
		for _, change := range []proto.MemberChange{r.addsLearner("d"), removes("d")} {
			o := r.change("a", 0, change)
			r.pass(heartbeatInterval)
			require.True(t, o.ended && o.err == nil, "%v", o)
		}
	}
	r.pass(20 * electionTimeout)
	for _, id := range []proto.NodeID{"a", "b", "c"} {
		state := r.hardState(id)
		require.Len(t, state.Contacts, 2)
		require.LessOrEqual(t, len(state.Configurations), 3)
		require.LessOrEqual(t, len(earlier(r.core(id))), 2)
		require.LessOrEqual(t, len(r.node(id).addresses), 4)
	}
}

// M11: the sole voter restarts, and its learner has lost its disk meanwhile. The leader has no answer from it yet
// and must not promote it, or no node could lead again.
//
// Scenario M11.
func TestPromotionOfALearnerThatLostItsDisk(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	r.drain()
	r.wipe("b")
	r.restart("a")
	r.elect("a")
	o := r.change("a", 0, r.promotes("b"))
	require.False(t, o.ended, "it waits for an answer")
	r.start("b")
	r.pass(4 * electionTimeout)
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	done := r.propose("a", "x")[0]
	r.drain()
	require.True(t, done.ended && done.err == nil, "%v", done)
}

// readdedWithNewDisk returns a rig in which the leader b has removed c and added it with another disk.
func readdedWithNewDisk(t *testing.T) (r *rig, before uint64) {
	r = withLeader(t, nodeState{log: "1", term: 1, commit: 1})
	r.finishWrite("b")
	r.acknowledge("b", "a", 2)
	r.change("b", 0, removes("c"))
	r.finishWrite("b")
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").Commit())
	before = r.nodes["c"].incarnation
	r.nodes["c"].incarnation++
	r.change("b", 0, r.adds("c"))
	r.finishWrite("b")
	return r, before
}

// W1: an acknowledgement of the disk that is gone does not count for the one that has
// taken its place.
//
// Scenario W1.
func TestLateAnswerOfTheOldDisk(t *testing.T) {
	r, before := readdedWithNewDisk(t)
	term, round := r.core("b").Term(), r.core("b").Round()
	r.do("b",
		appendAnswered("c", term, &proto.AppendResponse{Term: term, Success: true, Match: 4, Incarnation: before}),
		heartbeatAnswered("c", term, &proto.HeartbeatResponse{Term: term, Round: round - 1, Incarnation: before}, nil))
	r.ask("c", "b", &proto.VoteRequest{Term: term + 1, LastLogIndex: 9, LastLogTerm: 1, PreVote: true})
	r.finishWrite("b")
	require.Equal(t, proto.Index(3), r.core("b").Commit())
	r.acknowledge("b", "c", 4)
	require.Equal(t, proto.Index(4), r.core("b").Commit())
}

// The founder of a cluster of one is removed, and added again with an empty disk. It must not lead alone while it
// replays the time when it was the only voter.
//
// Scenario W1.
func TestReaddedFounderDoesNotLeadAlone(t *testing.T) {
	r := newRig(t, "a")
	r.addJoiners("b c")
	r.tune = func(s *core.Settings) { s.MaxBatchBytes, s.MaxInflightMessages = 1, 1 }
	r.startAll()
	r.pass(heartbeatInterval)
	require.Equal(t, proto.Leader, r.core("a").Role())
	done := func(o *decision) {
		r.pass(2 * heartbeatInterval)
		require.True(t, o.ended)
		require.NoError(t, o.err)
	}
	done(r.change("a", 0, r.adds("b")))
	done(r.change("a", 0, r.adds("c")))
	done(r.transfer("a", "b"))
	done(r.change("b", 0, removes("a")))
	r.wipe("a")
	r.node("a").joins = true
	r.start("a")
	r.change("b", 0, r.addsLearner("a"))
	r.drainUntil(func() bool { return r.core("a").Configuration().Index > 0 })
	r.isolate("a")
	r.pass(4 * electionTimeout)
	require.NotEqual(t, proto.Leader, r.core("a").Role())
	r.restart("a")
	r.pass(heartbeatInterval)
	require.NotEqual(t, proto.Leader, r.core("a").Role())
	r.heal()
	r.pass(4 * electionTimeout)
	r.requireHealthy()
}

// W1: a member stops once it is certain that another disk has replaced it. That takes a later configuration than
// the one that names its disk, because a message about an earlier one may be late.
//
// Scenario W1.
func TestReplacedDiskStops(t *testing.T) {
	r := newFounding(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.change("a", 0, removes("c"))
	r.pass(heartbeatInterval)
	r.restart("b")
	term, present := r.core("b").Term(), r.core("b").Configuration()
	beats := func(term proto.Term, configuration proto.Index, founding uint64) *pendingResponse {
		return r.ask("a", "b", &proto.Heartbeat{
			Disk: 0xbb, Founding: founding, Contacts: []proto.Contact{{ID: "b", Incarnation: 0xbb}}, Term: term,
			Configuration: configuration,
		})
	}
	require.ErrorIs(t, beats(term, present.Index, present.Founding).err, proto.ErrOtherDisk)
	require.ErrorIs(t, beats(term-1, present.Index+1, present.Founding).err, proto.ErrOtherDisk, "that leader does not know that it was deposed")
	require.ErrorIs(t, beats(term, present.Index+1, 0).err, proto.ErrOtherDisk, "another cluster that version 0.1.0 has founded")
	late := &proto.Heartbeat{Disk: 0xbb, Founding: present.Founding, Term: term, Configuration: present.Index + 1}
	require.ErrorIs(t, r.ask("a", "b", late).err, proto.ErrOtherDisk, "the other disk has left, and this one was to be added")
	require.True(t, r.up("b"))
	require.ErrorIs(t, beats(term, present.Index+1, present.Founding).err, proto.ErrOtherDisk)
	require.ErrorIs(t, r.node("b").failure, proto.ErrOtherDisk)
}

// W1: a leader is no exception: it counts itself only if the log names its disk.
//
// Scenario W1.
func TestLeaderCountsByItsDisk(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1", term: 2})
	r.finishWrite("b")
	r.core("b").Configuration().Origins["b"] = proto.Origin{Incarnation: 0xbb}
	r.acknowledge("b", "a", 3)
	require.Zero(t, r.core("b").Commit())
	r.acknowledge("b", "c", 3)
	require.Equal(t, proto.Index(3), r.core("b").Commit())
}

// W1: a member is removed and added again at once, with another disk. A late refusal of a heartbeat for the old
// disk does not count against the new one.
//
// Scenario W1.
func TestLateRefusalOfTheOldDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	refusal := heartbeatAnswered("c", 2, nil, &proto.RemoteError{Peer: "c", Code: proto.CodeOtherDisk})
	r.change("a", 0, removes("c"))
	r.drain()
	r.node("c").incarnation += 2
	r.change("a", 0, r.adds("c"))
	r.do("a", refusal)
	require.False(t, r.core("a").Peer("c").HasOtherIncarnation())
	r.partition("a b", "c")
	r.pass(2 * electionTimeout)
	r.do("a", refusal)
	require.True(t, r.core("a").Peer("c").HasOtherIncarnation(), "a later refusal counts")
}

// A new member loses its disk between two attempts to add it. Its answer to the first attempt arrives during the
// second, and names a disk that is gone.
//
// Scenario W1.
func TestLateAnswerOfANewcomer(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	r.start("d")
	r.do("a", membership.ChangeRequested{Changes: []proto.MemberChange{r.adds("d")}, Done: new(decision).end(t)})
	first := r.takeDiskQueries()[0].LastLogIndex
	r.isolate("d")
	r.pass(11 * electionTimeout)
	before := r.node("d").incarnation
	r.wipe("d")
	r.start("d")
	r.heal()

	o := new(decision)
	r.do("a", membership.ChangeRequested{Changes: []proto.MemberChange{r.adds("d")}, Done: o.end(t)})
	r.do("a", diskAnswered("d", first, &proto.VoteResponse{PreVote: true, Incarnation: before}))
	r.answerDiskQueries("a")
	r.pass(2 * heartbeatInterval)
	require.True(t, o.ended && o.err == nil, "%v", o)
	require.Equal(t, r.node("d").incarnation, r.namedDisks("a")["d"])
}

// A question that ends because the address has changed says nothing about the node at the new one, so it is asked again.
//
// Scenario W1.
func TestQuestionIsRepeatedAfterAChangeOfTheAddress(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	r.start("d")
	o := new(decision)
	r.do("a", membership.IncarnationRequested{Member: r.member("d", proto.Voter), Purpose: membership.ForFirstAnswer, Done: o.end(t)})
	r.do("a", endOfCall("d", r.takeDiskQueries()[0], nil, proto.ErrAddressChanged))
	require.False(t, o.ended)
	r.pass(2 * heartbeatInterval)
	require.Equal(t, decision{ended: true, index: proto.Index(r.node("d").incarnation)}, *o)
}

// A member is removed, and added again with another disk. A late answer of the old disk does not count against the
// new one.
func TestLateAnswerDoesNotTurnANewcomerAway(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	late := heartbeatAnswered("c", 2, &proto.HeartbeatResponse{Term: 2, Round: 1, Incarnation: 0xa2, Quiet: uint64(electionTimeout)}, nil)
	r.change("a", 0, removes("c"))
	r.drain()
	r.node("c").incarnation += 2
	r.change("a", 0, r.addsLearner("c"))
	o := new(decision)
	r.do("a", membership.ObservationRequested{ID: "c", Goal: membership.IncarnationKnown, Done: o.end(t)})
	r.do("a", late)
	require.NoError(t, o.err, "AddVoter would fail and remove the new member")
	require.False(t, r.core("a").Peer("c").HasOtherIncarnation())
}

// W1: a vote is for an id and a disk. A member that does not know of its removal and its replacement may campaign
// in the same term. So may two processes of a founder.
//
// Scenario W1.
func TestVoteIsForOneDisk(t *testing.T) {
	r := newFounding(t, "a b c")
	r.pass(heartbeatInterval)
	first := r.node("b").incarnation
	for range 2 {
		asks := func(disk uint64) bool {
			r.node("b").incarnation = disk
			return r.askVote("b", "c", proto.VoteRequest{Term: 2, LastLogIndex: 1, LastLogTerm: 1,
				Disk: proto.AnyInitialMember, Transfer: true}).VoteGranted
		}
		require.True(t, asks(first))
		require.True(t, asks(first), "it asks again")
		require.False(t, asks(0xbb), "another disk asks, which knows nothing of the first one's vote")
		r.restart("c")
	}
}

// W1: three nodes are added to one at once. Two of them answer the leader, and lose their disks while it waits for
// the third. They must be asked again, or the joint phase would never end.
//
// Scenario W1.
func TestNewcomersThatLostTheirDisks(t *testing.T) {
	r := newCluster(t, "a")
	r.elect("a")
	r.addJoiners("d e f")
	r.start("d")
	r.start("e")
	o := new(decision)
	r.do("a", membership.ChangeRequested{Changes: []proto.MemberChange{r.adds("d"), r.adds("e"), r.adds("f")}, Done: o.end(t)})
	r.pass(2 * heartbeatInterval)
	require.False(t, o.ended, "%v", o)
	for _, id := range []proto.NodeID{"d", "e"} {
		r.wipe(id)
		r.start(id)
	}
	r.pass(5 * heartbeatInterval) // time for the leader to ask both again
	r.start("f")
	r.pass(20 * electionTimeout)
	require.True(t, o.ended && o.err == nil, "%v", o)
	r.requireHealthy()
}

// A member that returns with another disk does not count in any way, and the status says so.
//
// Scenario W1.
func TestMemberWithAnotherDiskDoesNotCount(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", nodeState{log: "1", term: 1})
	r.node("c").incarnation++
	r.timeOut("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.PreCandidate, r.core("b").Role())
	require.Contains(t, r.reason("b"), "refuses messages from c")
	require.Contains(t, r.reason("b"), "incarnation mismatch")
	r.grantFrom("b", "a")
	r.finishWrite("b")
	r.grantFrom("b", "c")
	require.Equal(t, proto.Candidate, r.core("b").Role())
	r.grantFrom("b", "a")
	require.Equal(t, proto.Leader, r.core("b").Role())
	r.finishWrite("b")
	r.acknowledge("b", "c", 2)
	require.Zero(t, r.core("b").Commit())
	takeSent[*proto.AppendEntries](r, "b", "c")
	r.propose("b", "x")
	require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "c"), "it is sent nothing more")
	require.Contains(t, r.node("b").driver.status(r.now).Peers[1].Trouble, "incarnation mismatch")

	r.node("c").incarnation-- // the old disk is back
	r.acknowledge("b", "c", 2)
	require.Equal(t, proto.Index(2), r.core("b").Commit())
	require.NotEmpty(t, takeSent[*proto.AppendEntries](r, "b", "c"), "and it is sent what it lacks")
	require.Empty(t, r.node("b").driver.status(r.now).Peers[1].Trouble)
}
