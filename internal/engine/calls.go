package engine

import (
	"context"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// Calls that wait for the event loop.

// outcomes carries the one outcome of a request to the replica.
type outcomes chan indexOutcome

type indexOutcome struct {
	index proto.Index
	err   error
}

func newOutcomes() outcomes { return make(outcomes, 1) }

func (c outcomes) send(index proto.Index, err error) { c <- indexOutcome{index, err} }

// await waits for the outcome. If ctx ends first, it calls cancel and returns the error of ctx.
func (c outcomes) await(ctx context.Context, cancel func()) (proto.Index, error) {
	select {
	case o := <-c:
		return o.index, o.err
	case <-ctx.Done():
		cancel()
		return 0, replica.ContextError(ctx)
	}
}

// RunProcedure has the replica run a procedure, and waits for its result. If ctx ends, the procedure decides how
// the call ends.
func (n *Node) RunProcedure(ctx context.Context, p procedure.Procedure) (proto.Result, error) {
	if ctx.Err() != nil {
		return proto.Result{}, replica.CancelledInQueue(ctx)
	}
	type ending struct {
		result proto.Result
		err    error
	}
	ends := make(chan ending, 1)
	t := n.Replica.Begin(ctx, p, func(result proto.Result, err error) { ends <- ending{result, err} })
	select {
	case end := <-ends:
		return end.result, end.err
	case <-ctx.Done():
	}
	if !n.Replica.Interrupt(t) {
		return proto.Result{}, replica.CancelledInQueue(ctx)
	}
	end := <-ends
	return end.result, end.err
}

// Pause waits for d. It returns false if ctx ends or the node stops first.
func (n *Node) Pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
	case <-n.Replica.Inbox.Ended:
	}
	return false
}

// StoppedWaiting returns the reason why a wait for a leader has ended.
func (n *Node) StoppedWaiting(ctx context.Context) error {
	if ctx.Err() != nil {
		return replica.ContextError(ctx)
	}
	return proto.StoppedError(n.settings.ID, n.Err())
}

// DeadlineOf returns the deadline of ctx on the replica's clock, or 0 if it has none.
func (n *Node) DeadlineOf(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(1, deadline.Sub(n.loop.epoch))
	}
	return 0
}

// Resolve is raft.Node.Resolve.
func (n *Node) Resolve(ctx context.Context, entry proto.EntryID) (committed bool, err error) {
	if ctx.Err() != nil {
		return false, replica.ContextError(ctx)
	}
	outcomes := newOutcomes()
	cancel := n.Replica.Resolve(entry, outcomes.send)
	at, err := outcomes.await(ctx, cancel)
	return at > 0, err
}

// TakeSnapshot is raft.Node.TakeSnapshot.
func (n *Node) TakeSnapshot(ctx context.Context) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, replica.ContextError(ctx)
	}
	outcomes := newOutcomes()
	n.Replica.TakeSnapshot(outcomes.send)
	return outcomes.await(ctx, func() {})
}

// Status is raft.Node.Status.
func (n *Node) Status() proto.Status { return n.requestStatus()() }

// requestStatus asks the loop for the status, and returns the function that waits for it.
func (n *Node) requestStatus() (await func() proto.Status) {
	n.mu.Lock()
	serving := n.serving
	n.mu.Unlock()
	answer := make(chan proto.Status, 1)
	if !serving || !n.Replica.Inbox.RequestStatus(answer) {
		answer <- n.Replica.LastStatus()
	}
	return func() proto.Status { return n.completeStatus((<-answer).Clone()) }
}

func (n *Node) completeStatus(s proto.Status) proto.Status {
	n.Replica.CompleteStatus(&s)
	if pass, _ := n.Scrubber.Last(); !pass.Ended.IsZero() {
		s.Scrub = &proto.ScrubStatus{Ended: pass.Ended, Bytes: pass.Bytes}
		if pass.Err != nil {
			s.Scrub.Found = proto.ErrorText(pass.Err)
		}
	}
	return s
}
