package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft"
)

// maxBodyBytes has room for a member with the largest metadata.
const maxBodyBytes = 64 << 10

// leaderTimeout is how long a request waits for an election.
const leaderTimeout = 2 * time.Second

var (
	errNoState       = errors.New("this node has applied nothing yet: ask another one")
	errBadRequest    = errors.New("bad request")
	errUnknownAction = errors.New("unknown action")
)

// change is an endpoint that answers with an object, or with an error.
type change func(*http.Request) (object, error)

func (c change) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	clearWriteDeadline(w)
	if r.Body != nil {
		r.Body = http.MaxBytesReader(w, r.Body, maxBodyBytes)
	}
	result, err := c(r)
	if err != nil {
		writeError(w, statusOf(err), rewordForClient(r, err))
		return
	}
	writeJSON(w, http.StatusOK, result)
}

// rewordForClient replaces advice for Go programs by advice that a client can follow.
func rewordForClient(r *http.Request, err error) error {
	var notLeader *raft.NotLeaderError
	switch {
	case errors.As(err, &notLeader) && notLeader.Leader != "":
		return fmt.Errorf("%w: the leader is %s: ask its admin handler, or set Config.ForwardAll", raft.ErrNotLeader, notLeader.Leader)
	case r.Method == http.MethodDelete:
		return errors.New(strings.ReplaceAll(err.Error(), "set Force", "use ?force=true"))
	default:
		return errors.New(strings.NewReplacer("; set Force to do it anyway", "", ", or set Force", "").Replace(err.Error()))
	}
}

// statuses is in order of precedence: an unknown outcome may have any other error as its cause.
var statuses = []struct {
	status int
	errors []error
}{
	{http.StatusGatewayTimeout, []error{raft.ErrOutcomeUnknown}},
	{http.StatusMisdirectedRequest, []error{raft.ErrNotLeader}},
	{http.StatusBadRequest, []error{errBadRequest, raft.ErrInvalidChange}},
	{http.StatusNotFound, []error{errUnknownAction, raft.ErrUnknownMember}},
	{http.StatusConflict, []error{errDiverged, raft.ErrChangeInProgress, raft.ErrMemberExists, raft.ErrCannotFollow, raft.ErrTransferFailed}},
	{http.StatusServiceUnavailable, []error{errNoState, errStale, raft.ErrNotAccepted}},
	{http.StatusGatewayTimeout, []error{context.DeadlineExceeded, context.Canceled}},
}

func statusOf(err error) int {
	var notLeader *raft.NotLeaderError
	if errors.As(err, &notLeader) && notLeader.Leader == "" && !errors.Is(err, raft.ErrOutcomeUnknown) {
		return http.StatusServiceUnavailable // there may be no better node to ask
	}
	if errors.As(err, new(*http.MaxBytesError)) {
		return http.StatusRequestEntityTooLarge
	}
	if errors.As(err, new(*raft.ConfigurationMismatchError)) {
		return http.StatusConflict
	}
	for _, s := range statuses {
		for _, target := range s.errors {
			if errors.Is(err, target) {
				return s.status
			}
		}
	}
	return http.StatusInternalServerError
}

// transfer refuses a request that names a member anywhere but in "to", because without "to" any voter may
// take over. An empty "to", which raftctl sends, counts as absent.
func (h *handler) transfer(r *http.Request) (object, error) {
	const form = "POST /transfer[?to=ID]"
	query, body, err := parseArguments(r, form, "to")
	if err != nil {
		return nil, err
	}
	to := raft.NodeID(query.Get("to"))
	for _, m := range h.node.Status().Members {
		if to == "" && (mentions(query, m.ID) || mentions(body, m.ID)) {
			return nil, fmt.Errorf("%w: the request names %s, but not as the successor: want %s", errBadRequest, m.ID, form)
		}
	}
	return object{}, h.node.TransferLeadership(r.Context(), to)
}

// mentions reports whether id is the name or the value of a field. The name may be a string in JSON.
func mentions(fields url.Values, id raft.NodeID) bool {
	for name, values := range fields {
		if strings.Trim(name, `"`) == string(id) || slices.Contains(values, string(id)) {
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

func (h *handler) runAction(r *http.Request) (object, error) {
	query, err := parseQuery(r, "POST /actions/NAME[?member=ID]", "member")
	if err != nil {
		return nil, err
	}
	name, member := r.PathValue("name"), raft.NodeID(query.Get("member"))
	for _, action := range h.options.Actions {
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
	return nil, fmt.Errorf("%w: %q", errUnknownAction, name)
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
