// Package admin serves a node or a host to its operators over HTTP: a live page, metrics for Prometheus, health
// checks, events and, if allowed, changes. The command raftctl is its client.
//
// By default everybody who reaches the handler can read it, and only clients on its machine can make the changes that
// [Options] allow. Set Options.Token to serve operators elsewhere.
//
// docs/reference/admin.md lists the endpoints, and docs/reference/metrics.md the metrics.
package admin

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/hooks"
)

// Options are the settings of a [Handler], a [HostHandler] or a [FleetHandler]. The zero value is read-only.
type Options struct {
	// Token is the secret that every request needs, also on loopback, as a bearer token or as the password of any user. Only
	// /healthz and /readyz stay open. White space around it does not count. Serve the handler with TLS, or the token travels in clear.
	//
	// Without a Token, changes and backups are only for clients on loopback or on a Unix socket. A request that names a proxy
	// in its headers, or comes under one of Hosts, does not count as theirs.
	Token string

	// Authenticated is the program's word that every request has been authenticated before it reaches the handler, as by
	// middleware, a proxy or client certificates. Changes and backups are then for clients at any address. A Token is still checked.
	Authenticated bool

	// AllowChanges lets clients begin a cluster, change the members, transfer leadership, drain a host, stop and start its
	// replicas, take snapshots, run Actions and download the whole state. In a fleet they may also create tables, retire hosts
	// and pause the planner. Requests that a browser makes for another site are refused.
	AllowChanges bool

	// AllowRestore lets clients replace the whole state of the cluster by a backup, see [raft.Node.Restore].
	// It is independent of AllowChanges. Requests that a browser makes for another site are refused. The state machine
	// must implement [raft.BackupChecker]. Otherwise the node or the host logs a warning, and refuses each restore.
	// In a fleet it also lets clients create tables from a set of backups.
	AllowRestore bool

	// AllowDelete lets clients delete any replica of a host, with its log and its snapshots. Without it a client can delete
	// only a replica that its group has removed. In a fleet it also lets them drop tables. All of that needs AllowChanges.
	AllowDelete bool

	// Delete is called in place of [raft.Host.Delete], for a replica that has stopped. Set it if the state machines store data
	// themselves, and have it drop that too. It may be called for several groups at once.
	Delete func(ctx context.Context, group raft.GroupID) error

	// Hosts are the DNS names under which the handler is reached, without ports. They guard against a site that
	// points its own name at the handler's address (DNS rebinding). IP addresses and localhost always work. If
	// Hosts is set, every request under any other name is refused. If Hosts and Token are empty, only the changes
	// that browsers request under another name are refused.
	Hosts []string

	// MaxReadyLag is how many committed entries a ready node may have left to apply. See [raft.ReadyOptions] for
	// the default.
	MaxReadyLag uint64

	// Actions are buttons that the application adds to the page. They need AllowChanges.
	Actions []Action
}

// Action is a button on the page. An Action is ignored if it lacks Name or Do, or has the Name of an earlier
// Action.
type Action struct {
	Name      string `json:"name"`
	ForMember bool   `json:"for_member"` // the page shows the button for each member

	// Do runs the action. It may be called for several requests at once. With ForMember, member is the text that
	// the client has sent, which need not name a member. Without ForMember, member is empty.
	Do func(ctx context.Context, member raft.NodeID) error `json:"-"`

	// Confirm is a question that the page asks first, if it is not empty.
	Confirm string `json:"confirm,omitempty"`

	// Enabled reports whether the page offers the button. If Enabled is nil, the page always offers it. Enabled is
	// called often, and must not block. It does not keep a client from running Do.
	Enabled func(member raft.NodeID) bool `json:"-"`

	// Hint says when the action applies. The page shows it as the reason while Enabled is false.
	Hint string `json:"hint,omitempty"`
}

type handler struct {
	node    *raft.Node
	options Options
	group   *raft.GroupID // nil unless the node is a replica on a host
}

// Handler returns the handler for a node. To mount it below a path, use [http.StripPrefix].
//
// The handler keeps the last 256 events. Call Handler once, before the node starts, so that it misses no event.
// The handler's goroutine and all event streams end when the node stops. [http.Server.Shutdown] waits for these
// streams, so stop the node first, or cancel the contexts of their requests.
func Handler(node *raft.Node, options Options) http.Handler {
	h, history := &handler{node: node, options: options.usable()}, newEventHistory()
	go history.record(node.Events(context.Background()))
	if options.AllowRestore {
		hooks.ExpectRestores(node)
	}
	return h.options.guard(route(h.routes("", history)))
}

// routes returns the endpoints of the node. group is empty unless the handler of a host serves them.
func (h *handler) routes(group string, events http.Handler) *http.ServeMux {
	mux, node := http.NewServeMux(), h.node
	mux.Handle("GET /{$}", nodePage)
	mux.HandleFunc("GET /metrics", h.serveMetrics)
	mux.HandleFunc("GET /healthz", h.serveHealth)
	mux.HandleFunc("GET /readyz", h.serveReadiness)
	mux.Handle("GET /events", events)
	mux.Handle("GET /status", view(func(context.Context) any { return node.Status() }))
	mux.Handle("GET /cluster", view(func(ctx context.Context) any { return node.ClusterStatus(ctx) }))
	mux.Handle("GET /summary", view(func(ctx context.Context) any { return h.summarize(ctx) }))
	mux.Handle("GET /metrics.json", view(func(context.Context) any { return node.Metrics() }))
	mux.Handle("GET /options", h.options.view(group, false))
	mux.Handle("POST /found", change(h.found))
	mux.Handle("POST /members", change(h.ensureMember))
	mux.Handle("DELETE /members/{id}", change(h.removeMember))
	mux.Handle("POST /transfer", change(h.transfer))
	mux.Handle("POST /snapshot", change(h.snapshot))
	mux.Handle("POST /actions/{name}", change(h.options.runAction))
	mux.HandleFunc("POST /backup", h.serveBackup)
	mux.HandleFunc("POST "+restorePath, h.serveRestore)
	return mux
}

// usable returns a copy without the actions that cannot run.
func (o Options) usable() Options {
	usable, seen := []Action{}, map[string]bool{"": true}
	for _, a := range o.Actions {
		if o.AllowChanges && a.Do != nil && !seen[a.Name] {
			usable, seen[a.Name] = append(usable, a), true
		}
	}
	o.Hosts, o.Actions = slices.Clone(o.Hosts), usable
	return o
}

// view serves what a page must know of the options.
func (o Options) view(group string, isFleet bool) view {
	shown := object{"allow_changes": o.AllowChanges, "actions": o.Actions}
	if o.AllowDelete {
		shown["allow_delete"] = true
	}
	if isFleet {
		shown["fleet"] = true
	}
	if group != "" {
		shown["group"] = group
	}
	return func(context.Context) any { return shown }
}

type object = map[string]any

// view is an endpoint that answers with JSON and cannot fail.
type view func(context.Context) any

func (v view) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, v(r.Context()))
}

func writeJSON(w http.ResponseWriter, status int, value any) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(value) // fails only if the client has left
}
