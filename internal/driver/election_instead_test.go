package driver

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// askedLearner returns a cluster without its leader a, in which b has asked the learner d for a pre-vote with a shorter log.
func askedLearner(t *testing.T) *rig {
	r := withJoiners(t, "a b c", "d")
	r.change("a", 0, r.addsLearner("d"))
	r.pass(2 * heartbeatInterval)
	short := proto.VoteRequest{Term: 3, PreVote: true, LastLogIndex: 1, LastLogTerm: 1}
	require.Equal(t, proto.RefusalHasLeader, r.askVote("b", "d", short).Refusal)
	require.Equal(t, proto.Follower, r.core("d").Role(), "it has a leader")
	r.crash("a")
	r.isolate("d")
	r.now += electionTimeout
	require.Equal(t, proto.RefusalLongerLog, r.askVote("b", "d", short).Refusal)
	require.Equal(t, proto.PreCandidate, r.core("d").Role())
	return r
}

func TestLearnerThatCampaignsDoesNotCountItself(t *testing.T) {
	r := askedLearner(t)
	r.grantFrom("d", "b")
	require.Equal(t, proto.PreCandidate, r.core("d").Role())
	r.grantFrom("d", "c")
	require.Equal(t, proto.Candidate, r.core("d").Role())
}
