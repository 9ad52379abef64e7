package replica

import (
	"context"
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
)

// Retries counts the attempts to propose one command whose outcome is unknown.
type Retries struct {
	count int
	last  *proto.OutcomeUnknownError
}

// MayRetry records how an attempt ended, and reports whether another one makes sense.
func (a *Retries) MayRetry(ctx context.Context, err error) bool {
	var unknown *proto.OutcomeUnknownError
	switch {
	case errors.As(err, &unknown):
		a.count, a.last = a.count+1, unknown
		return ctx.Err() == nil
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
	var refused *proto.ApplyError
	switch {
	case err == nil, errors.As(err, &refused), errors.Is(err, proto.ErrReplyDropped):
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
