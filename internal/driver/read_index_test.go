package driver

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A leader confirms reads with as few voters as suffice, and picks the fastest.

// heartbeatReceivers takes the heartbeats that a leader has sent, and returns their receivers.
func (r *rig) heartbeatReceivers(leader proto.NodeID) string {
	var names []string
	for _, id := range r.ids {
		if len(takeSent[*proto.Heartbeat](r, leader, id)) > 0 {
			names = append(names, string(id))
		}
	}
	return strings.Join(names, " ")
}

// requireConfirmedBy requires that a read ends when all given voters have answered its round, and not earlier.
func (r *rig) requireConfirmedBy(o *decision, leader proto.NodeID, voters []string) {
	r.t.Helper()
	for _, id := range voters {
		require.False(r.t, o.ended)
		r.answerRound(leader, proto.NodeID(id), r.core(leader).Round())
	}
	require.True(r.t, o.ended)
	require.NoError(r.t, o.err)
}

// timedLeader is like committedLeader, after a has answered in 1 ms and c in 2 ms.
func timedLeader(t *testing.T) *rig {
	r := committedLeader(t)
	for _, id := range []proto.NodeID{"a", "c"} {
		r.now += time.Millisecond
		r.answerRound("b", id, r.core("b").Round())
	}
	return r
}

// answerInTurn begins rounds, which the followers answer one after the other, until the leader's averages show that.
func (r *rig) answerInTurn(leader proto.NodeID, followers string) {
	for range 20 {
		r.do(leader, core.HeartbeatsRequested{})
		for id := range strings.FieldsSeq(followers) {
			r.now += time.Millisecond / 2
			r.answerRound(leader, proto.NodeID(id), r.core(leader).Round())
		}
	}
	r.heartbeatReceivers(leader)
}

// The voter that is asked first may have just died. The others then confirm this round and the next.
func TestReadsAskTheOthersAfterAWhile(t *testing.T) {
	r := timedLeader(t)
	o := r.readIndex("b")
	require.Equal(t, "a", r.heartbeatReceivers("b"))
	require.Equal(t, r.now+core.HedgeAfter, r.node("b").driver.Deadline())
	r.now += core.HedgeAfter - 1
	r.do("b")
	require.Empty(t, r.heartbeatReceivers("b"))
	r.now++
	r.do("b")
	require.Equal(t, "c", r.heartbeatReceivers("b"))
	r.answerRound("b", "c", r.core("b").Round())
	require.True(t, o.ended)
	require.NoError(t, o.err)

	o = r.readIndex("b")
	require.Equal(t, "c", r.heartbeatReceivers("b"), "a has not answered for longer than c takes")
	r.answerRound("b", "c", r.core("b").Round())
	require.True(t, o.ended)
	r.now += 2 * core.HedgeAfter
	r.do("b")
	require.Empty(t, r.heartbeatReceivers("b"), "the round is confirmed")
	require.Equal(t, r.core("b").HeartbeatDue(), r.driver("b").Deadline())
}

// A distant voter gets the time that it needs before the others are asked.
func TestReadsGiveFarVotersTheirTime(t *testing.T) {
	r := committedLeader(t)
	for _, id := range []proto.NodeID{"a", "c"} {
		r.now += 10 * time.Millisecond
		r.answerRound("b", id, r.core("b").Round())
	}
	r.readIndex("b")
	require.Equal(t, "a", r.heartbeatReceivers("b"))
	r.pass(20*time.Millisecond - 1)
	require.Empty(t, r.heartbeatReceivers("b"))
	r.pass(1)
	require.Equal(t, "c", r.heartbeatReceivers("b"))
}

// A member that returns after a long silence is not considered slow.
func TestSilenceIsNotTakenForSlowness(t *testing.T) {
	r := timedLeader(t)
	for range 100 {
		r.do("b", core.HeartbeatsRequested{})
		r.now += heartbeatInterval / 2
		r.answerRound("b", "c", r.core("b").Round())
	}
	r.answerRound("b", "a", r.core("b").Round())
	r.heartbeatReceivers("b")
	r.readIndex("b")
	require.Equal(t, "a", r.heartbeatReceivers("b"))
}

// With more than three voters all remaining ones are asked, because one more is no majority.
func TestReadsAskAllOthersAfterAWhile(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	o := r.readIndex("a")
	require.Len(t, strings.Fields(r.heartbeatReceivers("a")), 2)
	r.now += core.HedgeAfter
	r.do("a")
	others := strings.Fields(r.heartbeatReceivers("a"))
	require.Len(t, others, 2)
	r.requireConfirmedBy(o, "a", others)
}

// Answers to rounds for reads do not trigger a resend of lost entries, because there may be thousands in a second.
// Answers to regular heartbeats do.
func TestReadRoundsResendNoEntries(t *testing.T) {
	r := timedLeader(t)
	r.readIndex("b")
	r.do("b", core.AppendLost{To: "c", Term: r.core("b").Term()})
	r.answerRound("b", "c", r.core("b").Round())
	require.Empty(t, takeSent[*proto.AppendEntries](r, "b", "c"))
	r.do("b", core.HeartbeatsRequested{})
	r.answerRound("b", "c", r.core("b").Round())
	require.Len(t, takeSent[*proto.AppendEntries](r, "b", "c"), 1)
}

// Rounds for reads do not replace those that keep followers from campaigning.
func TestReadsDelayNoHeartbeats(t *testing.T) {
	r := timedLeader(t)
	start, heard := r.now, 0
	for r.now < start+10*heartbeatInterval {
		r.now += time.Millisecond
		r.readIndex("b")
		if strings.Contains(r.heartbeatReceivers("b"), "c") {
			heard++
		}
		r.answerRound("b", "a", r.core("b").Round())
	}
	require.Equal(t, 10, heard, "c is asked for no read, and hears the leader as often as ever")
}

// Learners confirm nothing, so they are not asked; and of five voters two others are enough.
func TestReadsAskNoMoreThanAMajority(t *testing.T) {
	r := withJoiners(t, "a b c d e", "f")
	r.change("a", 0, r.addsLearner("f"))
	r.pass(2 * heartbeatInterval) // until all have answered a heartbeat
	r.answerInTurn("a", "f b c d e")
	o := r.readIndex("a")
	asked := strings.Fields(r.heartbeatReceivers("a"))
	require.Len(t, asked, 2)
	require.NotContains(t, asked, "f")
	r.requireConfirmedBy(o, "a", asked)
}

// Scenario R3.
func TestQuestionOfAVoterIsHalfOfARound(t *testing.T) {
	needsRound := func(r *rig, change func(*proto.ForwardRequest)) bool {
		question := &proto.ForwardRequest{Kind: proto.ForwardReadIndex, SenderTerm: r.core("b").Term()}
		r.fillHeader("a", "b", question)
		change(question)
		var answer proto.PeerResponse
		r.do("b", &core.RequestReceived{Request: question, Respond: func(response proto.PeerResponse, _ error) { answer = response }})
		if answer != nil {
			require.Equal(t, &proto.ForwardResponse{Index: 4}, answer)
		}
		return answer == nil
	}
	asItIs := func(*proto.ForwardRequest) {}
	r := committedLeader(t)
	own := r.readIndex("b")
	require.False(t, needsRound(r, asItIs))
	require.False(t, own.ended, "it may have begun after the question was sent")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.SenderTerm++ }), "it may have voted for another leader")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.Incarnation += 2 }), "another disk")
	require.True(t, needsRound(r, func(q *proto.ForwardRequest) { q.From = "x" }), "no voter")
	require.True(t, needsRound(withLeader(t, nodeState{log: "1 1 2", term: 2, commit: 1}), asItIs), "nothing is committed in this term")

	r = newCluster(t, "a b c")
	r.elect("a")
	round, read := r.core("a").Round(), r.readIndex("b")
	r.drain()
	require.True(t, read.ended && read.err == nil)
	require.Equal(t, round, r.core("a").Round())
}
