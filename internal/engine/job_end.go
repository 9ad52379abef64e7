package engine

import (
	"context"
	"fmt"
	"slices"
)

// Some calls end the jobs of their node by their own effect, such as a transfer of leadership. If a job makes such a
// call with its context, the end of that context must not hide the result.

// jobEnded is the cause with which a node ends the context of a job.
type jobEnded struct{ node *Node }

func (e jobEnded) Error() string { return fmt.Sprintf("node %s has ended the job", e.node.settings.ID) }

func (jobEnded) Unwrap() error { return context.Canceled }

// outlastJobs returns the context for a call that may end the jobs of these nodes. It ends with ctx, unless one of
// the nodes ends ctx with a job. It keeps the deadline of ctx in any case.
func outlastJobs(ctx context.Context, nodes ...*Node) (_ context.Context, release func()) {
	if ctx.Err() != nil || !slices.ContainsFunc(nodes, func(n *Node) bool { return n.BoundTerm(ctx) != 0 }) {
		return ctx, func() {}
	}
	lasting, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		cause := context.Cause(ctx)
		if end, _ := cause.(jobEnded); ctx.Err() == context.Canceled && !slices.Contains(nodes, end.node) {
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
	return outlastJobs(ctx, n)
}

// outlastJobs is the function of that name for all replicas of the host.
func (h *Host) outlastJobs(ctx context.Context) (_ context.Context, release func()) {
	var nodes []*Node
	for _, home := range h.sortedHomes() {
		nodes = append(nodes, home.node)
	}
	return outlastJobs(ctx, nodes...)
}
