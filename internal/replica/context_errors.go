package replica

import (
	"context"
	"fmt"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
)

// ContextError returns the error of ctx, with its cause if that differs. The cause may be the outcome of another
// command, which errors.Is must not mistake for the outcome of this one.
func ContextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	if cause == err {
		return err
	}
	if cause = guard.Error(cause); proto.Unclassified(cause) == nil {
		return fmt.Errorf("%w (%v)", err, cause)
	}
	return fmt.Errorf("%w (%w)", err, cause)
}

// CancelledInQueue returns the error of a caller whose ctx ended before its command was in the log. The
// command is not in the queue either.
func CancelledInQueue(ctx context.Context) error { return proto.NotAcceptedError(ContextError(ctx)) }
