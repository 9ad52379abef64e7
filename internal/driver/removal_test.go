package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// M5: a leader that removes itself needs a majority of the others.
//
// Scenario M5.
func TestRemovedLeaderDoesNotCount(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.isolate("c")
	r.change("a", 0, removes("a"))
	r.drain()
	require.Equal(t, proto.Index(3), r.core("a").Peer("b").Match())
	require.Equal(t, proto.Index(2), r.core("a").Commit())
	r.heal()
	r.passUntil(10*electionTimeout, "the change ends", func() bool { return !r.up("a") })
	r.requireHealthy()
}

func TestDismissalOfADeposedLeaderIsIgnored(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	late := core.Dismissed{By: "a", At: proto.EntryID{Index: r.core("a").Commit(), Term: r.core("a").Term()}}
	r.isolate("c")
	r.crash("a")
	r.restart("a")
	r.elect("b")
	b := r.core("b")
	r.do("c", &core.RequestReceived{Request: &proto.Heartbeat{Header: b.Header("c", 0), Term: b.Term()}, Respond: func(proto.PeerResponse, error) {}})
	require.Equal(t, proto.NodeID("b"), r.core("c").Leader())
	r.timeOut("c")
	r.do("c", late)
	require.Zero(t, r.core("c").Learned().DismissedAt)
}

// Its request to join has ended when it came to lead, so nothing else would happen.
func TestNodeThatHasOnlyLedStopsAtItsDismissalDespiteJoin(t *testing.T) {
	r := newTunedCluster(t, "a b c", func(s *core.Settings) { s.Begins = proto.ByAsking })
	r.elect("a")
	r.isolate("a")
	r.elect("b")
	r.change("b", 0, removes("a"))
	r.pass(2 * electionTimeout)
	r.do("a", core.Dismissed{By: "b", At: proto.EntryID{Index: r.core("b").Commit(), Term: r.core("b").Term()}})
	r.pass(2 * electionTimeout)
	require.ErrorIs(t, r.node("a").failure, proto.ErrRemoved)
}

// M2, M5: the response of a removed member changes no term.
//
// Scenario M2.
func TestAnswerOfARemovedMemberChangesNoTerm(t *testing.T) {
	r := newCluster(t, "a b c d")
	r.elect("a")
	r.isolate("d")
	r.change("a", 0, removes("d"))
	r.drain()
	term := r.core("a").Term()
	require.NotNil(t, r.core("a").Peer("d"), "it must still learn of its removal")
	late := proto.Term(9)
	r.do("a", heartbeatAnswered("d", term, &proto.HeartbeatResponse{Term: late, Incarnation: r.node("d").incarnation}, nil))
	r.do("a", appendAnswered("d", term, &proto.AppendResponse{Term: late, Incarnation: r.node("d").incarnation}))
	r.do("a", voteAnswered("d", term, false, &proto.VoteResponse{Term: late, Incarnation: r.node("d").incarnation}, nil))
	require.Equal(t, proto.Leader, r.core("a").Role())
	require.Equal(t, term, r.core("a").Term())
	r.do("a", heartbeatAnswered("c", term, &proto.HeartbeatResponse{Term: late, Incarnation: r.node("c").incarnation}, nil))
	require.Equal(t, late, r.core("a").Term(), "a member's does")
}

// M2: a removed node that is started again ends, but not while a candidate counts on its disk, or a leader is adding it.
//
// Scenario M2.
func TestRemovedNodeWaitsForACall(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.change("a", 0, removes("b"))
	r.pass(2 * heartbeatInterval)
	require.ErrorIs(t, r.node("b").failure, proto.ErrRemoved)
	r.isolate("b")
	r.pass(10 * electionTimeout)
	r.restart("b")
	for _, isPreVote := range []bool{true, false, false} {
		r.pass(2 * electionTimeout)
		require.True(t, r.up("b"))
		r.askVote("c", "b", proto.VoteRequest{Term: 3, PreVote: isPreVote, LastLogIndex: 100, LastLogTerm: 2})
	}
	r.pass(2 * electionTimeout)
	question := &proto.VoteRequest{Disk: proto.WhichIncarnation, Term: 3, PreVote: true}
	require.NoError(t, r.ask("a", "b", question).err)
	r.pass(2 * electionTimeout)
	require.True(t, r.up("b"))
	search := *question
	search.Added = 5 // for the incarnation that a vacancy awaits
	require.NoError(t, r.ask("a", "b", &search).err)
	r.pass(electionTimeout)
	require.ErrorIs(t, r.node("b").failure, proto.ErrRemoved)
}

// M2: a member that was added again replays its old removal and keeps running, because its leader has a later
// configuration in force. Nor does a new member stop when it replays the time before its addition.
//
// Scenario M2.
func TestOldRemovalIsNoRemoval(t *testing.T) {
	for _, belongs := range []bool{true, false} {
		r := newRig(t, "a b c")
		r.addJoiners("d")
		id := proto.NodeID("d")
		if belongs {
			id = "c"
		}
		r.start(id)
		two := proto.Configuration{Members: []proto.Member{r.member("a", proto.Voter), r.member("b", proto.Voter)}}
		entries := append(r.logEntries("1 2"), proto.LogEntry{Term: 2, Index: 3, Kind: proto.EntryConfiguration, Data: two.Encode()})
		r.askAppend("a", id, proto.AppendEntries{Term: 2, Entries: proto.MakeEntries(entries...), LeaderCommit: 3})
		r.askHeartbeat("a", id, proto.Heartbeat{Term: 2, Commit: 3, Configuration: 9})
		require.True(t, r.up(id))
		r.askHeartbeat("a", id, proto.Heartbeat{Term: 2, Commit: 3, Configuration: 3})
		require.Equal(t, !belongs, r.up(id), "%v", r.node(id).failure)
	}
}

func TestAbsentMemberIsDismissedByALeaderWithANewIncarnation(t *testing.T) {
	r := newCluster(t, "a b c d")
	r.elect("a")
	r.isolate("d")
	r.change("a", 0, removes("d"))
	r.pass(12 * electionTimeout)

	r.change("a", 0, removes("b"))
	r.pass(electionTimeout)
	r.node("b").joins = true
	r.wipe("b")
	r.start("b")
	r.change("a", 0, r.adds("b"))
	r.pass(electionTimeout)
	r.transfer("a", "b")
	r.pass(electionTimeout)
	require.Equal(t, proto.Leader, r.core("b").Role())

	r.heal()
	r.passUntil(10*electionTimeout, "it stops", func() bool { return !r.up("d") })
	require.ErrorIs(t, r.node("d").failure, proto.ErrRemoved)
}
