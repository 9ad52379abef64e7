package admin

import (
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/ops/errcode"
)

// maxBodyBytes has room for a member with the largest metadata.
const maxBodyBytes = 64 << 10

// leaderTimeout is how long a request waits for an election.
const leaderTimeout = 2 * time.Second

// change is an endpoint that answers with an object, or with an error.
type change func(*http.Request) (object, error)

func (c change) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	clearWriteDeadline(w)
	result, err := c(r)
	if err != nil {
		writeError(w, r, err)
		return
	}
	writeJSON(w, http.StatusOK, result)
}

// transfer refuses a request that names a member anywhere but in "to", because without "to" any voter may
// take over. An empty "to", which raftctl sends, counts as absent.
func (h *handler) transfer(r *http.Request) (object, error) {
	const form = "POST /transfer[?to=ID]"
	query, err := parseQueryOnly(r, form, "to")
	if err != nil {
		return nil, err
	}
	to := raft.NodeID(query.Get("to"))
	for _, m := range h.node.Status().Members {
		if to == "" && mentions(query, m.ID) {
			return nil, fmt.Errorf("%w: the request names %s, but not as the successor: want %s", errBadRequest, m.ID, form)
		}
	}
	return object{}, h.node.TransferLeadership(r.Context(), to)
}

// mentions reports whether id is the name or the value of a parameter.
func mentions(fields url.Values, id raft.NodeID) bool {
	for name, values := range fields {
		if name == string(id) || slices.Contains(values, string(id)) {
			return true
		}
	}
	return false
}

func (h *handler) snapshot(r *http.Request) (object, error) {
	if _, err := parseQueryOnly(r, "POST /snapshot, sent to the node that is to take it"); err != nil {
		return nil, err
	}
	s := h.node.Status()
	if s.AppliedIndex == 0 { // TakeSnapshot would wait until the node is added
		return nil, errNoState
	}
	index, err := h.node.TakeSnapshot(r.Context())
	return object{"id": s.ID, "index": index}, err
}

func (o Options) runAction(r *http.Request) (object, error) {
	query, err := parseQuery(r, "POST /actions/NAME[?member=ID]", "member")
	if err != nil {
		return nil, err
	}
	name, member := r.PathValue("name"), raft.NodeID(query.Get("member"))
	for _, action := range o.Actions {
		switch {
		case action.Name != name:
		case !action.ForMember:
			return object{}, action.Do(r.Context(), "")
		case member == "":
			return nil, fmt.Errorf("%w: the action %q needs ?member=ID", errBadRequest, name)
		default:
			return object{}, action.Do(r.Context(), member)
		}
	}
	return nil, errcode.NoEndpoint.Errorf("unknown action: %q", name)
}

// pause waits for d, or returns the error of ctx.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
