package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
)

// Execute runs a command at most once, in a session that it opens and renews. Any goroutine may call it.
func (r *Replica) Execute(ctx context.Context, command []byte) (proto.Result, error) {
	if err := r.checkCommand(command); err != nil {
		return proto.Result{}, err
	}
	for expiries := 0; ; {
		own, err := r.awaitOwnSession(ctx)
		if err != nil {
			return proto.Result{}, err
		}
		place, err := own.begin(ctx)
		if err != nil {
			return proto.Result{}, err
		}
		if r.callers.own.Load() != own { // it has expired while this caller waited for a place
			own.client.End(place.Sequence)
			continue
		}
		result, err := own.proposeAt(ctx, place, command, Retries{AwaitsSpace: true})
		if !hasExpired(err) {
			return result, err
		}
		r.callers.own.CompareAndSwap(own, nil)
		if !errors.Is(err, proto.ErrNotAccepted) { // an earlier attempt may have executed it, and a new session would not know
			return result, err
		}
		if expiries++; expiries > 1 { // with too few slots, members that renew in step would expire each other's sessions for ever
			r.Pause(ctx, time.Duration(r.env.Random()%uint64(r.settings.Core.HeartbeatInterval)))
		}
	}
}

// hasExpired reports whether a command has found its session gone. A state machine may return any error.
func hasExpired(err error) bool {
	return errors.Is(err, proto.ErrSessionExpired) && !errors.As(err, new(*proto.ApplyError))
}

// ownSession is one attempt to open the session of Execute, and then that session. The attempt belongs to no caller:
// if it ended with the context of one, callers with little time left could keep all others from ever getting a session.
type ownSession struct {
	ended chan struct{} // closed once the attempt has set one of the other fields
	Session
	err error
}

// awaitOwnSession returns the session of Execute, and opens one if there is none. Its errors match ErrNotAccepted.
func (r *Replica) awaitOwnSession(ctx context.Context) (own *ownSession, err error) {
	for {
		_, err = r.retry(ctx, Retries{AwaitsSpace: true}, func(timeouts int) (proto.Result, error) {
			own, err = r.joinOpening(ctx, timeouts)
			return proto.Result{}, err
		})
		if !errors.Is(err, proto.ErrOutcomeUnknown) { // that is not the command's outcome, and the next attempt has a plain refusal
			return own, err
		}
	}
}

// joinOpening waits for the end of the current attempt to open the session, or of a new one.
func (r *Replica) joinOpening(ctx context.Context, timeouts int) (*ownSession, error) {
	if ctx.Err() != nil {
		return nil, CancelledInQueue(ctx)
	}
	own := r.callers.own.Load()
	for ; own == nil; own = r.callers.own.Load() {
		if own = (&ownSession{ended: make(chan struct{})}); r.callers.own.CompareAndSwap(nil, own) {
			r.beginOpening(own, timeouts)
			break
		}
	}
	select {
	case <-own.ended: // nearly always, and then without the locks that a wait takes
		return own, own.err
	default:
	}
	if !arrives(ctx, r.env, own.ended) {
		return nil, CancelledInQueue(ctx)
	}
	return own, own.err
}

// beginOpening proposes the entry that opens a session, and does not wait.
func (r *Replica) beginOpening(own *ownSession, timeouts int) {
	caller := newForwardingCallback(timeouts, func(result proto.Result, err error) {
		if own.err = err; err == nil {
			own.Session = Session{replica: r, ID: proto.SessionID(proto.EntryID{Index: result.Index, Term: result.Term}), client: session.NewClient()}
		} else {
			r.callers.own.CompareAndSwap(own, nil)
		}
		close(own.ended)
	})
	data, err := r.sessionOpening()
	if err != nil {
		err = fmt.Errorf("%w: %w", proto.ErrNotAccepted, err)
	} else {
		err = r.Inbox.enqueueAtOnce(proto.EntryOpenSession, data, caller)
	}
	if err != nil {
		caller.Complete(proto.Result{}, err)
	}
}
