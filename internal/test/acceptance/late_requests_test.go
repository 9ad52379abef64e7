package raft_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// loseRequests drops the requests of a kind from a node while during runs, and returns the first one.
func (c *cluster) loseRequests(from raft.NodeID, kind raft.ForwardKind, during func()) *raft.ForwardRequest {
	lost := make(chan raft.ForwardRequest, 1)
	c.network.Intercept(func(sender, _ raft.NodeID, message any) raft.Verdict {
		r, ok := forwardedCallIn(message)
		if ok = ok && sender == from && r.Kind == kind; ok {
			select {
			case lost <- *r:
			default:
			}
		}
		return raft.Verdict{Drop: ok}
	})
	during()
	c.eventually(time.Minute, "the request", func() bool { return len(lost) > 0 })
	c.network.Intercept(nil)
	request := <-lost
	return &request
}

// requireNoEffect delivers a request, and requires that it changes neither the members nor the leader.
func (c *cluster) requireNoEffect(request *raft.ForwardRequest) {
	c.t.Helper()
	time.Sleep(convergeTime)
	leader := c.leaderOf("a", "b", "c")
	before := c.status(leader)
	response, err := c.node(request.To).HandleForward(timeoutContext(c.t), request)
	require.NoError(c.t, err)
	require.Equal(c.t, raft.CodeChangeInProgress, response.Code, response.Message)
	time.Sleep(convergeTime)
	after := c.status(leader)
	require.Equal(c.t, before.Term, after.Term)
	require.Equal(c.t, before.ConfigurationIndex, after.ConfigurationIndex)
}

// memberCall is a call about members on any node.
type memberCall func(context.Context, *raft.Node) error

func updating(id raft.NodeID, role raft.MemberRole, priority uint8) memberCall {
	return changing(raft.MemberChange{Kind: raft.ChangeUpdate, Member: raft.Member{ID: id, Address: addressOf(id), Role: role, Priority: priority}})
}

func changing(changes ...raft.MemberChange) memberCall {
	return func(ctx context.Context, n *raft.Node) error {
		_, err := n.ChangeMembers(ctx, 0, changes...)
		return err
	}
}

func removing(id raft.NodeID) memberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.RemoveMember(ctx, id) }
}

func addingVoter(m raft.Member) memberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.AddVoter(ctx, m) }
}

func addingLearner(id raft.NodeID) memberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.AddLearner(ctx, newMember(id)) }
}

func ensuring(m raft.Member) memberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.EnsureMember(ctx, m) }
}

func transferringTo(id raft.NodeID) memberCall {
	return func(ctx context.Context, n *raft.Node) error { return n.TransferLeadership(ctx, id) }
}

// startForwarders starts three voters that forward all calls, and the learner d. a leads.
func startForwarders(t *testing.T) *cluster {
	c := startCluster(t, 3, clusterOptions{configure: forwardingAll, ended: mayBeRemoved})
	c.makeLeader("a")
	c.join("d")
	require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
	time.Sleep(electionTimeout)
	return c
}

func TestLateCallUndoesNoLaterOne(t *testing.T) {
	t.Parallel()
	d := newMember("d")
	for name, calls := range map[string]struct {
		kind  raft.ForwardKind
		late  memberCall
		later []memberCall
	}{
		"removal, promotion":       {raft.ForwardChangeMembers, removing("d"), []memberCall{addingVoter(d)}},
		"removal, confirmation":    {raft.ForwardChangeMembers, removing("d"), []memberCall{addingLearner("d")}},
		"update, update":           {raft.ForwardChangeMembers, updating("d", raft.Learner, 1), []memberCall{updating("d", raft.Learner, 2)}},
		"promotion, removal":       {raft.ForwardAddVoter, addingVoter(d), []memberCall{removing("d")}},
		"addition, removal":        {raft.ForwardAddLearner, addingLearner("d"), []memberCall{removing("d")}},
		"demotion, confirmation":   {raft.ForwardEnsureMember, ensuring(raft.Member{ID: "c", Role: raft.Learner}), []memberCall{ensuring(raft.Member{ID: "c", Role: raft.Voter})}},
		"transfer, there and back": {raft.ForwardTransfer, transferringTo("c"), []memberCall{transferringTo("b"), transferringTo("a")}},
		"transfer, stay":           {raft.ForwardTransfer, transferringTo("c"), []memberCall{transferringTo("a")}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startForwarders(t)
				request := c.loseRequests("b", calls.kind, func() {
					ctx, cancel := context.WithTimeout(t.Context(), electionTimeout)
					defer cancel()
					requireUnknown(t, calls.late(ctx, c.node("b")))
				})
				for _, call := range calls.later {
					require.NoError(t, call(t.Context(), c.node("a")))
				}
				c.requireNoEffect(request)
			})
		})
	}
}

func TestCallsOfALaggingMemberSucceed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startForwarders(t)
		c.dropEntriesTo("b")
		require.NoError(t, updating("d", raft.Learner, 1)(t.Context(), c.node("a")))
		require.NoError(t, addingLearner("d")(t.Context(), c.node("a")))
		ctx, cancel := context.WithTimeout(t.Context(), electionTimeout) // b never applies the change
		defer cancel()
		require.NoError(t, c.node("b").RemoveMember(ctx, "d"))
		require.Len(t, c.status("a").Members, 3)
		require.NoError(t, c.node("b").TransferLeadership(t.Context(), "c"))
	})
}

// Version 0.3.0 sends none.
func TestCallWithoutAStampIsServed(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startForwarders(t)
		request := c.loseRequests("b", raft.ForwardChangeMembers, func() { go removing("d")(timeoutContext(t), c.node("b")) })
		require.NoError(t, addingLearner("d")(t.Context(), c.node("a")))
		request.Stamp = nil
		response, err := c.node("a").HandleForward(t.Context(), request)
		require.NoError(t, err)
		require.Equal(t, raft.CodeOK, response.Code)
		require.Len(t, c.status("a").Members, 3)
	})
}

func TestLateRequestToJoinUndoesNoRemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		admits := new(admitRecorder)
		c := startOpenCluster(t, admits)
		request := c.loseRequests("d", raft.ForwardJoin, func() { c.join("d") })
		c.eventually(time.Minute, "d to vote", func() bool { return voters(c.status("d")) == "abcd" })
		c.kill("d")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "d"))
		asked := len(admits.requests())
		c.requireNoEffect(request) // through a follower
		require.Len(t, admits.requests(), asked)
	})
}

func TestLateRequestForARepairUndoesNoPromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		request := c.loseRequests("c", raft.ForwardRepair, func() { c.corrupt("c", logFiles, "command 7") })
		c.kill("c")
		for _, role := range []raft.MemberRole{raft.Learner, raft.Voter} {
			require.NoError(t, updating("c", role, 0)(t.Context(), c.node("a")))
		}
		time.Sleep(convergeTime)
		before := c.status("a").ConfigurationIndex
		response, err := c.node("a").HandleForward(timeoutContext(t), request)
		require.NoError(t, err)
		require.Equal(t, raft.CodeChangeInProgress, response.Code)
		require.Equal(t, before, c.status("a").ConfigurationIndex)
	})
}
