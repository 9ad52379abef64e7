package admin

import (
	"context"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
)

// summary is what the page shows of the cluster.
type summary struct {
	health.Report
	Members  []raft.MemberStatus      `json:"members"`
	Disabled map[string][]raft.NodeID `json:"disabled"` // by action, the members whose button is off; "" is the cluster
}

func (h *handler) summarize(ctx context.Context) summary {
	s := summary{Members: h.node.ClusterStatus(ctx)}
	own := h.node.Status()
	s.Report = health.Of(own, s.Members, raft.ReadyOptions{MaxLag: h.options.MaxReadyLag}, h.group)
	if reason := s.Unready[own.ID]; len(s.Members) == 0 && reason != "" { // the page has no card on which to show it
		s.Advice += " Here " + reason + "."
	}
	var ids []raft.NodeID
	for _, m := range s.Members {
		ids = append(ids, m.Member.ID)
	}
	s.Disabled = h.options.disabledActions(ids)
	return s
}

func (o Options) disabledActions(members []raft.NodeID) map[string][]raft.NodeID {
	disabled := map[string][]raft.NodeID{}
	for _, a := range o.Actions {
		for _, id := range append([]raft.NodeID{""}, members...) {
			if a.ForMember == (id != "") && a.Enabled != nil && !a.Enabled(id) {
				disabled[a.Name] = append(disabled[a.Name], id)
			}
		}
	}
	return disabled
}
