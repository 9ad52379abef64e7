package admin

import (
	"context"
	"fmt"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/health"
)

// serveHealth fails only if a restart can help. A node that is starting, or has no leader, is healthy.
func (h *handler) serveHealth(w http.ResponseWriter, _ *http.Request) {
	check := raft.Check{Name: "node"}
	if s := h.node.Status(); health.HasStopped(s) {
		check.Failure = s.Reason
	}
	writeChecks(w, raft.Readiness{check})
}

func (h *handler) serveReadiness(w http.ResponseWriter, r *http.Request) {
	isOn, err := boolParameter(r.URL.Query(), "noleader", false)
	withoutLeader := isOn || err != nil // a 400 would fail the probe permanently
	writeChecks(w, h.node.Status().Readiness(raft.ReadyOptions{MaxLag: h.options.MaxReadyLag, WithoutLeader: withoutLeader}))
}

func writeChecks(w http.ResponseWriter, checks raft.Readiness) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if checks.Err() != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	for _, c := range checks {
		if c.Failure != "" {
			fmt.Fprintf(w, "[-]%s failed: %q\n", c.Name, c.Failure)
		} else {
			fmt.Fprintf(w, "[+]%s ok\n", c.Name)
		}
	}
}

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
