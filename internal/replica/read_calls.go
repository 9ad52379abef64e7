package replica

import (
	"context"
	"errors"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// Read waits until the state may be read, and returns the index that it has reached. Any goroutine may call it.
func (r *Replica) Read(ctx context.Context, options proto.ReadOptions) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, ContextError(ctx)
	}
	if options.Retry {
		return r.readUntilDone(ctx, options)
	}
	if index, ok := r.ReadByLease(options); ok {
		return index, nil
	}
	if options.Level < proto.ReadLocal && options.MinIndex == 0 && options.MaxStaleness <= 0 { // a group can honour nothing else
		return r.readTogether(ctx, options.Level)
	}
	return r.ask(ctx, func(done driver.Done) func() { return r.ReadAlone(options, done) })
}

// readUntilDone is Read with ReadOptions.Retry.
func (r *Replica) readUntilDone(ctx context.Context, options proto.ReadOptions) (proto.Index, error) {
	for options.Retry = false; ; {
		index, err := r.Read(ctx, options)
		if err == nil || withholdsState(err) {
			return index, err
		}
		if !r.Pause(ctx, r.settings.Core.HeartbeatInterval/4) {
			return 0, r.StoppedWaiting(ctx)
		}
	}
}

// withholdsState reports whether a read has failed because this member has no state to show.
func withholdsState(err error) bool {
	return errors.Is(err, proto.ErrWitness) || errors.Is(err, proto.ErrDiverged)
}

// readTogether waits for a read as one of a group. Most reads end so soon that selecting on ctx,
// which many callers share, would be a large part of their cost. So the callers wait for the group
// alone, and look at ctx only once it is woken because the read is slow.
func (r *Replica) readTogether(ctx context.Context, level proto.ReadLevel) (proto.Index, error) {
	g, isWokenSoon, err := r.Inbox.JoinRead(level)
	if err != nil {
		return 0, err
	}
	defer g.NoteReturn()
	if isWokenSoon {
		r.env.Wait(NoAlarm, g.Woken, nil, nil)
	}
	if (isWokenSoon || arrives(ctx, r.env, g.Woken)) && (g.Ended == nil || arrives(ctx, r.env, g.Ended)) {
		return g.Index, g.Err
	}
	r.Inbox.LeaveGroup(g)
	return 0, ContextError(ctx)
}

// ViewState is Read, and then calls read while nothing replaces the state. Any goroutine may call it.
func (r *Replica) ViewState(ctx context.Context, options proto.ReadOptions, read func(context.Context) error) (proto.Index, error) {
	for {
		since, wasClosed := r.Gate.Epoch()
		index, err := r.Read(ctx, options)
		if err != nil {
			return 0, err
		}
		if isDone, err := r.Gate.Pass(ctx, since, read); isDone {
			return index, err
		}
		if epoch, _ := r.Gate.Epoch(); wasClosed && epoch == since { // reads do not wait while a host discards a state that is not durable
			r.Pause(ctx, r.settings.Core.HeartbeatInterval/4)
		}
	}
}
