package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/leading"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/reading"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Calls that block. Package raft documents those that it passes on, and any goroutine may make them.

// outcome is the one result of a request to the turns.
type outcome[T any] struct {
	ready chan struct{} // closed once the other fields are set
	value T
	err   error
}

func newOutcome[T any]() *outcome[T] { return &outcome[T]{ready: make(chan struct{})} }

func (o *outcome[T]) set(value T, err error) {
	o.value, o.err = value, err
	close(o.ready)
}

// get waits for the outcome, however long that takes.
func (o *outcome[T]) get(env CallerEnv) (T, error) {
	env.Wait(NoAlarm, o.ready, nil, nil)
	return o.value, o.err
}

// arrives receives from a channel. It reports false if ctx ends first.
func arrives(ctx context.Context, env CallerEnv, c <-chan struct{}) bool {
	return env.Wait(NoAlarm, c, ctx.Done(), nil) == c
}

// ask makes a request, and waits for its outcome. If ctx ends first, it cancels the request, unless cancel is nil.
func (r *Replica) ask(ctx context.Context, request func(done part.Done) (cancel func())) (proto.Index, error) {
	if ctx.Err() != nil {
		return 0, ContextError(ctx)
	}
	o := newOutcome[proto.Index]()
	cancel := request(o.set)
	if arrives(ctx, r.env, o.ready) {
		return o.value, o.err
	}
	if cancel != nil {
		cancel()
	}
	return 0, ContextError(ctx)
}

// await posts an event that ends with done, and returns the function that posts cancelled. If the replica has stopped,
// done gets the reason at once.
func (r *Replica) await(event core.Event, done part.Done, cancelled core.Event) (cancel func()) {
	if !r.Inbox.post(event) {
		done(0, r.Inbox.ClosedBecause())
	}
	return func() { r.Post(cancelled) }
}

// Pause waits for d. It returns false if ctx ends or the replica stops first.
func (r *Replica) Pause(ctx context.Context, d time.Duration) bool {
	return r.env.Wait(d, ctx.Done(), r.Inbox.Ended, nil) == nil
}

// StoppedWaiting returns the reason why a wait for a leader has ended.
func (r *Replica) StoppedWaiting(ctx context.Context) error {
	if ctx.Err() != nil {
		return ContextError(ctx)
	}
	return proto.StoppedError(r.ID(), r.StopCause())
}

// DeadlineOf returns the deadline of ctx on the replica's clock, or 0 if it has none.
func (r *Replica) DeadlineOf(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return max(1, deadline.Sub(r.settings.Epoch))
	}
	return 0
}

// RunProcedure runs a procedure, and waits for its result. If ctx ends, the procedure decides how the call ends.
func (r *Replica) RunProcedure(ctx context.Context, p procedure.Procedure) (proto.Result, error) {
	if ctx.Err() != nil {
		return proto.Result{}, CancelledInQueue(ctx)
	}
	o := newOutcome[proto.Result]()
	if t := r.Begin(ctx, p, o.set); !arrives(ctx, r.env, o.ready) && !r.interrupt(t) {
		return proto.Result{}, CancelledInQueue(ctx)
	}
	return o.get(r.env)
}

// Resolve finds out whether an entry is committed.
func (r *Replica) Resolve(ctx context.Context, id proto.EntryID) (committed bool, err error) {
	if id.Index == 0 || id.Term == 0 {
		return false, fmt.Errorf("raft: cannot resolve entry %d of term %d: want an index and a term above 0; the position of this command in the log is not known", id.Index, id.Term)
	}
	at, err := r.ask(ctx, func(done part.Done) func() {
		wait := &reading.Resolution{EntryID: id, Done: done}
		return r.await(wait, done, reading.ResolveCancelled{Resolution: wait})
	})
	return at > 0, err
}

// TakeSnapshot takes a snapshot, erases the entries that are compacted then, and returns its last index.
func (r *Replica) TakeSnapshot(ctx context.Context) (proto.Index, error) {
	index, err := r.ask(ctx, func(done part.Done) func() { return r.await(state.SnapshotRequested{Done: done}, done, nil) })
	if err == nil {
		_, err = r.ask(ctx, func(done part.Done) func() { return r.await(state.ErasureRequested{Done: done}, done, nil) })
	}
	return index, store.WithDiskFull(err)
}

// HandOver transfers leadership before the replica stops, if it leads and another voter can take over. After an error
// the others elect a leader.
func (r *Replica) HandOver(ctx context.Context) error {
	if ctx.Err() != nil || r.RequestStatus()().Role != proto.Leader {
		return proto.ErrTransferFailed
	}
	o := newOutcome[proto.Index]()
	r.await(leading.TransferRequested{Leaves: true, Done: o.set}, o.set, nil)
	if r.env.Wait(2*r.settings.Core.ElectionTimeout+time.Second, o.ready, ctx.Done(), nil) != o.ready {
		return proto.ErrTransferFailed
	}
	return o.err
}

// RequestStatus asks for the status, and returns the function that waits for it.
func (r *Replica) RequestStatus() (await func() proto.Status) {
	answer := newOutcome[proto.Status]()
	if r.firstDisk.Load() == nil || !r.Inbox.requestStatus(answer) {
		answer.set(r.LastStatus(), nil)
	}
	return func() proto.Status {
		s, _ := answer.get(r.env)
		s = s.Clone()
		r.CompleteStatus(&s)
		return s
	}
}

// firstDisk is what a replica has found on the first disk that it serves.
type firstDisk struct {
	commit      proto.Index
	awaitsState bool
}

// AwaitState waits until the state machine has all that was committed at the start. The replica must have begun to
// serve, or have stopped.
func (r *Replica) AwaitState(ctx context.Context) error {
	first := cmp.Or(r.firstDisk.Load(), new(firstDisk))
	if first.awaitsState {
		return nil
	}
	for {
		switch _, err := r.Read(ctx, proto.ReadOptions{Level: proto.ReadLocal, MinIndex: first.commit}); {
		case errors.Is(err, proto.ErrNotLeader): // it is between two disks
			r.Pause(ctx, r.settings.Core.HeartbeatInterval)
		case !errors.Is(err, proto.ErrStopped) && withholdsState(err): // it runs, and its state does not lag
			return nil
		default:
			return err
		}
	}
}
