package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// loseRequests drops the requests of a kind from a node while during runs, and returns the first one.
func loseRequests(c *fixture.Cluster, from raft.NodeID, kind raft.ForwardKind, during func()) *raft.ForwardRequest {
	lost := make(chan raft.ForwardRequest, 1)
	c.Network.Intercept(func(sender, _ raft.NodeID, message any) raft.Verdict {
		r, ok := fixture.ForwardedCallIn(message)
		if ok = ok && sender == from && r.Kind == kind; ok {
			select {
			case lost <- *r:
			default:
			}
		}
		return raft.Verdict{Drop: ok}
	})
	during()
	c.Eventually(time.Minute, "the request", func() bool { return len(lost) > 0 })
	c.Network.Intercept(nil)
	request := <-lost
	return &request
}

// requireNoEffect delivers a request, and requires that it changes neither the members nor the leader.
func requireNoEffect(c *fixture.Cluster, request *raft.ForwardRequest) {
	c.T.Helper()
	time.Sleep(convergeTime)
	leader := c.LeaderOf("a", "b", "c")
	before := c.Status(leader)
	response, err := c.Node(request.To).HandleForward(fixture.TimeoutContext(c.T), request)
	require.NoError(c.T, err)
	require.Equal(c.T, raft.CodeChangeInProgress, response.Code, response.Message)
	time.Sleep(convergeTime)
	after := c.Status(leader)
	require.Equal(c.T, before.Term, after.Term)
	require.Equal(c.T, before.ConfigurationIndex, after.ConfigurationIndex)
}

func addingLearner(id raft.NodeID) fixture.MemberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.AddLearner(ctx, fixture.Member(id)) }
}

func TestLateCallUndoesNoLaterOne(t *testing.T) {
	t.Parallel()
	d := fixture.Member("d")
	for name, calls := range map[string]struct {
		kind  raft.ForwardKind
		late  fixture.MemberCall
		later []fixture.MemberCall
	}{
		"removal, promotion":       {raft.ForwardChangeMembers, fixture.Removing("d"), []fixture.MemberCall{fixture.AddingVoter(d)}},
		"removal, confirmation":    {raft.ForwardChangeMembers, fixture.Removing("d"), []fixture.MemberCall{addingLearner("d")}},
		"update, update":           {raft.ForwardChangeMembers, fixture.Updating("d", raft.Learner, 1), []fixture.MemberCall{fixture.Updating("d", raft.Learner, 2)}},
		"promotion, removal":       {raft.ForwardAddVoter, fixture.AddingVoter(d), []fixture.MemberCall{fixture.Removing("d")}},
		"addition, removal":        {raft.ForwardAddLearner, addingLearner("d"), []fixture.MemberCall{fixture.Removing("d")}},
		"demotion, confirmation":   {raft.ForwardEnsureMember, fixture.Ensuring(raft.Member{ID: "c", Role: raft.Learner}), []fixture.MemberCall{fixture.Ensuring(raft.Member{ID: "c", Role: raft.Voter})}},
		"transfer, there and back": {raft.ForwardTransfer, fixture.TransferringTo("c"), []fixture.MemberCall{fixture.TransferringTo("b"), fixture.TransferringTo("a")}},
		"transfer, stay":           {raft.ForwardTransfer, fixture.TransferringTo("c"), []fixture.MemberCall{fixture.TransferringTo("a")}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartForwarders(t)
				request := loseRequests(c, "b", calls.kind, func() {
					ctx, cancel := context.WithTimeout(t.Context(), electionTimeout)
					defer cancel()
					fixture.RequireUnknown(t, calls.late(ctx, c.Node("b")))
				})
				for _, call := range calls.later {
					require.NoError(t, call(t.Context(), c.Node("a")))
				}
				requireNoEffect(c, request)
			})
		})
	}
}

func TestCallWithoutAStampIsServed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartForwarders(t)
		request := loseRequests(c, "b", raft.ForwardChangeMembers, func() { go fixture.Removing("d")(fixture.TimeoutContext(t), c.Node("b")) })
		require.NoError(t, addingLearner("d")(t.Context(), c.Node("a")))
		request.Stamp = nil
		response, err := c.Node("a").HandleForward(t.Context(), request)
		require.NoError(t, err)
		require.Equal(t, raft.CodeOK, response.Code)
		require.Len(t, c.Status("a").Members, 3)
	})
}

func TestLateRequestToJoinUndoesNoRemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		admits := new(admitRecorder)
		c := startOpenCluster(t, admits)
		request := loseRequests(c, "d", raft.ForwardJoin, func() { c.Join("d") })
		c.Eventually(time.Minute, "d to vote", func() bool { return fixture.Voters(c.Status("d")) == "abcd" })
		c.Kill("d")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "d"))
		asked := len(admits.requests())
		requireNoEffect(c, request) // through a follower
		require.Len(t, admits.requests(), asked)
	})
}
