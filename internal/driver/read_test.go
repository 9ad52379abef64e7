package driver

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
)

// Reads that do not go through the log (thesis §6.4): see R and LS in
// internal/test/scenarios.

// readIndex begins a read at a node.
func (r *rig) readIndex(id proto.NodeID) *decision {
	o := new(decision)
	r.do(id, &reading.Wait{Done: o.end(r.t)})
	return o
}

// answerRound answers a leader's round of heartbeats for a stub.
func (r *rig) answerRound(leader, follower proto.NodeID, round uint64) {
	term := r.core(leader).Term()
	r.do(leader, heartbeatAnswered(follower, term, &proto.HeartbeatResponse{Term: term, Round: round, Incarnation: r.nodes[follower].incarnation}, nil))
}

// requireIdle requires that no read waits, and that nothing is left of earlier reads.
func (r *rig) requireIdle(id proto.NodeID) { require.False(r.t, NewProbe(r.driver(id)).HasReads()) }

// committedLeader returns a rig in which b leads two stubs, a and c, and has committed an
// entry of its own.
func committedLeader(t *testing.T) *rig {
	r := withLeader(t, nodeState{log: "1 1 2", term: 2, commit: 1})
	r.drain()
	r.acknowledge("b", "a", 4)
	r.drain()
	require.Equal(t, proto.Index(4), r.core("b").Commit())
	r.take("b", "a")
	r.take("b", "c")
	return r
}

// R1: a new leader knows what is committed once it has committed an entry of its own term.
//
// Scenario R1.
func TestNewLeaderWaitsForItsFirstCommit(t *testing.T) {
	r := withLeader(t, nodeState{log: "1 1 2", term: 2, commit: 1})
	r.drain()
	o := r.readIndex("b")
	r.answerRound("b", "a", r.core("b").Round())
	r.answerRound("b", "c", r.core("b").Round())
	require.False(t, o.ended, "entry 3 may have been acknowledged")
	r.acknowledge("b", "a", 4)
	r.drain()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Equal(t, proto.Index(4), o.index)
	r.requireIdle("b")
}

// R3: rounds that began before a read say nothing about what was committed before it.
//
// Scenario R3.
func TestOlderRoundsConfirmNothing(t *testing.T) {
	r := committedLeader(t)
	r.now += heartbeatInterval
	r.do("b")
	before := r.core("b").Round()
	o := r.readIndex("b")
	require.Equal(t, before+1, r.core("b").Round(), "the read does not wait for the next interval")
	r.answerRound("b", "a", before)
	r.answerRound("b", "c", before)
	require.False(t, o.ended)
	r.answerRound("b", "c", before+1)
	require.True(t, o.ended)
	require.NoError(t, o.err)
}

// jointLeader returns a rig in which a leads in a joint phase from a, b and c to a, d and e. d and e are cut off.
func jointLeader(t *testing.T) *rig {
	r := withJoiners(t, "a b c", "d e")
	r.partition("a b c", "d e")
	r.change("a", 0, r.adds("d"), r.adds("e"), removes("b"), removes("c"))
	r.drain()
	require.True(t, r.core("a").Configuration().IsJoint())
	return r
}

// M6: in a joint phase both halves must confirm the leader.
//
// Scenario M6.
func TestReadsNeedBothHalves(t *testing.T) {
	r := jointLeader(t)
	o := r.readIndex("a")
	r.drain()
	require.Equal(t, r.core("a").Round(), r.core("a").Peer("b").Answered())
	require.False(t, o.ended)
	r.heal()
	r.pass(2 * heartbeatInterval)
	require.True(t, o.ended)
	require.NoError(t, o.err)
}

// R6: a confirmed read waits until the state machine has applied its index.
//
// Scenario R6.
func TestReadsWaitForTheStateMachine(t *testing.T) {
	r := committedLeader(t)
	r.node("b").slow = true
	r.propose("b", "x", "y")
	r.drain()
	r.acknowledge("b", "a", 6)
	require.Equal(t, proto.Index(4), r.node("b").driver.View().Applied)
	o := r.readIndex("b")
	r.answerRound("b", "a", r.core("b").Round())
	require.False(t, o.ended)
	r.apply("b")
	require.True(t, o.ended)
	require.Equal(t, proto.Index(6), o.index)
	require.Equal(t, []string{"2@1", "3@2", "x", "y"}, r.node("b").machine.commands)
	r.requireIdle("b")
}

// R7: waiting reads are bounded, and end with the leadership. Cancelled reads are dropped.
//
// Scenario R7.
func TestWaitingReadsAreBounded(t *testing.T) {
	r := committedLeader(t)
	var events []core.Event
	overloaded, lost := 0, 0
	for i := range reading.MaxReads + 10 {
		events = append(events, &reading.Wait{Done: func(_ proto.Index, err error) {
			if i < reading.MaxReads {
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
	for i := range 100 {
		r.do("b", reading.Cancelled{Wait: events[i].(*reading.Wait)})
	}
	r.now += electionTimeout
	r.do("b")
	require.Equal(t, proto.Follower, r.core("b").Role())
	require.Equal(t, reading.MaxReads-100, lost)
	r.requireIdle("b")
}

// readAs begins a read with options at a node.
func (r *rig) readAs(id proto.NodeID, options proto.ReadOptions) *decision {
	o := new(decision)
	r.do(id, &reading.Wait{Options: options, Done: o.end(r.t)})
	return o
}

// The staleness of a follower counts from when it asked, not from its last contact with the leader.
func TestFollowersReadsOfBoundedStaleness(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.drain()
	bounded := proto.ReadOptions{MaxStaleness: heartbeatInterval}
	first := r.readAs("b", bounded)
	asked := takeSent[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.now += heartbeatInterval / 2
	r.askHeartbeat("a", "b", proto.Heartbeat{Term: r.core("a").Term(), Round: r.core("a").Round()})
	r.now += heartbeatInterval / 2
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.True(t, first.ended)
	require.True(t, r.readAs("b", bounded).ended)
	r.now++
	require.False(t, r.readAs("b", bounded).ended, "the question is too old, although its answer is not")
}

// R3: questions of several members share a round. The last one sees what was committed since the first.
//
// Scenario R3.
func TestLaterQuestionSeesWhatWasCommittedSince(t *testing.T) {
	r := committedLeader(t)
	r.readIndex("b") // its round is under way
	first := r.ask("a", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex})
	r.propose("b", "x")
	r.drain()
	r.acknowledge("b", "a", 5)
	r.drain()
	require.Equal(t, proto.Index(5), r.core("b").Commit())
	second := r.ask("c", "b", &proto.ForwardRequest{Kind: proto.ForwardReadIndex})
	r.answerRound("b", "a", r.core("b").Round()) // and the next begins
	require.False(t, first.done || second.done)
	r.answerRound("b", "a", r.core("b").Round())
	require.Equal(t, &proto.ForwardResponse{Index: 5}, answerOf[*proto.ForwardResponse](r, second))
	require.True(t, first.done)
}

// R3: after a read is cancelled, the answer to its question does not confirm a later read.
//
// Scenario R3.
func TestCancelledReadConfirmsNoOther(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	r.drain()
	first := &reading.Wait{Done: func(proto.Index, error) { require.Fail(t, "it was cancelled") }}
	r.do("b", first)
	second := r.readIndex("b")
	r.do("b", reading.Cancelled{Wait: first})
	asked := takeSent[*proto.ForwardRequest](r, "b", "a")
	require.Len(t, asked, 1)
	r.do("b", forwardAnswered("a", asked[0], &proto.ForwardResponse{Index: 2}, nil))
	require.False(t, second.ended, "the question left before it came")
	r.drain()
	require.True(t, second.ended)
	require.NoError(t, second.err)
	r.requireIdle("b")
}

// R7: a group of readers is dropped with the last of them that cancels.
//
// Scenario R7.
func TestCancelledReadersAreNotCounted(t *testing.T) {
	for _, id := range []proto.NodeID{"a", "b"} {
		for cancelled, want := range map[int]int{4: 1, 5: 0} {
			r := newCluster(t, "a b c")
			r.elect("a")
			ends := 0
			group := &reading.Wait{Others: 4, Done: func(proto.Index, error) { ends++ }}
			r.do(id, group)
			for range cancelled {
				r.do(id, reading.Cancelled{Wait: group})
			}
			require.Equal(t, want > 0, NewProbe(r.driver(id)).HasReads())
			r.drain()
			require.Equal(t, want, ends)
			r.requireIdle(id)
		}
	}
}

// R2: the follower of a deposed leader gets no read confirmed. Its read ends as soon as it follows another leader.
//
// Scenario R2.
func TestFollowerOfAPartitionedLeader(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.partition("a b", "c d e")
	r.skip(electionTimeout)
	for _, p := range r.core("a").Peers() {
		r.core("a").Step(r.now, core.FollowerHeard{ID: p.ID(), At: r.now}) // otherwise it would step down by its clock alone
	}
	r.timeOut("c")
	r.drain()
	require.Equal(t, proto.Leader, r.core("c").Role())
	r.propose("c", "x=2")
	r.drain()
	o := r.readIndex("b")
	r.drain()
	require.False(t, o.ended)
	r.heal()
	r.partition("a", "b c d e")
	r.passUntil(10*electionTimeout, "b follows c", func() bool { return r.core("b").Leader() == "c" })
	require.True(t, o.ended)
	require.ErrorIs(t, o.err, proto.ErrNotLeader)
	o = r.readIndex("b")
	r.drain()
	require.True(t, o.ended)
	require.NoError(t, o.err)
	require.Contains(t, r.node("b").machine.commands, "x=2")
	r.heal()
	r.requireHealthy()
	r.requireIdle("a")
	r.requireIdle("b")
}
