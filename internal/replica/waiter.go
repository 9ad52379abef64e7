package replica

import (
	"context"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
)

// Waiter is a blocked caller of Propose. [Replica.propose] has the order of its steps.
type Waiter struct {
	Term        proto.Term      // the only one in which its command may enter the log; 0: any
	ContextDone <-chan struct{} // of the caller
	Ready       chan struct{}
	Forwarding

	// InSession ends as soon as the command has succeeded. Callers run in any order, and all would otherwise find the
	// window of a busy session full until the first has run.
	InSession session.Pending

	inbox  *Inbox
	state  atomic.Uint32
	result proto.Result // written before the state is waitCompleted, like err
	err    error

	// Guarded by the inbox's mu, until the batch is dequeued.
	batch         *batch
	position      int
	joined, heads *party
}

// The states of a [Waiter].
const (
	waitBegun     = iota // for its party if it has joined one, and otherwise for Ready
	waitLeftParty        // for Ready
	waitCompleted
	waitAbandoned
)

// party is a run of callers in one batch that share a context. Only the first one, its head, watches that context, and
// it wakes the others when its own wait ends. Their outcomes are mostly there by then. A select of each on the same channel
// would cost more than all else that a small command needs.
type party struct {
	woken chan struct{}
	once  sync.Once
}

// maxParty bounds a party, so that the applier completes it while its head wakes up.
const maxParty = 64

func (p *party) wake() {
	if p != nil {
		p.once.Do(func() { close(p.woken) })
	}
}

// seat records the position of a waiter, and lets it join the last party if it can.
func (b *batch) seat(w *Waiter) {
	w.batch, w.position = b, len(b.Proposals)
	head := b.head
	if head == nil || head.ContextDone != w.ContextDone || w.position-head.position >= maxParty {
		b.head = w
		return
	}
	if head.heads == nil {
		head.heads = &party{woken: make(chan struct{})}
	}
	w.joined = head.heads
}

// NewWaiter returns a waiter, which may be used for one proposal after another.
func (q *Inbox) NewWaiter() *Waiter { return &Waiter{inbox: q, Ready: make(chan struct{}, 1)} }

// Party returns nil, or a channel that is closed when the wait of the party's head has ended, or an outcome may have overtaken its own.
func (w *Waiter) Party() <-chan struct{} {
	if w.joined == nil {
		return nil
	}
	return w.joined.woken
}

// HasOutcome reports whether the outcome has come during the wait for Party. Otherwise Ready gets a token when it does.
func (w *Waiter) HasOutcome() bool {
	return w.joined != nil && (w.state.Load() == waitCompleted || !w.state.CompareAndSwap(waitBegun, waitLeftParty))
}

// Complete takes an outcome. Successes come in the order of the commands, and a failure may overtake them.
func (w *Waiter) Complete(result proto.Result, err error) { w.complete(result, err, err != nil) }

func (w *Waiter) completeInAnyOrder(result proto.Result, err error) { w.complete(result, err, true) }

func (w *Waiter) complete(result proto.Result, err error, mayOvertakeHead bool) {
	joined := w.joined // the caller may reuse w once it is completed
	w.result, w.err = result, err
	if err == nil {
		w.InSession.End()
	}
	w.inbox.returning.Add(1)
	switch state := w.state.Swap(waitCompleted); {
	case state == waitAbandoned:
		w.inbox.noteReturn()
	case state == waitLeftParty || joined == nil:
		w.Ready <- struct{}{}
	case mayOvertakeHead:
		joined.wake()
	}
}

// TakeOutcome returns the outcome, and makes the waiter ready for the next proposal.
func (w *Waiter) TakeOutcome() (proto.Result, error) {
	result, err := w.result, w.err
	w.heads.wake()
	w.inbox.noteReturn()
	*w = Waiter{inbox: w.inbox, Ready: w.Ready}
	return result, err
}

// Abandon stops waiting for a result because ctx has ended. If the result has already arrived, it returns nil.
func (w *Waiter) Abandon(ctx context.Context) error {
	isCancelled := w.inbox.cancel(w)
	w.heads.wake()
	if isCancelled {
		return CancelledInQueue(ctx)
	}
	if state := w.state.Load(); state == waitCompleted || !w.state.CompareAndSwap(state, waitAbandoned) {
		<-w.Ready
		return nil
	}
	unknown := &proto.OutcomeUnknownError{Cause: ContextError(ctx)}
	if at := w.leave(); at.Index > 0 {
		unknown.Index, unknown.Term = at.Index, at.Term
	}
	if first := w.batch.first.Load(); first > 0 {
		unknown.Index = proto.Index(first) + proto.Index(w.position)
		unknown.Term = proto.Term(w.batch.term.Load())
	}
	return unknown
}
