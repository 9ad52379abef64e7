package engine

import (
	"context"
	"slices"

	"github.com/raft/raft/internal/replica"
)

// Some calls end the jobs of their node by their own effect, such as a transfer of leadership. If a job makes such a
// call with its context, the end of that context must not hide the result.

// outlastJobs returns the context for a call that may end the jobs of these replicas. It ends with ctx, unless one of
// them ends ctx with a job. It keeps the deadline of ctx in any case.
func outlastJobs(ctx context.Context, replicas ...*replica.Replica) (_ context.Context, release func()) {
	if ctx.Err() != nil || !slices.ContainsFunc(replicas, func(r *replica.Replica) bool { return r.BoundTerm(ctx) != 0 }) {
		return ctx, func() {}
	}
	lasting, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if end, _ := cause.(replica.JobEnded); ctx.Err() == context.Canceled && !slices.Contains(replicas, end.By) {
			cancel(cause)
		}
	})
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		return lasting, func() { stop(); cancel(nil) }
	}
	limited, stopTimer := context.WithDeadline(lasting, deadline)
	return limited, func() { stop(); stopTimer(); cancel(nil) }
}

// OutlastJobs is outlastJobs for one node.
func (n *Node) OutlastJobs(ctx context.Context) (_ context.Context, release func()) {
	return outlastJobs(ctx, n.Replica)
}

// outlastJobs is the function of that name for all replicas of the host.
func (h *Host) outlastJobs(ctx context.Context) (_ context.Context, release func()) {
	var replicas []*replica.Replica
	for _, home := range h.sortedHomes() {
		replicas = append(replicas, home.node.Replica)
	}
	return outlastJobs(ctx, replicas...)
}
