package raft

import (
	"cmp"
	"errors"
	"fmt"
)

// StoppedError returns the error of calls on a node whose event loop has ended.
func StoppedError(id NodeID, cause error) error {
	switch cause {
	case nil:
		return fmt.Errorf("%w: %s", ErrStopped, id)
	case ErrRepairing:
		return fmt.Errorf("%w: %s: %v", &NotLeaderError{}, id, cause)
	default:
		return fmt.Errorf("%w: %s, because: %v", ErrStopped, id, cause)
	}
}

// NotAcceptedError returns the error of a command whose wait ended before it was appended.
func NotAcceptedError(cause error) error {
	return fmt.Errorf("%w: %w before the command was in the log", ErrNotAccepted, cause)
}

// ErrRepairing is the cause that calls get between two incarnations. The node has not stopped.
var ErrRepairing = errors.New("the node is repairing its damaged storage")

// IsRetryable reports whether a call that may be repeated can succeed later.
func IsRetryable(err error) bool {
	return errors.Is(err, ErrChangeInProgress) || errors.Is(err, ErrNotLeader) || errors.Is(err, ErrUnreachable) ||
		errors.Is(err, ErrOverloaded) || errors.Is(err, ErrOutcomeUnknown) || IsTemporary(err)
}

// IsTemporary reports whether a leader refused what it, or the next leader, may accept later.
func IsTemporary(err error) bool {
	_, ok := AsRemoteError(err)
	return ok && (errors.Is(err, ErrStopped) || errors.Is(err, ErrOverloaded))
}

// ErrNodeStopped is the cause of waits that end because the node stops without a failure.
var ErrNodeStopped = errors.New("the node stopped")

// OrStopped returns cause, or ErrNodeStopped if the node stopped without a failure.
func OrStopped(cause error) error { return cmp.Or(cause, ErrNodeStopped) }

// ErrNoChecksum says that a view does not implement [ChecksumView].
var ErrNoChecksum = errors.New("the view of the state machine has no checksum")

// ErrOlderCopy says that a storage lacks data that the node once had. It counts as damage.
var ErrOlderCopy = errors.New("its storage is an older copy, or has lost data")

// ErrApplication marks a failure of the application's code, which an update of it may mend.
var ErrApplication = errors.New("the application has failed")

// OrUnknown returns reason, or a placeholder if reason is empty.
func OrUnknown(reason string) string {
	if reason == "" {
		return "the reason is unknown"
	}
	return reason
}
