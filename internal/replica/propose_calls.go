package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
)

// proposers is what those who propose share.
type proposers struct {
	// waiters are kept between calls of Propose. Each replica has its own, because a channel made in
	// a testing/synctest bubble must not leave it.
	waiters sync.Pool

	own      atomic.Pointer[ownSession] // nil until Execute needs a session, and after that has expired
	forwards atomic.Int64               // asynchronous commands on their way to the leader
}

// Propose makes one attempt to replicate a command, and waits for its outcome. Any goroutine may call it.
func (r *Replica) Propose(ctx context.Context, command []byte) (proto.Result, error) {
	if err := r.checkCommand(command); err != nil {
		return proto.Result{}, err
	}
	return r.propose(ctx, proto.EntryCommand, command, attempt{forwards: r.settings.ForwardProposals})
}

// attempt holds the options of one attempt to propose an entry.
type attempt struct {
	forwards  bool // if another node leads
	timeouts  int  // limits the wait for another leader's answer, see [Forwarding]
	inSession session.Pending
}

// propose is Propose for an entry of any kind whose outcome the applier knows.
func (r *Replica) propose(ctx context.Context, kind proto.EntryKind, data []byte, a attempt) (proto.Result, error) {
	if ctx.Err() != nil {
		return proto.Result{}, CancelledInQueue(ctx)
	}
	if common := proto.EntryKind(r.commonKind.Load()); kind > common {
		return proto.Result{}, fmt.Errorf("%w: %w: an entry of kind %d, and some member understands them up to kind %d: update all members first", proto.ErrNotAccepted, proto.ErrUnsupported, kind, common)
	}
	w := r.callers.waiters.Get().(*Waiter)
	w.Term, w.ContextDone, w.InSession = r.BoundTerm(ctx), ctx.Done(), a.inSession
	if a.forwards {
		w.Context, w.Deadline, w.Timeouts = ctx, r.DeadlineOf(ctx), a.timeouts
	}
	if err := r.Inbox.EnqueueWait(ctx, kind, data, w); err != nil {
		r.Meters.Refused.Add(1)
		return proto.Result{}, err
	}
	if party := w.Party(); party != nil {
		r.env.Wait(NoAlarm, party, nil, nil)
	}
	if !w.HasOutcome() && !arrives(ctx, r.env, w.Ready) {
		if err := w.Abandon(ctx); err != nil {
			return proto.Result{}, err
		}
	}
	result, err := w.TakeOutcome()
	r.callers.waiters.Put(w)
	return result, err
}

func (r *Replica) checkCommand(command []byte) error {
	if len(command) > r.settings.MaxCommandBytes {
		r.Meters.Refused.Add(1)
		return fmt.Errorf("%w: %d bytes, MaxCommandBytes is %d", proto.ErrTooLarge, len(command), r.settings.MaxCommandBytes)
	}
	return nil
}

// ProposeAsync is Propose for a caller that does not wait.
func (r *Replica) ProposeAsync(command []byte, done Caller) {
	err := r.checkCommand(command)
	switch leader := r.Header().To; {
	case err != nil:
	case r.settings.Procedures.ForwardsAll && leader != "" && leader != r.ID():
		err = r.forwardAsync(command, done)
	default:
		err = r.Inbox.Enqueue(proto.EntryCommand, command, done)
	}
	if err == proto.ErrOverloaded {
		r.Meters.Refused.Add(1)
	}
	if err != nil {
		r.env.CallBack(done, proto.Result{}, err)
	}
}

// maxForwards bounds the asynchronous commands on their way to the leader. It is the most calls that a leader
// serves for one member at once.
const maxForwards = 1024

// forwardAsync proposes at the leader without waiting for the outcome.
func (r *Replica) forwardAsync(command []byte, done Caller) error {
	err := proto.ErrOverloaded
	if r.callers.forwards.Add(1) <= maxForwards {
		err = r.Inbox.Enqueue(proto.EntryCommand, command, newForwardingCallback(0, func(result proto.Result, err error) {
			r.callers.forwards.Add(-1)
			r.env.CallBack(done, result, err)
		}))
	}
	if err != nil {
		r.callers.forwards.Add(-1)
	}
	return err
}
