package fleet

import (
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft"
)

// Errors for a request that no retry can help. Both also match [raft.ErrNotAccepted] and [raft.ErrInvalidChange].
var (
	// ErrNoTable means that the table does not exist, or is being dropped.
	ErrNoTable error = &matching{"fleet: no such table", []error{raft.ErrNotAccepted, raft.ErrInvalidChange}}

	// ErrInvalid means a bad name, number of shards, host or ID, or an ID that another request has used.
	ErrInvalid error = &matching{"fleet: invalid request", []error{raft.ErrNotAccepted, raft.ErrInvalidChange}}
)

// matching is an error with its own text that matches others.
type matching struct {
	text    string
	matches []error
}

func (e *matching) Error() string   { return e.text }
func (e *matching) Unwrap() []error { return e.matches }

// fromText returns the error of the application, of which only the text and that of its sentinels have travelled.
func (f *Fleet) fromText(text string, sentinels []string) error {
	err := &matching{text: text}
	for _, sentinel := range f.config.Host.ApplyErrors {
		for _, wanted := range sentinels {
			if sentinel.Error() == wanted {
				err.matches = append(err.matches, sentinel)
			}
		}
	}
	return err
}

// ended returns why a call must end, or nil.
func (f *Fleet) ended(ctx context.Context) error {
	if f.ctx.Err() != nil {
		return fmt.Errorf("%w: host %s", raft.ErrStopped, f.config.Host.ID)
	}
	return ctx.Err()
}

// notAccepted returns the error of a call that has had no effect.
func notAccepted(cause error) error {
	if errors.Is(cause, raft.ErrNotAccepted) {
		return cause
	}
	return fmt.Errorf("%w: %w", raft.ErrNotAccepted, cause)
}

// unknown returns the error of a call that may have an effect.
func unknown(cause error) error { return &raft.OutcomeUnknownError{Cause: cause} }
