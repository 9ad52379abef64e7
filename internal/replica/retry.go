package replica

import (
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// Retries counts the attempts to propose one command whose outcome is unknown.
type Retries struct {
	AwaitsSpace bool // a full disk is a reason to try again

	count int
	last  *proto.OutcomeUnknownError

	unanswered int // attempts that ended with [procedure.ErrNoAnswer]
}

// Timeouts returns how many election timeouts the leader has to answer the next attempt, if that is forwarded. From
// the second unanswered attempt on, the number doubles. Otherwise a leader that is always slow could never answer.
func (a *Retries) Timeouts() int { return 10 << min(max(a.unanswered-1, 0), 16) }

// MayRetry records how an attempt ended, and reports whether another one makes sense.
func (a *Retries) MayRetry(ctx context.Context, err error) bool {
	if err == nil {
		return false
	}
	var unknown *proto.OutcomeUnknownError // on the heap
	switch {
	case errors.As(err, &unknown):
		a.count, a.last = a.count+1, unknown
		if errors.Is(unknown.Cause, procedure.ErrNoAnswer) {
			a.unanswered++
		}
		return ctx.Err() == nil
	case errors.Is(err, proto.ErrDiverged): // only another member can answer
		return false
	case errors.Is(err, proto.ErrDiskFull):
		return a.AwaitsSpace && ctx.Err() == nil
	case errors.Is(err, proto.ErrNotLeader), errors.Is(err, proto.ErrUnreachable), proto.IsTemporary(err):
		return ctx.Err() == nil
	default:
		return false
	}
}

// Outcome returns the error of all attempts together, given that of the last. Even if the last was
// refused, an earlier one may have been accepted. The place of the command is known only if one
// attempt had an unknown outcome. It is left out if the session has expired, because the entry may
// be there without having been executed.
func (a *Retries) Outcome(ctx context.Context, err error) error {
	switch {
	case err == nil, errors.As(err, new(*proto.ApplyError)), errors.Is(err, proto.ErrReplyDropped):
		return err
	case a.count == 0 && errors.Is(err, proto.ErrSessionExpired):
		return fmt.Errorf("%w: %w", proto.ErrNotAccepted, err)
	case a.count == 0:
		return err
	}
	unknown := &proto.OutcomeUnknownError{Cause: err}
	if a.count == 1 && !errors.Is(err, proto.ErrSessionExpired) {
		unknown.Index, unknown.Term = a.last.Index, a.last.Term
	}
	if ctx.Err() != nil && !errors.Is(err, proto.ErrSessionExpired) {
		unknown.Cause = ContextError(ctx)
	}
	return unknown
}
