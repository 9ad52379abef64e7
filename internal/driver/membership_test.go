package driver

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/membership"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// M1: the first entry of a new leader commits the change of the previous one. A caller need not know that.
//
// Scenario M1.
func TestChangeWaitsForTheOneOfTheLeaderBefore(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.change("a", 0, r.addsLearner("d"))
	r.drainUntil(func() bool { return r.core("b").Configuration().Index == 3 && r.core("c").Configuration().Index == 3 })
	r.isolate("a")
	r.skip(electionTimeout)
	r.timeOut("b")
	r.drainUntil(func() bool { return r.core("b").Role() == proto.Leader })
	require.Less(t, r.core("b").Commit(), proto.Index(3))
	remove := r.change("b", 3, removes("d"))
	require.False(t, remove.ended)
	r.drain()
	require.Equal(t, decision{true, 5, nil}, *remove)
}

// M3: an uncommitted configuration is dropped with its entry, from memory and from the disk.
//
// Scenario M3.
func TestConfigurationGoesWithItsEntry(t *testing.T) {
	for _, joint := range []bool{false, true} {
		r := withJoiners(t, "a b c d e", "f g")
		r.partition("a b", "c d e f g")
		changes := []proto.MemberChange{r.adds("f")}
		if joint {
			changes = append(changes, r.adds("g"), removes("b"))
		}
		r.change("a", 0, changes...)
		r.drain()
		require.Equal(t, proto.Index(3), r.core("b").Configuration().Index, "it is in force from its entry on")
		require.Equal(t, joint, r.core("b").Configuration().IsJoint())
		require.Len(t, r.hardState("b").Configurations, 2)
		r.restart("b")
		require.Equal(t, proto.Index(3), r.core("b").Configuration().Index)

		r.skip(electionTimeout)
		r.timeOut("c")
		r.drain()
		require.Equal(t, proto.Leader, r.core("c").Role())
		r.partition("a", "b c d e f g")
		r.pass(heartbeatInterval)
		require.True(t, r.logged("b", "replace entries"))
		require.Equal(t, "a b c d e", r.membersOf("b"))
		require.Equal(t, proto.Index(1), r.core("b").Configuration().Index)
		require.Len(t, r.hardState("b").Configurations, 1)
		r.restart("b")
		require.Equal(t, "a b c d e", r.membersOf("b"))

		second := r.change("c", 1, r.adds("g"))
		r.drain()
		require.True(t, second.ended)
		require.NoError(t, second.err)
		require.Equal(t, "a b c d e g", r.membersOf("b"))
		r.heal()
		r.requireHealthy()
		require.Equal(t, "a b c d e g", r.membersOf("a"))
	}
}

// M4: a new member is made a voter at once and cannot be reached, so the leader steps down. No leader has
// contacted the new member then, and any leader needs its vote.
//
// Scenario M4.
func TestNewcomerVotesForACandidate(t *testing.T) {
	r := newRig(t, "a")
	r.addJoiners("b")
	r.start("a")
	r.drain()
	o := r.change("a", 0, r.adds("b"))
	r.pass(2 * electionTimeout)
	require.ErrorIs(t, o.err, proto.ErrOutcomeUnknown)
	require.Empty(t, r.leader())
	r.inFlight = nil // what a has sent is lost
	r.start("b")
	r.requireHealthy()
	require.Equal(t, "a b", r.membersOf("b"))
}

// M13: a member cannot be given the role that only a joint phase gives.
//
// Scenario M13.
func TestRoleLeavingCannotBeRequested(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	leaves := func(id proto.NodeID) proto.MemberChange {
		return proto.MemberChange{Kind: proto.ChangeUpdate, Member: r.member(id, proto.Leaving)}
	}
	require.ErrorIs(t, r.change("a", 0, leaves("b")).err, proto.ErrInvalidChange)
	require.ErrorIs(t, r.change("a", 0, leaves("b"), leaves("c")).err, proto.ErrInvalidChange)
}

// The hard state holds the last configurations, and its size is limited. They fit after any number of changes,
// even if a member receives them all at once. A change that would make a configuration too large is refused.
func TestConfigurationsFitIntoTheHardState(t *testing.T) {
	t.Parallel()
	r := newCluster(t, "a b c")
	r.elect("a")
	r.isolate("c")
	update := r.promotes("b")
	update.Member.Metadata = make([]byte, proto.MaxMetadataBytes)
	for i := range testenv.Size(40, 400) {
		update.Member.Metadata[0] = byte(i)
		require.NoError(t, r.change("a", 0, update).err)
		r.drain()
	}
	r.heal()
	r.pass(2 * electionTimeout)
	r.requireEqual()
	fits := func() {
		for _, id := range r.ids[:3] {
			state := r.hardState(id)
			bytes, err := proto.AppendHardState(&state, nil)
			require.NoError(t, err)
			require.Less(t, len(bytes), 1<<20)
		}
	}
	fits()

	var err error
	for i := 0; err == nil; i++ {
		require.Less(t, i, 100)
		id := proto.NodeID(fmt.Sprint("x", i))
		r.addJoiners(string(id))
		addition := r.addsLearner(id)
		addition.Member.Metadata = make([]byte, proto.MaxMetadataBytes)
		err = r.change("a", 0, addition).err
		r.drain()
	}
	require.ErrorIs(t, err, proto.ErrInvalidChange)
	fits()
	o := r.change("a", 0, r.adds(r.ids[len(r.ids)-1]), removes("x1"), removes("x2"))
	r.drain()
	require.NoError(t, o.err, "a change that shrinks it is possible")
}

// M11: the wait for a new member that answers heartbeats, but whose disk hangs, ends. The number of waiting
// callers is bounded.
//
// Scenario M11.
func TestNewcomerWhoseDiskHangs(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.change("a", 0, r.addsLearner("d"))
	r.pass(3 * heartbeatInterval)
	r.block("d", "a") // until it has the intent
	r.setIntent("a", "d", proto.Intent{Role: proto.Voter})
	r.pass(2 * electionTimeout)
	r.stall("d")
	r.propose("a", "x")
	r.heal()
	first := r.awaitVoter("a", "d")
	var others, cancellations []core.Event
	for range membership.MaxIntentWaits - 1 {
		w := &membership.IntentAwaited{ID: "d", Role: proto.Voter, Done: new(decision).end(t)}
		others, cancellations = append(others, w), append(cancellations, membership.IntentWaitCancelled{Wait: w})
	}
	r.do("a", others...)
	require.ErrorIs(t, r.awaitVoter("a", "d").err, proto.ErrChangeInProgress)
	if !testenv.Full() { // each step looks at every waiting caller
		r.do("a", cancellations...)
	}
	r.pass(97 * electionTimeout)
	require.False(t, first.ended)
	require.Less(t, r.now-r.core("a").Peer("d").Contact(), electionTimeout, "it answers")
	r.pass(9 * electionTimeout)
	require.ErrorIs(t, first.err, proto.ErrCannotFollow)
}

// W4: no encoded configuration can list a member twice.
//
// Scenario W4.
func TestNoMemberIsThereTwice(t *testing.T) {
	a, b := proto.Member{ID: "a", Address: "x", Role: proto.Voter}, proto.Member{ID: "b", Address: "y", Role: proto.Voter}
	for _, c := range []proto.Configuration{
		{Members: []proto.Member{a, b, b}},
		{Members: []proto.Member{a, b}, Outgoing: []proto.NodeID{"a", "a"}},
		{Members: []proto.Member{{Address: "x", Role: proto.Voter}, a}},
	} {
		_, err := proto.DecodeConfiguration(1, c.Encode())
		require.ErrorIs(t, err, proto.ErrInvalidMessage)
	}
}

// inJoint returns a rig in which c leads a change from the voters a, b and c to c, d and e. All others are stubs.
// None has acknowledged the joint configuration, entry 3.
func inJoint(t *testing.T) *rig {
	r := newRig(t, "a b c")
	r.addJoiners("d e")
	r.startAt("c", nodeState{log: "1", term: 1, commit: 1})
	r.appoint("c")
	r.finishWrite("c")
	r.acknowledge("c", "a", 2)
	require.Equal(t, proto.Index(2), r.core("c").Commit())
	r.change("c", 0, r.adds("d"), r.adds("e"), removes("a"), removes("b"))
	r.finishWrite("c")
	require.Equal(t, "c d e, and before a b c", r.membersOf("c"))
	return r
}

// eachSubset calls f with every set of those nodes.
func eachSubset(ids []proto.NodeID, f func([]proto.NodeID)) {
	for bits := range 1 << len(ids) {
		var set []proto.NodeID
		for i, id := range ids {
			if bits>>i&1 == 1 {
				set = append(set, id)
			}
		}
		f(set)
	}
}

// winsInJoint reports whether a node in a joint phase is elected with the votes of set.
func winsInJoint(t *testing.T, others, set []proto.NodeID) bool {
	r := inJoint(t)
	r.restart("c")
	r.skip(electionTimeout)
	r.timeOut("c")
	for _, id := range others {
		if r.core("c").Role() == proto.PreCandidate {
			r.grantFrom("c", id)
			r.finishWrite("c")
		}
	}
	require.Equal(t, proto.Candidate, r.core("c").Role())
	for _, id := range set {
		if r.core("c").Role() == proto.Candidate {
			r.grantFrom("c", id)
			r.finishWrite("c")
		}
	}
	return r.core("c").Role() == proto.Leader
}

// M6: with c, each half of a, b, c and of c, d, e needs one more.
//
// Scenario M6.
func TestBothHalvesMustAgree(t *testing.T) {
	agree := func(set []proto.NodeID) bool {
		has := func(id proto.NodeID) bool { return slices.Contains(set, id) }
		return (has("a") || has("b")) && (has("d") || has("e"))
	}
	others := []proto.NodeID{"a", "b", "d", "e"}
	eachSubset(others, func(set []proto.NodeID) {
		t.Run(fmt.Sprint(set), func(t *testing.T) {
			t.Run("commits", func(t *testing.T) {
				r := inJoint(t)
				require.True(t, r.node("c").driver.status(r.now).Joint)
				for _, id := range set {
					r.acknowledge("c", id, 3)
					r.finishWrite("c")
				}
				require.Equal(t, agree(set), r.core("c").Commit() >= 3)
				require.Equal(t, agree(set), !r.core("c").Configuration().IsJoint(), "it ends once both have it")
			})
			t.Run("elects", func(t *testing.T) {
				r := inJoint(t)
				r.restart("c")
				r.skip(electionTimeout)
				r.timeOut("c")
				for _, id := range set {
					r.grantFrom("c", id)
					r.finishWrite("c")
				}
				require.Equal(t, agree(set), r.core("c").Role() != proto.PreCandidate, "pre-votes")
				r.skip(electionTimeout)
				r.timeOut("c")
				for _, id := range others {
					r.grantFrom("c", id)
					r.finishWrite("c")
				}
				if r.core("c").Role() == proto.Leader {
					return // with answers to the pre-vote it was one before
				}
				require.Equal(t, proto.Candidate, r.core("c").Role())
			})
			t.Run("votes", func(t *testing.T) { require.Equal(t, agree(set), winsInJoint(t, others, set)) })
			t.Run("keeps the leader", func(t *testing.T) {
				r := inJoint(t)
				r.now += electionTimeout
				for _, id := range set {
					r.core("c").Step(r.now, core.FollowerHeard{ID: id, At: r.now})
				}
				r.do("c")
				require.Equal(t, agree(set), r.core("c").Role() == proto.Leader)
			})
		})
	})
}

// M14: of two changes at the same time one is refused. When one ends the next may
// begin in the same instant, and both learn their outcomes.
//
// Scenario M14.
func TestOneChangeAtATime(t *testing.T) {
	r := withJoiners(t, "a b c", "d e")
	first, second := new(decision), new(decision)
	r.do("a", membership.ChangeRequested{Changes: []proto.MemberChange{r.adds("d")}, Done: first.end(t)},
		membership.ChangeRequested{Changes: []proto.MemberChange{r.adds("e")}, Done: second.end(t)})
	r.answerDiskQueries("a")
	require.ErrorIs(t, second.err, proto.ErrChangeInProgress)
	require.False(t, first.ended)

	// The answer that commits the first change arrives in one batch with another request.
	r.hold("b", "a")
	r.isolate("c")
	r.drain()
	require.False(t, first.ended)
	acknowledged := appendAnswered("b", 2, &proto.AppendResponse{Term: 2, Success: true, Match: 3, Incarnation: r.node("b").incarnation})
	joiner := appendAnswered("d", 2, &proto.AppendResponse{Term: 2, Success: true, Match: 3, Incarnation: r.node("d").incarnation})
	third := new(decision)
	r.do("a", acknowledged, joiner, membership.ChangeRequested{Expected: 3, Changes: []proto.MemberChange{r.adds("e")}, Done: third.end(t)})
	require.Equal(t, decision{true, 3, nil}, *first)
	r.heal()
	r.pass(heartbeatInterval)
	require.Equal(t, decision{true, 4, nil}, *third)
	require.Equal(t, "a b c d e", r.membersOf("c"))

	// The index is that of the configuration that the change is based on.
	var mismatch *proto.ConfigurationMismatchError
	require.ErrorAs(t, r.change("a", 3, removes("e")).err, &mismatch)
	require.Equal(t, proto.Index(4), mismatch.Have)
	r.requireHealthy()
}

// M16: learners stay what they are when voters change.
//
// Scenario M16.
func TestLearnersStayWhenVotersChange(t *testing.T) {
	r := withJoiners(t, "a", "b c d")
	for _, id := range []proto.NodeID{"b", "c", "d"} {
		o := r.change("a", 0, r.addsLearner(id))
		r.drain()
		require.NoError(t, o.err)
	}
	o := r.change("a", 0, r.promotes("b"), r.promotes("c"))
	require.Equal(t, "a b c, and before a, learners d", r.membersOf("a"))
	r.drain()
	require.True(t, o.ended)
	require.Equal(t, "a b c, learners d", r.membersOf("d"))
	r.propose("a", "x")
	r.drain()
	require.Equal(t, []string{"x"}, r.node("d").machine.commands)
	r.requireHealthy()
}

// M3: the disk of a leader has each configuration before the next one begins, so that it never has
// to hold more of them than there is room for.
//
// Scenario M3.
func TestChangeWaitsForTheLeadersOwnDisk(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.pass(heartbeatInterval)
	r.stall("a")
	update := func(metadata string) *decision {
		m := r.promotes("b")
		m.Member.Metadata = []byte(metadata)
		return r.change("a", 0, m)
	}
	first := update("1")
	r.drain()
	require.Equal(t, decision{true, 3, nil}, *first, "the others have it")
	second := update("2")
	r.drain()
	require.Equal(t, proto.Index(3), r.core("a").Configuration().Index)
	r.resume("a")
	r.drain()
	require.Equal(t, decision{true, 4, nil}, *second)
}

// The second change adds no member, so it enters the log in the turn that commits the first.
//
// Scenario M14.
func TestChangeEndsAlthoughTheNextBeginsInTheSameTurn(t *testing.T) {
	r := withJoiners(t, "a b c", "d")
	r.hold("b", "a")
	r.isolate("c")
	first, second := r.change("a", 0, r.demotes("c")), new(decision)
	r.drain()
	require.False(t, first.ended)
	acknowledged := appendAnswered("b", 2, &proto.AppendResponse{Term: 2, Success: true, Match: 3, Incarnation: r.node("b").incarnation})
	r.do("a", acknowledged, membership.ChangeRequested{Changes: []proto.MemberChange{removes("c")}, Done: second.end(t)})
	require.Equal(t, decision{true, 3, nil}, *first)
	r.heal()
	r.pass(heartbeatInterval)
	require.Equal(t, decision{true, 4, nil}, *second)
}

// A node that has learned of its removal forgets that once a later configuration counts it.
//
// Scenario M2.
func TestLaterConfigurationEndsARemoval(t *testing.T) {
	r := withJoiners(t, "a b c", "")
	r.change("a", 0, removes("b"))
	r.pass(2 * heartbeatInterval)
	require.True(t, r.hardState("b").Removed)
	r.node("b").joins = true
	r.restart("b")
	r.change("a", 0, r.adds("b"))
	r.pass(2 * heartbeatInterval)
	require.False(t, r.hardState("b").Removed)
}

// A new member publishes its metadata just when its addition has returned.
func TestChangeWaitsForOneThatChangesNoRole(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	published := r.member("c", proto.Voter)
	published.Metadata = []byte("http://c")
	r.change("a", 0, proto.MemberChange{Kind: proto.ChangeUpdate, Member: published})
	removal := r.change("a", 0, removes("c"))
	r.pass(electionTimeout)
	require.NoError(t, removal.err)
	require.Len(t, r.core("a").Configuration().Members, 2)
}
