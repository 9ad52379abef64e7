package simulation

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// askStatus requires a status that covers returned, the index of an earlier result.
func (n *node) askStatus(returned proto.Index, ended func()) {
	n.call(0, func(_ context.Context, r *replica.Replica) {
		if err := n.checkStatus(r.RequestStatus()(), r, returned); err != nil {
			n.judge.Failf("the status is true", "%s: %v", r.ID(), err)
		}
		n.world.Count("statuses checked")
		ended()
	})
}

// checkStatus compares a status with what its documentation says, and with what the judge has seen.
func (n *node) checkStatus(s proto.Status, r *replica.Replica, returned proto.Index) error {
	n.checkShownLeader(s.Leader, s.Term)
	serves := !slices.Contains(s.Causes, proto.CauseStopped) && !slices.Contains(s.Causes, proto.CauseRepairing)
	for _, rule := range []struct {
		holds bool
		what  string
	}{
		{s.ID == r.ID(), "it names the node"},
		{serves || !r.Probe().IsServing(), "a node that serves says so"},
		{s.AppliedIndex >= returned, "it covers the results that were returned"},
		{s.CommitIndex <= s.LastIndex && s.DurableIndex <= s.LastIndex, "its indexes are in the log"},
		{n.replica != r || n.members.foundedTwice || s.CommitIndex <= max(n.committed(), core.BootstrapIndex), "only committed entries count as committed"},
		{(s.Role == proto.Leader) == (s.Leader == s.ID), "a leader names itself"},
		{(s.Leader == "") == s.LeaderSince.IsZero(), "it says since when a leader is known"},
		{!serves || (s.Leader == "") == slices.Contains(s.Causes, proto.CauseNoLeader), "it says when there is no leader"},
		{!strings.Contains(s.Reason, "has no Join") || len(s.Members) == 0, "an initial member that has begun shows no refusal"},
		{s.Reason == "" || len(s.Causes) > 0, "a reason has a cause"},
	} {
		if !rule.holds {
			return fmt.Errorf("want that %s, after a result at %d: %+v", rule.what, returned, s)
		}
	}
	return nil
}
