package admin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"

	"github.com/raft/raft"
)

// maxBodyBytes has room for a member with the largest metadata.
const maxBodyBytes = 64 << 10

// leaderTimeout is how long a request to add a member waits for an election.
const leaderTimeout = 2 * time.Second

var (
	errNoState       = errors.New("this node has applied nothing yet: ask another one")
	errBadRequest    = errors.New("bad request")
	errUnknownAction = errors.New("unknown action")
)

// change is an endpoint that answers with an object, or with an error.
type change func(*http.Request) (object, error)

func (c change) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, err := c(r)
	if err != nil {
		writeError(w, statusOf(err), err)
		return
	}
	writeJSON(w, http.StatusOK, result)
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
	{http.StatusConflict, []error{raft.ErrChangeInProgress, raft.ErrMemberExists, raft.ErrCannotFollow, raft.ErrTransferFailed}},
	{http.StatusServiceUnavailable, []error{errNoState, raft.ErrNotAccepted}},
	{http.StatusGatewayTimeout, []error{context.DeadlineExceeded, context.Canceled}},
}

func statusOf(err error) int {
	var notLeader *raft.NotLeaderError
	if errors.As(err, &notLeader) && notLeader.Leader == "" && !errors.Is(err, raft.ErrOutcomeUnknown) {
		return http.StatusServiceUnavailable // there may be no better node to ask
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

func (h *handler) ensureMember(r *http.Request) (object, error) {
	var member raft.Member
	body := json.NewDecoder(http.MaxBytesReader(nil, r.Body, maxBodyBytes))
	body.DisallowUnknownFields() // a misspelt "role" would make a voter of a learner
	if err := body.Decode(&member); err != nil {
		return nil, fmt.Errorf("%w: want a member as JSON of at most %d bytes: %w", errBadRequest, maxBodyBytes, err)
	}
	if _, err := body.Token(); err != io.EOF {
		return nil, fmt.Errorf("%w: want nothing after the member", errBadRequest)
	}
	// EnsureMember would wait until the client gives up, which then cannot know that nothing has changed.
	ctx, cancel := context.WithTimeout(r.Context(), leaderTimeout)
	defer cancel()
	if _, err := h.node.WaitForLeader(ctx); err != nil {
		return nil, &raft.NotLeaderError{}
	}
	return object{"id": member.ID}, h.node.EnsureMember(r.Context(), member)
}

func (h *handler) removeMember(r *http.Request) (object, error) {
	id := raft.NodeID(r.PathValue("id"))
	return object{"id": id}, h.node.RemoveMember(r.Context(), id)
}

func (h *handler) transfer(r *http.Request) (object, error) {
	query, err := url.ParseQuery(r.URL.RawQuery) // a malformed "to" must not count as absent, which means any voter
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBadRequest, err)
	}
	return object{}, h.node.TransferLeadership(r.Context(), raft.NodeID(query.Get("to")))
}

func (h *handler) snapshot(r *http.Request) (object, error) {
	s := h.node.Status()
	if s.AppliedIndex == 0 { // TakeSnapshot would wait until the node is added
		return nil, errNoState
	}
	index, err := h.node.TakeSnapshot(r.Context())
	return object{"id": s.ID, "index": index}, err
}

func (h *handler) runAction(r *http.Request) (object, error) {
	name, member := r.PathValue("name"), raft.NodeID(r.URL.Query().Get("member"))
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

func (h *handler) serveBackup(w http.ResponseWriter, r *http.Request) {
	s := h.node.Status()
	if s.AppliedIndex == 0 { // Backup would wait until the node is added
		writeError(w, statusOf(errNoState), errNoState)
		return
	}
	w.Header().Set("Raft-Has-Leader", fmt.Sprint(s.Leader != ""))
	w.Header().Set("Content-Type", "application/octet-stream")
	body := &stream{response: w}
	switch _, err := h.node.Backup(r.Context(), body); {
	case err == nil:
	case body.started:
		// The status is sent, so only a broken response can report the failure. The deadline in the
		// past breaks it even if middleware recovers from the panic.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(-time.Second))
		panic(http.ErrAbortHandler)
	default:
		writeError(w, statusOf(err), err)
	}
}

// writeTimeout is how long a client may block one write to a stream.
const writeTimeout = time.Minute

// stream is a long response. Each write is sent at once and has its own deadline, so that the server's
// WriteTimeout does not cut it off, and a client that stops reading does not hold it for ever.
type stream struct {
	response http.ResponseWriter
	started  bool
}

func (s *stream) Write(p []byte) (int, error) {
	s.started = true
	control := http.NewResponseController(s.response)
	_ = control.SetWriteDeadline(time.Now().Add(writeTimeout)) // a wrapped writer may have none
	n, err := s.response.Write(p)
	_ = control.Flush() // a broken connection fails the next write too
	return n, err
}
