package admin

import (
	"context"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/health"
)

// summary is what the page shows of the cluster.
type summary struct {
	health.Report
	Members  []raft.MemberStatus      `json:"members"`
	Disabled map[string][]raft.NodeID `json:"disabled"` // by action, the members whose button is off; "" is the cluster
}

func (h *handler) summarize(ctx context.Context) summary {
	s := summary{Members: h.node.ClusterStatus(ctx), Disabled: map[string][]raft.NodeID{}}
	s.Report = health.Of(h.node.Status(), s.Members, raft.ReadyOptions{MaxLag: h.options.MaxReadyLag})
	ids := []raft.NodeID{""}
	for _, m := range s.Members {
		ids = append(ids, m.Member.ID)
	}
	for _, a := range h.options.Actions {
		for _, id := range ids {
			if a.ForMember == (id != "") && a.Enabled != nil && !a.Enabled(id) {
				s.Disabled[a.Name] = append(s.Disabled[a.Name], id)
			}
		}
	}
	return s
}
