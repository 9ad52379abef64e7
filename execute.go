package raft

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/replica"
)

// Execute runs a command at most once, from any member. It opens and renews its own session, and retries what may
// still succeed. If the session expires while the outcome is unknown, it returns that, and never sends the command
// again.
//
// Execute returns once the command is committed and applied on this node, with the response of the state machine.
// Until ctx ends it waits for a leader and for disk space, and repeats a command whose answer is lost. Commands of
// concurrent calls are executed in any order. The caller may reuse command after the call.
//
// An error says one of these things:
//
//   - [*ApplyError]: the command was executed, and the state machine refused it. See Config.ApplyErrors.
//   - [ErrReplyDropped]: the command was executed, and its response is lost.
//   - [ErrNotAccepted]: the command was not executed and never will be. Either ctx has ended, or this node cannot
//     help: see [ErrTooLarge], [ErrWitness], [ErrDiverged] and [ErrStopped].
//   - [*OutcomeUnknownError]: the command may be executed, once. Another call would count as another command.
//
// The first call opens the session, which all calls on this Node share. It counts towards Config.MaxSessions, also
// after the node has stopped, until a newer session needs its slot.
func (n *Node) Execute(ctx context.Context, command []byte) (Result, error) {
	if err := n.checkCommand(command); err != nil {
		return Result{}, err
	}
	for expiries := 0; ; {
		own, err := n.awaitOwnSession(ctx)
		if err != nil {
			return Result{}, err
		}
		place, err := own.begin(ctx)
		if err != nil {
			return Result{}, err
		}
		if n.own.Load() != own { // it has expired while this caller waited for a place
			own.client.End(place.Sequence)
			continue
		}
		result, err := own.proposeAt(ctx, place, command, replica.Retries{AwaitsSpace: true})
		if !hasExpired(err) {
			return result, err
		}
		n.own.CompareAndSwap(own, nil)
		if !errors.Is(err, ErrNotAccepted) { // an earlier attempt may have executed it, and a new session would not know
			return result, err
		}
		if expiries++; expiries > 1 { // with too few slots, members that renew in step would expire each other's sessions for ever
			n.replica.Pause(ctx, rand.N(n.config.HeartbeatInterval))
		}
	}
}

// hasExpired reports whether a command has found its session gone. A state machine may return any error.
func hasExpired(err error) bool {
	return errors.Is(err, ErrSessionExpired) && !errors.As(err, new(*ApplyError))
}

// ownSession is one attempt to open the session of Execute, and then that session. The attempt belongs to no caller:
// if it ended with the context of one, callers with little time left could keep all others from ever getting a session.
type ownSession struct {
	ended chan struct{} // closed once the attempt has set one of the other fields
	Session
	err error
}

// awaitOwnSession returns the session of Execute, and opens one if there is none. Its errors match ErrNotAccepted.
func (n *Node) awaitOwnSession(ctx context.Context) (own *ownSession, err error) {
	for {
		_, err = n.retry(ctx, replica.Retries{AwaitsSpace: true}, func(timeouts int) (Result, error) {
			own, err = n.joinOpening(ctx, timeouts)
			return Result{}, err
		})
		if !errors.Is(err, ErrOutcomeUnknown) { // that is not the command's outcome, and the next attempt has a plain refusal
			return own, err
		}
	}
}

// joinOpening waits for the end of the current attempt to open the session, or of a new one.
func (n *Node) joinOpening(ctx context.Context, timeouts int) (*ownSession, error) {
	if ctx.Err() != nil {
		return nil, replica.CancelledInQueue(ctx)
	}
	own := n.own.Load()
	for ; own == nil; own = n.own.Load() {
		if own = (&ownSession{ended: make(chan struct{})}); n.own.CompareAndSwap(nil, own) {
			n.beginOpening(own, timeouts)
			break
		}
	}
	select {
	case <-own.ended: // nearly always, and then without the locks that a wait takes
		return own, own.err
	default:
	}
	select {
	case <-own.ended:
		return own, own.err
	case <-ctx.Done():
		return nil, replica.CancelledInQueue(ctx)
	}
}

// beginOpening proposes the entry that opens a session, and does not wait.
func (n *Node) beginOpening(own *ownSession, timeouts int) {
	caller := &replica.ForwardingCallback{Callback: func(result proto.Result, err error) {
		if own.err = err; err == nil {
			own.Session = Session{node: n, id: proto.SessionID(EntryID{Index: result.Index, Term: result.Term}), client: session.NewClient()}
		} else {
			n.own.CompareAndSwap(own, nil)
		}
		close(own.ended)
	}}
	caller.Context, caller.Timeouts = context.Background(), timeouts
	data, err := n.sessionOpening()
	if err != nil {
		err = fmt.Errorf("%w: %w", ErrNotAccepted, err)
	} else {
		err = n.replica.Inbox.EnqueueAtOnce(EntryOpenSession, data, caller)
	}
	if err != nil {
		caller.Complete(proto.Result{}, err)
	}
}
