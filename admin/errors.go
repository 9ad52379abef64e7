package admin

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/raft/raft"
)

var (
	errNoState       = errors.New("this node has applied nothing yet: ask another one")
	errBadRequest    = errors.New("bad request")
	errUnknownAction = errors.New("unknown action")
)

// statusError is an error with its HTTP status.
type statusError struct {
	error
	status int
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
	{http.StatusConflict, []error{errDiverged, raft.ErrDataDirInUse, raft.ErrChangeInProgress, raft.ErrMemberExists, raft.ErrCannotFollow, raft.ErrTransferFailed}},
	{http.StatusConflict, []error{raft.ErrWitness}}, // it matches ErrNotAccepted, but a retry cannot help
	{http.StatusServiceUnavailable, []error{errNoState, errStale, raft.ErrNotAccepted}},
	{http.StatusGatewayTimeout, []error{context.DeadlineExceeded, context.Canceled}},
}

func statusOf(err error) int {
	if own, ok := errors.AsType[statusError](err); ok {
		return own.status
	}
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
