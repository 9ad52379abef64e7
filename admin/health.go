package admin

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/raft/raft"
)

// check is a line of /healthz or /readyz.
type check struct {
	name   string
	failed bool
	reason string // shown if it has failed
}

// checkCauses returns a check that fails if the status has one of the causes.
func checkCauses(name string, s raft.Status, causes ...raft.Cause) check {
	return check{name, slices.ContainsFunc(causes, func(c raft.Cause) bool { return slices.Contains(s.Causes, c) }), s.Reason}
}

// serveHealth fails only if a restart can help. A node that is starting, or has no leader, is healthy.
func (h *handler) serveHealth(w http.ResponseWriter, _ *http.Request) {
	writeChecks(w, checkCauses("node", h.node.Status(), raft.CauseStopped))
}

func (h *handler) serveReadiness(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	needsLeader := !query.Has("noleader") || query.Get("noleader") == "false"
	writeChecks(w, readiness(h.node.Status(), h.options.MaxReadyLag, needsLeader)...)
}

func readiness(s raft.Status, maxLag uint64, needsLeader bool) []check {
	lag := distance(s.AppliedIndex, s.CommitIndex)
	checks := []check{
		checkCauses("node", s, raft.CauseStarting, raft.CauseStopped, raft.CauseRepairing),
		checkCauses("disk", s, raft.CauseDiskStalled),
		{"snapshot", s.Receiving != nil || slices.Contains(s.Causes, raft.CauseRestoring), "a snapshot is replacing the state"},
		{"applied", lag > maxLag, fmt.Sprintf("%d committed entries are not applied, want at most %d", lag, maxLag)},
		{"state", hasDiverged(s), "it differs from the majority's"},
	}
	if needsLeader {
		checks = append(checks, checkCauses("member", s, raft.CauseNotMember), check{"leader", s.Leader == "", s.Reason})
	}
	return checks
}

// distance returns how far from is behind to, or 0 if it is not.
func distance(from, to raft.Index) uint64 { return uint64(to - min(from, to)) }

func hasDiverged(s raft.Status) bool {
	return s.Comparison != nil && slices.Contains(s.Comparison.Differing, s.ID)
}

func writeChecks(w http.ResponseWriter, checks ...check) {
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	if slices.ContainsFunc(checks, func(c check) bool { return c.failed }) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	for _, c := range checks {
		if c.failed {
			fmt.Fprintf(w, "[-]%s failed: %q\n", c.name, c.reason)
		} else {
			fmt.Fprintf(w, "[+]%s ok\n", c.name)
		}
	}
}
