package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// A sole voter need not wait after a restart, unless another node has led since. That leader may rely on its quiet
// period.
func TestSoleVoterAfterARestart(t *testing.T) {
	r := newFounding(t, "a")
	r.pass(heartbeatInterval)
	require.Equal(t, proto.Leader, r.core("a").Role())
	r.restart("a")
	r.drain()
	require.Equal(t, proto.Leader, r.core("a").Role(), "it was alone before")

	r = newCluster(t, "a b")
	r.elect("a")
	r.change("a", 0, removes("a"))
	r.drainUntil(func() bool { return r.core("b").SoleVoter() && r.core("b").Log().Durable() == 3 })
	r.isolate("b")
	r.restart("b")
	r.drain()
	require.Equal(t, proto.Follower, r.core("b").Role(), "it has voted for a")
	r.pass(2 * electionTimeout)
	require.Equal(t, proto.Leader, r.core("b").Role())
}

// After a restart a node stays quiet for one election timeout: it may have
// promised a leader that it would.
func TestRestartedNodeStaysQuiet(t *testing.T) {
	for _, pre := range []bool{false, true} {
		r := newRig(t, "a b c")
		r.startAt("b", nodeState{log: "1 1", term: 2, restarted: true})
		request := proto.VoteRequest{Term: 3, LastLogIndex: 2, LastLogTerm: 1, PreVote: pre}
		r.now = electionTimeout - 1
		require.Equal(t, proto.RefusalRestarted, r.askVote("a", "b", request).Refusal)
		require.Equal(t, proto.Term(2), r.core("b").Term())
		r.now++
		require.True(t, r.askVote("a", "b", request).VoteGranted)
		require.GreaterOrEqual(t, r.core("b").ElectionDeadline(), electionTimeout, "nor does it campaign before")
	}
}

// The voter with a penalty got the last heartbeat, so it is still quiet when the other's wait ends.
func TestVoterWithPenaltyLetsARefusedCandidateAskAgain(t *testing.T) {
	for name, test := range map[string]struct {
		from  proto.NodeID
		lacks proto.Index // entries that the candidate lacks
		waits bool
	}{
		"voter":                 {from: "c", waits: true},
		"voter that cannot win": {from: "c", lacks: 1},
		"no voter":              {from: "d"},
	} {
		t.Run(name, func(t *testing.T) {
			r := newCluster(t, "a b c")
			r.elect("a")
			b := r.core("b")
			shortest := b.LeaderHeardAt() + electionTimeout
			deadline := b.ElectionDeadline()
			r.now = shortest - 1
			request := proto.VoteRequest{Term: b.Term() + 1, LastLogIndex: b.Log().Last() - test.lacks, LastLogTerm: b.Log().LastTerm(), PreVote: true}
			require.Equal(t, proto.RefusalHasLeader, r.askVote(test.from, "b", request).Refusal)
			require.Equal(t, deadline, b.ElectionDeadline(), "a fit voter keeps its deadline")

			*b.Conditions() = core.Conditions{Reluctance: 1}
			endWait(b, shortest)
			b.Step(shortest, core.Tick{})
			require.Equal(t, proto.Follower, b.Role())
			require.Equal(t, test.waits, b.ElectionDeadline() > r.now+2*electionTimeout, "the end of the candidate's longest wait")
		})
	}
}
