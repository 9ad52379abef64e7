package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// C6: the acknowledgements, heartbeat responses and votes of learners do not count.
//
// Scenario C6.
func TestLearnersAreNotCounted(t *testing.T) {
	learning := func(t *testing.T) *rig {
		r := newRig(t, "a b c")
		r.addJoiners("d e")
		r.startAt("a", nodeState{log: "1", term: 1, commit: 1})
		r.appoint("a")
		r.finishWrite("a")
		for i, id := range []proto.NodeID{"d", "e"} {
			r.acknowledge("a", "b", proto.Index(i)+2)
			r.change("a", 0, r.addsLearner(id))
			r.finishWrite("a")
		}
		r.acknowledge("a", "b", 4)
		require.Equal(t, proto.Index(4), r.core("a").Commit())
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
	require.Equal(t, proto.Index(4), r.core("a").Commit(), "commits")
	acknowledge(r, 5, "c")
	require.Equal(t, proto.Index(5), r.core("a").Commit())

	r = learning(t)
	r.now += electionTimeout
	r.do("a", core.FollowerHeard{ID: "d", At: r.now}, core.FollowerHeard{ID: "e", At: r.now})
	require.Equal(t, proto.Follower, r.core("a").Role(), "contact")

	r = learning(t)
	r.restart("a")
	r.skip(electionTimeout)
	r.timeOut("a")
	require.Empty(t, takeSent[*proto.VoteRequest](r, "a", "d"), "learners are not asked")
	grant := func(ids ...proto.NodeID) {
		for _, id := range ids {
			r.grantFrom("a", id)
			r.finishWrite("a")
		}
	}
	grant("d", "e")
	require.Equal(t, proto.PreCandidate, r.core("a").Role())
	grant("b")
	require.Equal(t, proto.Candidate, r.core("a").Role())
	grant("d", "e")
	require.Equal(t, proto.Candidate, r.core("a").Role())
	grant("c")
	require.Equal(t, proto.Leader, r.core("a").Role())

	// In a joint phase, too: of voters a, b, c and a, b, d; e stays a learner.
	r = learning(t)
	acknowledge(r, 4, "d")
	r.change("a", 0, r.promotes("d"), removes("c"))
	r.finishWrite("a")
	require.Equal(t, "a b d, and before a b c, learners e", r.membersOf("a"))
	acknowledge(r, 5, "e", "d")
	require.Equal(t, proto.Index(4), r.core("a").Commit(), "only a has it among the old voters")
	acknowledge(r, 5, "c")
	require.Equal(t, proto.Index(5), r.core("a").Commit())
}

// A learner that campaigned and counted itself would have a majority at once.
//
// Scenario C6.
func TestLearnerDoesNotCampaign(t *testing.T) {
	r := withJoiners(t, "a", "b")
	r.change("a", 0, r.addsLearner("b"))
	r.drain()
	r.crash("a")
	r.pass(10 * electionTimeout)
	require.Equal(t, proto.Follower, r.core("b").Role())
	require.Equal(t, proto.Term(2), r.core("b").Term())
}
