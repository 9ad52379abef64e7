package raft

import (
	"cmp"
	"context"
	"errors"
	"fmt"
)

// stoppedBy returns the error of calls on a node whose event loop has ended.
func stoppedBy(id NodeID, cause error) error {
	switch cause {
	case nil:
		return fmt.Errorf("%w: %s", ErrStopped, id)
	case errRepairing:
		return fmt.Errorf("%w: %s: %v", &NotLeaderError{}, id, cause)
	default:
		return fmt.Errorf("%w: %s, because: %v", ErrStopped, id, cause)
	}
}

// leftQueue returns the error of a caller whose ctx ended before its command was in the log. The
// command is not in the queue either.
func leftQueue(ctx context.Context) error { return notInLog(contextError(ctx)) }

func notInLog(cause error) error {
	return fmt.Errorf("%w: %w before the command was in the log", ErrNotAccepted, cause)
}

// contextError returns the error of ctx, with its cause if that is another. The cause may be the
// outcome of another command, which must not pass for the outcome of this one.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case cause == err:
		return err
	case unclassified(cause) == nil:
		return fmt.Errorf("%w (%v)", err, cause)
	default:
		return fmt.Errorf("%w (%w)", err, cause)
	}
}

// errRepairing is the cause that calls get between two disks. The node has not stopped.
var errRepairing = errors.New("the node repairs its damaged storage")

// mayRepeat reports whether a call that may be repeated can succeed later.
func mayRepeat(err error) bool {
	return errors.Is(err, ErrChangeInProgress) || errors.Is(err, ErrNotLeader) || errors.Is(err, ErrUnreachable) ||
		errors.Is(err, ErrOverloaded) || errors.Is(err, ErrOutcomeUnknown) || isTemporary(err)
}

// isTemporary reports whether a leader refused what it, or the next leader, may accept later.
func isTemporary(err error) bool {
	_, ok := refusalIn(err)
	return ok && (errors.Is(err, ErrStopped) || errors.Is(err, ErrOverloaded))
}

var errNodeStopped = errors.New("the node stopped")

// orStopped returns cause, or errNodeStopped if the node stopped without a failure.
func orStopped(cause error) error { return cmp.Or(cause, errNodeStopped) }

var errNoChecksum = errors.New("the view of the state machine has no checksum")

var errOlderCopy = errors.New("its storage is an older copy, or has lost something")

func orUnknown(reason string) string {
	if reason == "" {
		return "the reason is unknown"
	}
	return reason
}
