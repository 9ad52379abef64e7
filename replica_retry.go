package raft

import (
	"context"
	"errors"
	"fmt"
)

// attempts counts the attempts to propose one command whose outcome is unknown.
type attempts struct {
	count int
	last  *OutcomeUnknownError
}

// mayRetry records how an attempt ended, and reports whether another one makes sense.
func (a *attempts) mayRetry(ctx context.Context, err error) bool {
	var unknown *OutcomeUnknownError
	switch {
	case errors.As(err, &unknown):
		a.count, a.last = a.count+1, unknown
		return ctx.Err() == nil
	case errors.Is(err, ErrNotLeader), errors.Is(err, ErrUnreachable), isTemporary(err):
		return ctx.Err() == nil
	default:
		return false
	}
}

// outcome returns the error of all attempts together, given that of the last. Even if the last was
// refused, an earlier one may have been accepted. The place of the command is known only if one
// attempt had an unknown outcome. It is left out if the session has expired, because the entry may
// be there without having been executed.
func (a *attempts) outcome(ctx context.Context, err error) error {
	var refused *ApplyError
	switch {
	case err == nil, errors.As(err, &refused), errors.Is(err, ErrReplyDropped):
		return err
	case a.count == 0 && errors.Is(err, ErrSessionExpired):
		return fmt.Errorf("%w: %w", ErrNotAccepted, err)
	case a.count == 0:
		return err
	}
	unknown := &OutcomeUnknownError{Cause: err}
	if a.count == 1 && !errors.Is(err, ErrSessionExpired) {
		unknown.Index, unknown.Term = a.last.Index, a.last.Term
	}
	if ctx.Err() != nil && !errors.Is(err, ErrSessionExpired) {
		unknown.Cause = contextError(ctx)
	}
	return unknown
}
