package admin

import (
	"fmt"
	"net/http"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/health"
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
	writeChecks(w, h.node.Status().Readiness(h.options.readyOptions(r)))
}

func (o Options) readyOptions(r *http.Request) raft.ReadyOptions {
	isOn, err := boolParameter(r.URL.Query(), "noleader", false)
	withoutLeader := isOn || err != nil // a 400 would fail the probe permanently
	return raft.ReadyOptions{MaxLag: o.MaxReadyLag, WithoutLeader: withoutLeader}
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
