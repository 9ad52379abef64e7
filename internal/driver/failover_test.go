package driver

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Between distant members the turns are shorter than a round trip, so the requests cross.
//
// Scenario E16.
func TestCrossingRequestsElectTheFirstInTurn(t *testing.T) {
	r := newCluster(t, "a b c d e")
	r.elect("a")
	r.crash("a")
	for turn, id := range r.ids[1:] {
		r.reportLeaderEnded(id)
		require.Equal(t, turn == 0, r.core(id).Role() == proto.PreCandidate, "%s waits for its turn", id)
	}
	r.now += heartbeatInterval / 2
	for _, id := range r.ids[2:] {
		r.do(id)
	}
	slices.Reverse(r.inFlight)
	r.drain()
	require.Equal(t, proto.NodeID("b"), r.leader())
}

// Scenario E17.
func TestPromisedQuietPeriodIsKept(t *testing.T) {
	for name, mislead := range map[string]func(*rig, proto.NodeID){
		"the leader uses leases": func(r *rig, _ proto.NodeID) {
			r.tune = withLease
			r.restart("a")
			r.elect("a")
			r.pass(heartbeatInterval)
			r.reportLeaderEnded("b")
			r.reportLeaderEnded("c")
		},
		"the report is about an earlier leader": func(r *rig, id proto.NodeID) { r.do(id, core.LeaderEnded{Term: r.core(id).Term() - 1}) },
		"the leader was heard from since": func(r *rig, id proto.NodeID) {
			r.reportLeaderEnded(id)
			r.pass(2 * heartbeatInterval)
		},
	} {
		r := newCluster(t, "a b c")
		r.elect("a")
		mislead(r, "b")
		mislead(r, "c")
		r.pass(electionTimeout)
		require.Equal(t, proto.NodeID("a"), r.leader(), name)
	}
}

func TestHeldRequestsAreBoundedAndAnsweredAtTheEnd(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	answers := 0
	request := &proto.VoteRequest{Header: r.core("b").Header("c", 0), Term: r.core("b").Term() + 1, PreVote: true, Early: true}
	for range 10 {
		r.do("c", &core.RequestReceived{Request: request, Respond: func(proto.PeerResponse, error) { answers++ }})
	}
	require.Equal(t, 7, answers)
	SendReplies(r.node("c").driver.Stop(nil).Replies)
	require.Equal(t, 10, answers)
}

// On hosts, both may get their election slots at the same moment, long after their election waits would have ended.
func TestPostponedSurvivorsNeedOneElection(t *testing.T) {
	r := newCluster(t, "a b c")
	r.elect("a")
	term, survivors := r.core("a").Term(), r.ids[1:]
	r.crash("a")
	for _, id := range survivors {
		r.driver(id).Allow(part.Allowance{LacksElectionSlot: true})
		r.reportLeaderEnded(id)
	}
	r.pass(3 * electionTimeout)
	for _, id := range survivors {
		r.driver(id).Allow(part.Allowance{})
		r.do(id)
	}
	for _, p := range r.inFlight {
		if request, ok := p.request.(*proto.VoteRequest); ok {
			require.True(t, request.Early, "only early requests have a rule for ties")
		}
	}
	r.drain()
	require.Equal(t, proto.NodeID("b"), r.leader())
	require.Equal(t, term+1, r.core("b").Term())
}
