package admin

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

// groupIn returns the group in the path of a request. A group has one path, for middleware that guards it.
func groupIn(r *http.Request) (raft.GroupID, error) {
	name := r.PathValue("group")
	number, _ := strconv.ParseUint(name, 10, 64)
	if !strings.HasPrefix(r.URL.EscapedPath()+"/", fmt.Sprint("/groups/", number, "/")) {
		return 0, errcode.NoEndpoint.Errorf("%q is not a group: want a decimal number without leading zeros", name)
	}
	return raft.GroupID(number), nil
}

func noReplicaError(group raft.GroupID) error {
	return errcode.NoReplica.Errorf("this host runs no replica of group %d", group)
}

// serveGroup passes a request to the handler of one replica. That is made for the request, so idle groups cost nothing.
func (h *hostHandler) serveGroup(w http.ResponseWriter, r *http.Request) {
	group, err := groupIn(r)
	name := r.PathValue("group")
	prefix := "/groups/" + name
	node, ok := h.host.Node(group)
	switch {
	case err != nil:
		writeError(w, r, err)
	case !ok:
		writeError(w, r, noReplicaError(group))
	case r.URL.Path == prefix:
		redirect(w, r, "./"+name+"/")
	default:
		w.Header().Del("Raft-Host")
		replica := &handler{node: node, options: h.options, group: &group}
		replica.options.Actions = []Action{}
		mux := replica.routes(name, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			h.histories.of(node, name, h.history).ServeHTTP(w, r)
		}))
		http.StripPrefix(prefix, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { serveMatch(mux, w, r) })).ServeHTTP(w, r)
	}
}

// maxHistories bounds the replicas whose events a handler keeps.
const maxHistories = 64

// groupHistories keeps the events of the replicas for which clients have asked last.
type groupHistories struct {
	mu   sync.Mutex     // guards kept
	kept []groupHistory // the last one that was asked for comes last
}

type groupHistory struct {
	node   *raft.Node
	events *eventHistory
	end    context.CancelFunc
}

// of returns the history of a replica. A new one begins with what that of its host has about the group.
func (g *groupHistories) of(node *raft.Node, group string, ofHost *eventHistory) *eventHistory {
	g.mu.Lock()
	defer g.mu.Unlock()
	if i := slices.IndexFunc(g.kept, func(k groupHistory) bool { return k.node == node }); i >= 0 {
		found := g.kept[i]
		g.kept = append(slices.Delete(g.kept, i, i+1), found)
		return found.events
	}
	if len(g.kept) == maxHistories {
		g.kept[0].end()
		g.kept = slices.Delete(g.kept, 0, 1)
	}
	events := newEventHistory()
	earlier, _, _ := ofHost.after(0)
	for _, e := range earlier {
		e.Missed = 0
		if e.Fields["group"] == group {
			events.add(e)
		}
	}
	ctx, end := context.WithCancel(context.Background())
	g.kept = append(g.kept, groupHistory{node, events, end})
	go g.record(events, node.Events(ctx))
	return events
}

// record forgets a history with its last event, because a stopped node would keep its state machine in memory.
func (g *groupHistories) record(history *eventHistory, events <-chan raft.Event) {
	history.record(events)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.kept = slices.DeleteFunc(g.kept, func(k groupHistory) bool { return k.events == history })
}
