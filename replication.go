package raft

import (
	"bytes"
	"context"
	"errors"
	"fmt"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// How commands enter the log, and the messages that replicate them. The rules are in
// internal/core/replication.go, and internal/engine/sender.go has the goroutines that send.

// Propose replicates a command. It returns once the command is committed and applied on this node,
// with the response of the state machine. While the queue of proposals is full, Propose waits for
// room until ctx ends. The caller may reuse command after the call.
//
// Errors that match [ErrNotAccepted] mean that the command is not in the log and never will be:
// [*NotLeaderError], [ErrTooLarge], [ErrDiskFull], [ErrStopped], or the error of ctx if it ended before
// the command was in the log. An [*OutcomeUnknownError] means that the command may or may not be
// applied. An [*ApplyError] means that the command was applied and the state machine refused it.
//
// With Config.ForwardProposals, a member that does not lead forwards the command to the leader,
// once. The same errors apply, but that of the state machine arrives as text: see Config.ApplyErrors.
// [ErrUnreachable], and [ErrOverloaded] from a leader with too many
// forwarded commands under way, also mean that the command is not in the log. If ctx has no
// deadline, the leader has 10 election timeouts to answer. If this member then has no leader for as
// long, and still lacks the entry, the outcome is unknown. A member whose disk is full returns the
// leader's result without having applied the command.
func (n *Node) Propose(ctx context.Context, command []byte) (Result, error) {
	if err := n.checkCommand(command); err != nil {
		return Result{}, err
	}
	return n.proposeOrForward(ctx, EntryCommand, command)
}

// proposeOrForward is Propose for an entry of any kind whose outcome the applier knows.
func (n *Node) proposeOrForward(ctx context.Context, kind EntryKind, data []byte) (Result, error) {
	return n.attempt(ctx, kind, data, 0)
}

// attempt is proposeOrForward with a limit on the wait for another leader's answer, see [procedure.NewAttempt].
func (n *Node) attempt(ctx context.Context, kind EntryKind, data []byte, timeouts int) (Result, error) {
	result, err := n.propose(ctx, kind, data)
	if err == nil || !n.config.ForwardProposals {
		return result, err
	}
	var elsewhere *NotLeaderError // on the heap
	if errors.As(err, &elsewhere) && elsewhere.Leader != "" {
		return n.forward(ctx, elsewhere.Leader, kind, data, timeouts)
	}
	return result, err
}

// propose is proposeOrForward without forwarding.
func (n *Node) propose(ctx context.Context, kind EntryKind, data []byte) (Result, error) {
	w, err := n.enqueue(ctx, kind, data)
	if err != nil {
		return Result{}, err
	}
	if party := w.Party(); party != nil {
		<-party
	}
	if !w.HasOutcome() {
		if err := awaitAlone(ctx, w); err != nil {
			return Result{}, err
		}
	}
	result, err := w.TakeOutcome()
	n.pool.Put(w)
	return Result(result), err
}

// enqueue leaves an entry for the loop, and returns the waiter that gets its outcome.
func (n *Node) enqueue(ctx context.Context, kind EntryKind, data []byte) (*replica.Waiter, error) {
	if ctx.Err() != nil {
		return nil, replica.CancelledInQueue(ctx)
	}
	if common := n.replica.LastCommonKind(); kind > common {
		return nil, fmt.Errorf("%w: %w: an entry of kind %d, and some member understands them up to kind %d: update all members first", ErrNotAccepted, ErrUnsupported, kind, common)
	}
	if err := n.engine.CheckJob(ctx); err != nil {
		return nil, err
	}
	w := n.pool.Get().(*replica.Waiter)
	w.Term, w.ContextDone = n.engine.BoundTerm(ctx), ctx.Done()
	if err := n.replica.Inbox.EnqueueWait(ctx, kind, data, w); err != nil {
		n.replica.Meters.Refused.Add(1)
		return nil, err
	}
	return w, nil
}

// awaitAlone waits for the outcome of a command. It returns an error if ctx ends first.
func awaitAlone(ctx context.Context, w *replica.Waiter) error {
	select {
	case <-w.Ready:
		return nil
	case <-ctx.Done():
		return w.Abandon(ctx)
	}
}

// ProposeAsync replicates a copy of command and does not wait for the outcome. The node calls done
// exactly once, on one of its goroutines and never from inside ProposeAsync. It passes what Propose
// would have returned, or [ErrOverloaded] if the queue of proposals is full. Successes arrive in
// log order, and failures may overtake them. With Config.ForwardAll, a member that does not lead
// forwards the command, and successes arrive in any order.
//
// done must not wait for anything. It may call ProposeAsync. A nil done ignores the outcome. If done
// panics, the node stops with an error that says so. So it does if the callback of an applied command exits its
// goroutine, as runtime.Goexit and t.FailNow do.
//
// While more than 16,384 callbacks with errors are pending, ProposeAsync blocks for up to 10 ms,
// unless a callback calls it. A callback should propose at most one command: if each proposes
// several that are refused, ever more callbacks are pending.
func (n *Node) ProposeAsync(command []byte, done func(Result, error)) {
	if done == nil {
		done = func(Result, error) {}
	}
	n.engine.AwaitCallbacks()
	err := n.checkCommand(command)
	switch leader := n.replica.Header().To; {
	case err != nil:
	case n.config.ForwardAll && leader != "" && leader != n.config.ID:
		err = n.forwardAsync(leader, bytes.Clone(command), done)
	default:
		err = n.replica.Inbox.Enqueue(EntryCommand, command, callback(done))
	}
	if err == ErrOverloaded {
		n.replica.Meters.Refused.Add(1)
	}
	if err != nil {
		n.engine.CallBack(func() { done(Result{}, err) })
	}
}

// callback is the function of a ProposeAsync. It fits into an interface without an allocation.
type callback func(Result, error)

func (f callback) Complete(result proto.Result, err error) { f(Result(result), err) }

func (n *Node) checkCommand(command []byte) error {
	if len(command) > n.config.MaxCommandBytes {
		n.replica.Meters.Refused.Add(1)
		return fmt.Errorf("%w: %d bytes, MaxCommandBytes is %d", ErrTooLarge, len(command), n.config.MaxCommandBytes)
	}
	return nil
}

// Resolve finds the outcome of a command from the Index and Term of an [*OutcomeUnknownError]. It
// returns true if the entry is committed, and thus is or will be applied. It returns false if the
// entry is not committed and never will be: then proposing the command again cannot apply it twice.
// Resolve works on any member. It waits until the member knows the outcome, which takes a leader
// that commits entries, or until ctx ends. It returns false for an entry that a recovery or a restore
// has lost, and for one of another recovery or restore of the same log.
//
// The error matches [ErrCompacted] if the entry was compacted and the rest of the log does not show
// the outcome. It matches [ErrStopped] if the node stops, and [ErrOverloaded] if 4096 callers are
// already waiting. Both say nothing about the entry. An error whose Index is 0 cannot be resolved.
func (n *Node) Resolve(ctx context.Context, index Index, term Term) (committed bool, err error) {
	if index == 0 || term == 0 {
		return false, fmt.Errorf("raft: cannot resolve entry %d of term %d: want an index and a term above 0; the place of this command in the log is not known", index, term)
	}
	return n.engine.Resolve(ctx, EntryID{Index: index, Term: term})
}

// AppendEntries replicates log entries (thesis §3.5). The leader is Header.From.
//
// Its fields are:
//
//	Header
//	Term          Term
//	PrevLogIndex  Index
//	PrevLogTerm   Term
//	Entries       Entries
//	LeaderCommit  Index
//	LeaderAddress string
type AppendEntries = proto.AppendEntries

// AppendResponse answers an AppendEntries.
//
// Its fields are:
//
//	Term          Term
//	Success       bool
//	Match         Index
//	PrevLogIndex  Index
//	ConflictIndex Index
//	ConflictTerm  Term
//	Incarnation   uint64
//	DiskFull      bool
type AppendResponse = proto.AppendResponse
