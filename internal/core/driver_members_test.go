package core

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/test/testenv"
)

// T4: leadership is not handed over to a member that cannot lead, and a late TimeoutNow starts no election.
func TestT4BadSuccessors(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.change("a", 0, r.addsLearner("d"))
	r.settle()
	r.change("a", 0, removes("c"))
	r.settle()
	for id, want := range map[proto.NodeID]error{"a": nil, "d": proto.ErrTransferFailed, "c": proto.ErrUnknownMember, "x": proto.ErrUnknownMember} {
		o := r.transfer("a", id)
		require.True(t, o.ended, "%s", id)
		require.ErrorIs(t, o.err, want, "%s", id)
		require.Nil(t, r.core("a").handover)
		done := r.propose("a", "x")[0]
		r.settle()
		require.True(t, done.ended && done.err == nil, "proposals are not held up")
	}
	require.Equal(t, proto.Term(2), r.core("a").currentTerm)

	// The handover fails and b is demoted. It must not campaign when the request arrives.
	r.hold("a", "b")
	failed := r.transfer("a", "b")
	require.ErrorIs(t, r.change("a", 0, r.demotes("b")).err, proto.ErrChangeInProgress)
	require.ErrorIs(t, r.transfer("a", "b").err, proto.ErrTransferFailed, "a transfer is under way")
	asked := r.remove(func(p *packet) bool { _, ok := p.request.(*proto.TimeoutNow); return ok })
	require.Len(t, asked, 1)
	r.release("a", "b")
	r.pass(wait)
	require.ErrorIs(t, failed.err, proto.ErrTransferFailed)
	demoted := r.change("a", 0, r.demotes("b"))
	r.pass(beat)
	require.NoError(t, demoted.err)
	again := *asked[0]
	r.deliver(asked[0])
	require.Equal(t, proto.Follower, r.core("b").role)
	r.settle()
	require.Equal(t, proto.Leader, r.core("a").role)

	// A term later, the request is from a former leader.
	r.change("a", 0, r.promotes("b"))
	r.pass(beat)
	r.restart("a")
	r.pass(10 * wait)
	leader := r.leader()
	term := r.core(leader).currentTerm
	require.Greater(t, term, proto.Term(2))
	r.deliver(&again)
	r.settle()
	require.Equal(t, leader, r.leader())
	require.Equal(t, term, r.core("b").currentTerm)
	r.requireHealthy()
}

// T4: the transfer flag lifts a voter's quiet period, but not its vote (thesis §3.10, §4.2.3).
func TestT4TransferLeavesVotesAsTheyAre(t *testing.T) {
	r := newRig(t, "a b c")
	r.startAt("b", at{log: "1 1", term: 2})
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: 2})
	request := proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1}
	require.Equal(t, proto.RefusalHasLeader, r.askVote("c", "b", request).Refusal)
	request.Transfer = true
	require.True(t, r.askVote("c", "b", request).VoteGranted)
	require.Equal(t, proto.RefusalVoted, r.askVote("a", "b", request).Refusal)
	require.Equal(t, proto.NodeID("c"), r.core("b").votedFor)
	request.Term, request.LastLogIndex = 4, 1
	require.Equal(t, proto.RefusalLongerLog, r.askVote("a", "b", request).Refusal)

	// A node that is asked to campaign does not forget its vote either.
	r.askHeartbeat("c", "b", proto.Heartbeat{Term: 4})
	late := r.ask("c", "b", &proto.TimeoutNow{Term: 3})
	require.False(t, answerOf[*proto.TimeoutNowResponse](r, late).Started, "it is about a term that is over")
	r.ask("c", "b", &proto.TimeoutNow{Term: 4})
	require.Equal(t, proto.Term(5), r.core("b").currentTerm, "it votes for itself in a new term")
}

// T4: of two transfers the second may begin in the instant in which the first fails.
func TestT4TransferAfterOneThatFailed(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.hold("a", "b")
	first, second := r.transfer("a", "b"), new(decision)
	r.do("a", timeoutNowAnswered("b", 2, nil, errUnreachableInRig), TransferRequested{"c", second.end(t)})
	require.ErrorIs(t, first.err, proto.ErrTransferFailed)
	r.settle()
	require.Equal(t, proto.Leader, r.core("c").role)
	require.True(t, second.ended)
	require.NoError(t, second.err)
}

// T4: voters would refuse a successor that lacks an entry which its leader has appended after asking it.
func TestT4SuccessorHasTheLastEntry(t *testing.T) {
	takesOver := func(t *testing.T, r *rig, meanwhile func()) {
		transfer := r.transfer("a", "b")
		r.hold("a", "b")
		meanwhile()
		r.pass(r.core("a").settings.HeartbeatInterval)
		r.release("a", "b")
		r.settle()
		require.Equal(t, proto.NodeID("b"), r.leader())
		require.True(t, transfer.ended)
		require.NoError(t, transfer.err)
	}
	t.Run("a founder answers late", func(t *testing.T) {
		r := newFounding(t, "a b c")
		r.isolate("c")
		r.elect("a")
		takesOver(t, r, func() { clear(r.gone) })
		require.Equal(t, r.node("c").incarnation, r.core("b").configuration.Disk("c"))
	})
	t.Run("a joint phase ends", func(t *testing.T) {
		r := newCluster(t, "a b c d e")
		r.elect("a")
		others := []proto.NodeID{"c", "d", "e"}
		for _, id := range others {
			r.hold(id, "a")
		}
		r.change("a", 0, r.demotes("d"), r.demotes("e"))
		r.settle()
		require.True(t, r.core("a").configuration.IsJoint())
		takesOver(t, r, func() {
			for _, id := range others {
				r.release(id, "a")
			}
		})
		require.Equal(t, "a b c, learners d e", r.membersOf("b"))
	})
}

func TestT4JointPhaseEndsAfterAFailedHandover(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	others := []proto.NodeID{"c", "d", "e"}
	for _, id := range others {
		r.hold(id, "a")
	}
	r.change("a", 0, r.demotes("d"), r.demotes("e"))
	r.settle()
	transfer := r.transfer("a", "b")
	r.hold("a", "b")
	for _, id := range others {
		r.release(id, "a")
	}
	r.settle()
	a := r.core("a")
	require.True(t, a.hasAskedSuccessor() && a.configuration.IsJoint() && a.commitIndex == a.log.last())
	r.pass(a.settings.ElectionTimeout + a.settings.HeartbeatInterval)
	require.ErrorIs(t, transfer.err, proto.ErrTransferFailed)
	require.Equal(t, "a b c, learners d e", r.membersOf("a"))
}

// C6: the acknowledgements, heartbeat responses and votes of learners do not count.
func TestC6LearnersAreNotCounted(t *testing.T) {
	learning := func(t *testing.T) *rig {
		r := newRig(t, "a b c")
		r.addJoiners("d e")
		r.startAt("a", at{log: "1", term: 1, commit: 1})
		r.crown("a")
		r.finishWrite("a")
		for i, id := range []proto.NodeID{"d", "e"} {
			r.acknowledge("a", "b", proto.Index(i)+2)
			r.change("a", 0, r.addsLearner(id))
			r.finishWrite("a")
		}
		r.acknowledge("a", "b", 4)
		require.Equal(t, proto.Index(4), r.core("a").commitIndex)
		require.Equal(t, "a b c, learners d e", r.membersOf("a"))
		return r
	}
	acknowledge := func(r *rig, index proto.Index, ids ...proto.NodeID) {
		for _, id := range ids {
			r.acknowledge("a", id, index)
			r.finishWrite("a")
		}
	}

	r := learning(t)
	r.propose("a", "x")
	r.finishWrite("a")
	acknowledge(r, 5, "d", "e")
	require.Equal(t, proto.Index(4), r.core("a").commitIndex, "commits")
	acknowledge(r, 5, "c")
	require.Equal(t, proto.Index(5), r.core("a").commitIndex)

	r = learning(t)
	r.now += wait
	r.core("a").peer("d").contact, r.core("a").peer("e").contact = r.now, r.now
	r.do("a")
	require.Equal(t, proto.Follower, r.core("a").role, "contact")

	r = learning(t)
	r.restart("a")
	r.quiet()
	r.timeOut("a")
	require.Empty(t, mail[*proto.VoteRequest](r, "a", "d"), "learners are not asked")
	grant := func(ids ...proto.NodeID) {
		for _, id := range ids {
			r.grantFrom("a", id)
			r.finishWrite("a")
		}
	}
	grant("d", "e")
	require.Equal(t, proto.PreCandidate, r.core("a").role)
	grant("b")
	require.Equal(t, proto.Candidate, r.core("a").role)
	grant("d", "e")
	require.Equal(t, proto.Candidate, r.core("a").role)
	grant("c")
	require.Equal(t, proto.Leader, r.core("a").role)

	// In a joint phase, too: of voters a, b, c and a, b, d; e stays a learner.
	r = learning(t)
	acknowledge(r, 4, "d")
	r.change("a", 0, r.promotes("d"), removes("c"))
	r.finishWrite("a")
	require.Equal(t, "a b d, and before a b c, learners e", r.membersOf("a"))
	acknowledge(r, 5, "e", "d")
	require.Equal(t, proto.Index(4), r.core("a").commitIndex, "only a has it among the old voters")
	acknowledge(r, 5, "c")
	require.Equal(t, proto.Index(5), r.core("a").commitIndex)
}

// C6: a alone is a majority of the old voters, but not of the new ones.
func TestC6OldMajorityOfAJointPhaseIsNotEnough(t *testing.T) {
	r := newRig(t, "a")
	r.addJoiners("b c")
	r.start("a")
	r.settle()
	o := r.change("a", 0, r.adds("b"), r.adds("c"))
	r.settle()
	require.Equal(t, "a b c, and before a", r.membersOf("a"))
	require.Equal(t, proto.Index(2), r.core("a").commitIndex)
	require.False(t, o.ended)
	r.start("c")
	r.pass(2 * beat)
	require.Equal(t, decision{true, 4, nil}, *o)
	require.Equal(t, "a b c", r.membersOf("c"))
}

// A learner that campaigned and counted itself would have a majority at once.
func TestC6LearnerDoesNotCampaign(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	r.settle()
	r.crash("a")
	r.pass(10 * wait)
	require.Equal(t, proto.Follower, r.core("b").role)
	require.Equal(t, proto.Term(2), r.core("b").currentTerm)
}

// W1: a voter returns with an empty disk, as a founding member or with Join. All members count it again once it
// has been removed and added.
func TestW1WipedVoterCountsOnceItIsTakenInAnew(t *testing.T) {
	for _, joins := range []bool{false, true} {
		r := newFounding(t, "a b c d")
		r.elect("a")
		r.pass(beat) // the log names them all now
		known := r.core("a").commitIndex
		r.wipe("d")
		r.node("d").joins = joins
		r.start("d")
		r.isolate("c")
		r.propose("a", "x")
		r.pass(wait / 2)
		require.Equal(t, joins, r.up("d"))
		require.Equal(t, known, r.core("a").commitIndex, "two of four have it")
		r.timeOut("b")
		r.grantFrom("b", "d")
		r.settle()
		require.NotEqual(t, proto.Leader, r.core("b").role)
		r.heal()
		r.pass(10 * wait)
		leader := r.leader()
		require.NotEmpty(t, leader)
		if joins {
			require.Contains(t, r.reason(leader), "d is turned away")
			require.Contains(t, r.reason("d"), string(leader)+" is turned away: peer came back with another disk: the cluster of "+string(leader)+" knows node d with disk ")
		} else {
			require.ErrorIs(t, r.node("d").failure, proto.ErrOtherDisk)
		}
		require.ErrorIs(t, r.transfer(leader, "d").err, proto.ErrTransferFailed)
		require.Nil(t, r.core(leader).handover, "no handover to a member that does not count")

		removed := r.change(leader, 0, removes("d"))
		r.pass(2 * wait)
		require.NoError(t, removed.err)
		require.Empty(t, r.reason(leader), "it is no member any more")
		if r.node("d").joins = true; !joins {
			r.wipe("d")
			r.start("d")
		}
		added := r.change(leader, 0, r.adds("d"))
		r.pass(2 * wait)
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

// W1: a member was removed and added with another disk while b was away. b learns of both from a snapshot, so its
// own record of that member is outdated.
func TestW1MemberTakenInAnewIsKnownByASnapshot(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.pass(beat)
	r.isolate("b")
	r.change("a", 0, removes("e"))
	r.pass(2 * beat)
	r.wipe("e")
	r.node("e").joins = true
	r.start("e")
	r.change("a", 0, r.adds("e"))
	r.pass(2 * wait)
	for range 3 {
		r.propose("a", "x")
		r.settle()
	}
	r.takeSnapshot("a")
	require.Greater(t, r.core("a").log.compacted.Index, proto.Index(4))
	r.heal()
	r.pass(2 * beat)
	require.Equal(t, 1, r.came)
	require.Equal(t, "a b c d e", r.membersOf("b"))

	r.part("b d e", "a c")
	r.elect("b")
	o := r.propose("b", "y")[0]
	r.settle()
	require.True(t, o.ended && o.err == nil, "d and e have it: %v", o)
	r.heal()
	r.requireHealthy()
}

// W1: a member starts without its disk, to be added again, while the leader still announces its removal. It does
// not take that for the removal of its new disk.
func TestW1ReplacedMemberWaitsToBeAdded(t *testing.T) {
	r := newCluster(t, "a b c d")
	r.elect("a")
	r.pass(beat)
	r.wipe("d")
	r.transfer("a", "b")
	r.pass(2 * beat)
	removal := r.change("b", 0, removes("d"))
	r.pass(beat)
	require.Equal(t, decision{true, removal.index, nil}, *removal)
	r.node("d").joins = true
	r.start("d")
	r.pass(2 * wait)
	require.True(t, r.up("d"), "%v", r.node("d").failure)
	addition := r.change("b", 0, r.adds("d"))
	r.pass(20 * wait)
	require.Equal(t, decision{true, addition.index, nil}, *addition)
	require.Equal(t, r.core("b").commitIndex, r.core("d").commitIndex)
}

// W1: what a node keeps of members does not pile up when they come and go, though the log is
// never compacted.
func TestW1RecordsOfRemovedMembersGo(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.addJoiners("d")
	for range testenv.Size(10, 50) {
		r.node("d").incarnation += 2
		for _, change := range []proto.MemberChange{r.addsLearner("d"), removes("d")} {
			o := r.change("a", 0, change)
			r.pass(beat)
			require.True(t, o.ended && o.err == nil, "%v", o)
		}
	}
	r.pass(20 * wait)
	for _, id := range []proto.NodeID{"a", "b", "c"} {
		state := r.hardState(id)
		require.Len(t, state.Contacts, 2)
		require.LessOrEqual(t, len(state.Configurations), 3)
		require.LessOrEqual(t, len(r.core(id).earlier), 2)
		d := r.node(id).driver
		require.LessOrEqual(t, len(d.addresses.current), 4)
		for _, n := range []int{len(d.addresses.heard), len(d.addresses.failures), len(d.rejected), len(d.loggedAt)} {
			require.LessOrEqual(t, n, 2)
		}
	}
}

// W3: a node that waits to be added belongs to the first cluster whose leader addresses it, also after a restart.
func TestW3JoinerBelongsToOneCluster(t *testing.T) {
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
			r.do("d", RequestReceived{m, respond})
		case *proto.VoteRequest:
			m.Header = header
			r.do("d", RequestReceived{m, respond})
		default:
			require.Fail(t, "no such request")
		}
		r.settle()
		require.True(t, answered)
		require.ErrorIs(t, refusal, want)
	}
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "x", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "d", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "/", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 2})
	refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 0})

	r.stall("d")
	first := r.ask("a", "d", &proto.VoteRequest{Term: 2, PreVote: true})
	require.False(t, first.done, "its fingerprint must be durable first")
	r.resume("d")
	require.True(t, first.done)
	require.Equal(t, r.fingerprint, r.hardState("d").Fingerprint)
	r.askHeartbeat("a", "d", proto.Heartbeat{Term: 2})
	for range 2 {
		refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.Heartbeat{Term: 9})
		refused(proto.ErrWrongCluster, proto.Header{Fingerprint: other, From: "a", To: "d", Incarnation: 1}, &proto.VoteRequest{Term: 9})
		require.Equal(t, proto.Term(2), r.core("d").currentTerm)
		r.restart("d")
	}
}

// W6: a commit index or a configuration beyond the log says nothing about what the log holds. The node neither
// considers itself removed nor commits anything before the entries arrive.
func TestW6CommitAndConfigurationBeyondTheLog(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	r.askHeartbeat("a", "d", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 99})
	require.Zero(t, r.core("d").commitIndex, "it has no log")
	require.Zero(t, r.core("d").configuration.Index)
	r.pass(5 * wait)
	require.Equal(t, proto.Follower, r.core("d").role, "and waits")

	r = newCluster(t, "a b c")
	r.elect("a")
	r.hold("a", "c")
	out := r.change("a", 0, removes("c"))
	r.settle()
	require.NoError(t, out.err)
	r.askHeartbeat("a", "c", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 3})
	require.True(t, r.up("c"), "it has not read of its removal")
	require.Equal(t, proto.Index(2), r.core("c").commitIndex)
	r.release("a", "c")
	r.pass(beat)
	require.ErrorIs(t, r.node("c").failure, proto.ErrRemoved)

	r = newCluster(t, "a b c") // a wiped node, and a leader that knows more
	r.wipe("c")
	r.start("c")
	r.askHeartbeat("a", "c", proto.Heartbeat{Term: 2, Commit: 99, Configuration: 99})
	require.True(t, r.up("c"))
	require.Equal(t, proto.Index(1), r.core("c").commitIndex)
	require.Equal(t, "a b c", r.membersOf("c"))
}

// S1: a snapshot with another configuration replaces a log with an uncommitted one. Wherever the power fails, the
// configuration in force is that of the log on disk.
func TestS1MembersAreInstalledWithTheSnapshot(t *testing.T) {
	const terms = "1 1 1 2 2 2 2 2"
	members := func(ids ...proto.NodeID) []byte {
		var c proto.Configuration
		for _, id := range ids {
			c.Members = append(c.Members, proto.Member{ID: id, Address: string(id) + ".example:1", Role: proto.Voter})
		}
		return c.Encode()
	}
	uncommitted, installed := members("a", "b", "x"), members("a", "b", "c", "d")
	send := func(r *rig) {
		r.configuration = proto.ConfigurationEntry{Index: 7, Data: installed}
		for _, part := range parts(r.snapshotOf(2, r.log(terms)), 70) {
			r.tells(part)
		}
	}
	tellInTheDark(t, darkStory{
		given: func(r *rig) {
			r.startAt("b", at{log: "1 1 1 1", term: 1, commit: 3})
			r.tells(&proto.AppendEntries{Term: 1, PrevLogIndex: 4, PrevLogTerm: 1, Entries: proto.MakeEntries(proto.LogEntry{Term: 1, Index: 5, Kind: proto.EntryConfiguration, Data: uncommitted})})
			require.Equal(r.t, "a b x", r.membersOf("b"))
		},
		goes: send,
		after: func(r *rig) {
			if r.core("b").log.compacted.Index == 0 {
				require.Equal(r.t, "a b x", r.membersOf("b"))
				require.Equal(r.t, proto.Index(5), r.core("b").configuration.Index)
			} else {
				require.Equal(r.t, "a b c d", r.membersOf("b"))
				require.Equal(r.t, proto.Index(7), r.core("b").configuration.Index)
				require.Len(r.t, r.core("b").configurationEntries(), 1)
			}
			send(r)
			require.Equal(r.t, "a b c d", r.membersOf("b"))
			r.restart("b")
			require.Equal(r.t, "a b c d", r.membersOf("b"))
		},
	})
}

// S17: the snapshot that makes a node a voter is not durable yet.
func TestS17NewVoterDoesNotCampaignWhileInstalling(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	members := proto.Configuration{Members: []proto.Member{r.memberCalled("a", proto.Voter), r.memberCalled("d", proto.Voter)}, Origins: map[proto.NodeID]proto.Origin{"d": {Added: 7, Disk: r.node("d").incarnation}}}
	r.configuration = proto.ConfigurationEntry{Index: 7, Data: members.Encode()}
	r.askHeartbeat("a", "d", proto.Heartbeat{Term: 2, Configuration: 7})
	r.stall("d")
	r.ask("a", "d", r.snapshotOf(2, r.log("1 1 1 2 2 2 2 2")))
	r.settleUntil(func() bool { return r.core("d").isInstalling() })
	require.Equal(t, "a d", r.membersOf("d"))
	r.now += 2 * wait
	r.timeOut("d")
	require.Equal(t, proto.Follower, r.core("d").role)
	vote := r.ask("a", "d", &proto.VoteRequest{Term: 3, LastLogIndex: 9, LastLogTerm: 2, Transfer: true})
	campaigns := r.ask("a", "d", &proto.TimeoutNow{Term: 2})
	require.Equal(t, proto.Term(2), r.core("d").currentTerm)
	r.resume("d")
	require.Equal(t, proto.RefusalInstalling, answerOf[*proto.VoteResponse](r, vote).Refusal)
	require.False(t, answerOf[*proto.TimeoutNowResponse](r, campaigns).Started)
	r.now += 2 * wait
	r.timeOut("d")
	require.Equal(t, proto.PreCandidate, r.core("d").role)
}

// A snapshot has the members as of its last entry, not the current ones.
func TestSnapshotHasTheMembersOfItsEntry(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.part("a", "b c d")
	r.change("a", 0, r.adds("d"))
	r.settle()
	require.Equal(t, "a b c d", r.membersOf("a"))
	require.Equal(t, proto.Index(2), r.takeSnapshot("a"))
	metadata, err := store.SnapshotsOf(r.node("a")).Metadata(store.FileID(proto.EntryID{Index: 2, Term: 2}))
	require.NoError(t, err)
	require.Equal(t, proto.Index(1), metadata.Configuration.Index)
}

// A leader hands over only to a voter that has answered it. Right after an election all peers seem to be in
// contact.
func TestHandoverToWhomTheLeaderHasHeard(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	c := r.core("a")
	for _, p := range c.peers {
		require.Positive(t, p.match)
		p.match = 0 // as before their first answer
	}
	voters := slices.DeleteFunc(slices.Clone(c.peers), func(p *progress) bool { return !p.granted })
	require.Len(t, voters, 1, "one vote has made it the leader")
	require.Equal(t, voters[0].id, c.bestSuccessor(r.now))
	voters[0].granted = false
	require.Empty(t, c.bestSuccessor(r.now))
	c.peer("c").match = 1
	require.Equal(t, proto.NodeID("c"), c.bestSuccessor(r.now))
}

// M11: the sole voter restarts, and its learner has lost its disk meanwhile. The leader has no answer from it yet
// and must not promote it, or no node could lead again.
func TestM11PromotionOfALearnerThatLostItsDisk(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	r.settle()
	r.wipe("b")
	r.restart("a")
	r.elect("a")
	o := r.change("a", 0, r.promotes("b"))
	require.False(t, o.ended, "it waits for an answer")
	r.start("b")
	r.pass(4 * wait)
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	done := r.propose("a", "x")[0]
	r.settle()
	require.True(t, done.ended && done.err == nil, "%v", done)
}

// readdedWithNewDisk returns a rig in which the leader b has removed c and added it with another disk.
func takenInAnew(t *testing.T) (r *rig, before uint64) {
	r = leading(t, at{log: "1", term: 1, commit: 1})
	r.finishWrite("b")
	r.acknowledge("b", "a", 2)
	r.change("b", 0, removes("c"))
	r.finishWrite("b")
	r.acknowledge("b", "a", 3)
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
	before = r.nodes["c"].incarnation
	r.nodes["c"].incarnation++
	r.change("b", 0, r.adds("c"))
	r.finishWrite("b")
	return r, before
}

// W1: an acknowledgement of the disk that is gone does not count for the one that has
// taken its place.
func TestW1LateAnswerOfTheDiskBefore(t *testing.T) {
	r, before := takenInAnew(t)
	term, round := r.core("b").currentTerm, r.core("b").round
	r.do("b",
		appendAnswered("c", term, &proto.AppendResponse{Term: term, Success: true, Match: 4, Incarnation: before}),
		heartbeatAnswered("c", term, &proto.HeartbeatResponse{Term: term, Round: round - 1, Incarnation: before}, nil))
	r.ask("c", "b", &proto.VoteRequest{Term: term + 1, LastLogIndex: 9, LastLogTerm: 1, PreVote: true})
	r.finishWrite("b")
	require.Equal(t, proto.Index(3), r.core("b").commitIndex)
	r.acknowledge("b", "c", 4)
	require.Equal(t, proto.Index(4), r.core("b").commitIndex)
}

// A new member learns the disks of the others from the log, so it does not count a member that has lost its disk.
func TestW1NewcomerKnowsWhoWasMet(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	for _, id := range []proto.NodeID{"a", "b", "c", "d"} {
		r.start(id)
	}
	r.elect("a")
	r.crash("c")
	r.change("a", 0, r.adds("d"))
	r.settle()
	for _, id := range []proto.NodeID{"a", "b", "c"} {
		require.Equal(t, r.nodes[id].incarnation, r.core("d").configuration.Origins[id].Disk, "%s", id)
	}
	require.ErrorIs(t, r.core("d").checkAnswer("c", r.nodes["c"].incarnation+1), proto.ErrOtherDisk)
}

// A node that waits to be added votes too, because the members that added it may need its vote to elect a leader.
func TestJoinerAnswersACandidate(t *testing.T) {
	r := newRig(t, "a b c")
	r.addJoiners("d")
	r.start("d")
	vote := r.askVote("a", "d", proto.VoteRequest{Term: 5, LastLogIndex: 9, LastLogTerm: 4})
	require.True(t, vote.VoteGranted)
	require.Equal(t, r.fingerprint, r.hardState("d").Fingerprint)
}

// The founder of a cluster of one is removed, and added again with an empty disk. It must not lead alone while it
// replays the time when it was the only voter.
func TestW1NewcomerIsNotWhoItsNameWasBefore(t *testing.T) {
	r := newRig(t, "a")
	r.addJoiners("b c")
	r.tune = func(s *Settings) { s.MaxBatchBytes, s.MaxInflightMessages = 1, 1 }
	for _, id := range r.ids {
		r.start(id)
	}
	r.pass(beat)
	require.Equal(t, proto.Leader, r.core("a").role)
	done := func(o *decision) {
		r.pass(2 * beat)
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
	r.settleUntil(func() bool { return r.core("a").configuration.Index > 0 })
	r.isolate("a")
	r.pass(4 * wait)
	require.NotEqual(t, proto.Leader, r.core("a").role)
	r.restart("a")
	r.pass(beat)
	require.NotEqual(t, proto.Leader, r.core("a").role)
	r.heal()
	r.pass(4 * wait)
	r.requireHealthy()
}

// A node may know itself by an address that is of no use to others. The one with which it was
// added stays in the log.
func TestNewcomerThatListensEverywhere(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.tune = func(s *Settings) { s.Address = "0.0.0.0:1" }
	r.restart("d")
	o := r.change("a", 0, r.adds("d"))
	r.pass(2 * time.Second)
	require.True(t, o.ended && o.err == nil)
	m, _ := r.core("a").configuration.Member("d")
	require.Equal(t, "d.example:1", m.Address, "all other nodes would dial themselves")
}

// awaitDispensable asks a leader whether a member may give its disk up.
func (r *rig) excuse(leader, id proto.NodeID) *decision {
	o := new(decision)
	r.do(leader, ObservationRequested{id, QuorumWithout, o.end(r.t)})
	return o
}

// A member votes for the next leader, and then gives its disk up with the consent of the last one.
func TestChangeDoesNotCountOnAVote(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.pass(beat)
	for _, id := range []proto.NodeID{"a", "d", "e"} {
		r.hold("b", id)
	}
	r.transfer("a", "b")
	r.settle()
	require.Equal(t, proto.NodeID("b"), r.core("c").votedFor)
	r.crash("c")
	consent := r.excuse("a", "c")
	r.pass(2 * beat)
	require.True(t, consent.ended && consent.err == nil, "%v", consent)
	r.heal()
	r.pass(beat)
	o := r.change("b", 0, removes("a"), removes("d"), removes("e"))
	r.pass(2 * wait)
	require.ErrorIs(t, o.err, proto.ErrInvalidChange)
	require.Equal(t, "a b c d e", r.membersOf("b"))
}

// A crash can undo the change that makes a member dispensable, until a majority has written it.
func TestRepairWaitsForTheChangeThatAllowsIt(t *testing.T) {
	r := withJoiners(t, "a b", "c")
	r.change("a", 0, r.addsLearner("c"))
	r.pass(beat)
	r.crash("b")
	consent := r.excuse("a", "b")
	r.stall("a")
	r.hold("a", "c")
	r.change("a", 0, r.promotes("c"))
	require.Equal(t, "a b c", r.membersOf("a"))
	r.pass(beat)
	for _, p := range r.remove(func(p *packet) bool { _, ok := p.request.(*proto.Heartbeat); return ok }) {
		r.deliver(p)
	}
	r.settle()
	require.False(t, consent.ended, "on every disk, a and b are the only voters")
	r.resume("a")
	r.release("a", "c")
	r.pass(beat)
	require.True(t, consent.ended && consent.err == nil, "%v", consent)
}

// The same write lets a waiting change begin and completes the majority of the voters before it.
func TestRepairYieldsToAWaitingChange(t *testing.T) {
	r := newRig(t, "a b c d e")
	r.startAt("a", at{log: "1", term: 1, commit: 1})
	r.crown("a")
	r.change("a", 0, r.demotes("e"))
	consent := r.excuse("a", "d")
	for _, id := range []proto.NodeID{"b", "c", "e"} {
		r.core("a").peer(id).answered = r.core("a").round + 1
	}
	r.acknowledge("a", "c", 1)
	r.acknowledge("a", "b", 2)
	r.acknowledge("a", "e", 2)
	r.finishWrite("a")
	require.Equal(t, "a b c d, learners e", r.membersOf("a"))
	require.False(t, consent.ended, "without d, two of four voters have the log")
}
