package admin

import (
	"context"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/hooks"
)

type hostHandler struct {
	host      *raft.Host
	fleet     Fleet // nil unless the host is part of one
	options   Options
	history   *eventHistory
	histories groupHistories
}

// HostHandler is [Handler] for a host. Its page and its metrics summarize all groups without waking any. Below
// /groups/17/ it serves the replica of group 17 as Handler would, but without Actions. Actions appear only on the
// page of the host, where the member of an Action is the ID of a host.
//
// Call HostHandler once, before the host starts, so that it misses no event.
func HostHandler(host *raft.Host, options Options) http.Handler {
	return newHostHandler(host, nil, options)
}

func newHostHandler(host *raft.Host, fleet Fleet, options Options) http.Handler {
	options = options.usable()
	h := &hostHandler{host: host, fleet: fleet, options: options, history: newEventHistory()}
	go h.history.record(host.Events(context.Background()))
	if options.AllowRestore {
		hooks.ExpectRestores(host)
	}

	mux := http.NewServeMux()
	mux.Handle("GET /{$}", hostPage)
	mux.HandleFunc("GET /metrics", h.serveMetrics)
	mux.HandleFunc("GET /healthz", h.serveHealth)
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, r *http.Request) {
		writeChecks(w, h.overviewWith(options.readyOptions(r)).Readiness)
	})
	mux.Handle("GET /events", h.history)
	mux.Handle("GET /status", view(func(context.Context) any { return host.Status() }))
	mux.Handle("GET /groups", view(func(context.Context) any { return h.overview() }))
	mux.HandleFunc("GET /summary", h.serveSummary)
	mux.Handle("GET /metrics.json", view(func(context.Context) any { return host.Metrics() }))
	mux.Handle("GET /options", options.view("", fleet != nil))
	mux.Handle("POST /drain", change(h.drain))
	mux.Handle("DELETE /drain", change(h.drain))
	mux.Handle("POST /actions/{name}", change(options.runAction))
	mux.Handle("POST /groups/{group}/stop", onReplica(h.stopReplica))
	mux.Handle("POST /groups/{group}/start", onReplica(h.startReplica))
	mux.Handle("DELETE /groups/{group}", onReplica(h.deleteReplica))
	mux.HandleFunc("/groups/{group}", h.serveGroup)
	mux.HandleFunc("/groups/{group}/", h.serveGroup)
	if fleet != nil {
		fleetHandler{fleet, options}.addRoutes(mux)
	}
	guarded := options.guard(route(mux))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Raft-Host", "1") // so that raftctl asks for a group
		if fleet != nil {
			w.Header().Set("Raft-Fleet", "1") // so that raftctl leaves all moves to the planner
		}
		guarded.ServeHTTP(w, r)
	})
}

func (h *hostHandler) overview() raft.HostOverview {
	return h.overviewWith(raft.ReadyOptions{MaxLag: h.options.MaxReadyLag})
}

// overviewWith adds the checks of a fleet, so that the probe, the page, the metrics and raftctl agree.
func (h *hostHandler) overviewWith(ready raft.ReadyOptions) raft.HostOverview {
	o := h.host.Overview(ready)
	if h.fleet != nil {
		o.Readiness = slices.Concat(o.Readiness, h.fleet.Gauges().Checks)
	}
	return o
}

func (h *hostHandler) serveMetrics(w http.ResponseWriter, _ *http.Request) {
	o := h.overview()
	text := renderHostMetrics(o, h.host.Metrics())
	if h.fleet != nil {
		text = append(text, renderFleetMetrics(o.Status.ID, h.fleet.Gauges())...)
	}
	writeMetrics(w, text)
}

// serveHealth does not fail for a stopped replica, because a restart would disturb all other groups.
func (h *hostHandler) serveHealth(w http.ResponseWriter, _ *http.Request) {
	check := raft.Check{Name: "host"}
	select {
	case <-h.host.Done():
		check.Failure = "it has stopped"
	default:
	}
	if err := h.host.Err(); err != nil {
		check.Failure = err.Error()
	}
	writeChecks(w, raft.Readiness{check})
}

func (h *hostHandler) drain(r *http.Request) (object, error) {
	if _, err := parseQueryOnly(r, "POST /drain or DELETE /drain, sent to the host itself"); err != nil {
		return nil, err
	}
	isOn := r.Method == http.MethodPost
	return object{"id": h.host.Status().ID, "draining": isOn}, h.host.Drain(r.Context(), isOn)
}
