package replica

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/reading"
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
	return r.ask(ctx, func(done part.Done) func() { return r.ReadAlone(options, done) })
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

// ReadAlone begins a read whose options keep it from sharing a group.
func (r *Replica) ReadAlone(options proto.ReadOptions, done part.Done) (cancel func()) {
	wait := &reading.Wait{Options: options, Done: done}
	if err := r.Inbox.enqueueRead(wait); err != nil {
		done(0, err)
		return func() {}
	}
	return func() { r.Inbox.leaveRead(wait) }
}

// ReadGroup is a group of readers of one level that wait for the same event. The loop handles it as
// one read.
type ReadGroup struct {
	reading.Wait
	Woken chan struct{} // closed when the read has ended or is slow
	Ended chan struct{} // set before Woken is closed: nil if the read has ended, otherwise closed when it ends
	Index proto.Index   // set before the read ends, like Err
	Err   error
	// notified reports that the readers watch their ctx, so none needs to be woken for that. It
	// is owned by the loop once it has the group, before that guarded by the inbox's mu.
	notified bool
	members  int // readers that wait, until the loop has the group; guarded by the inbox's mu

	inbox *Inbox
	left  atomic.Int32 // readers that have not returned, plus one until the read has ended
}

// readGroups holds one group per level.
type readGroups [proto.ReadLocal]*ReadGroup

func (q *Inbox) newReadGroup(level proto.ReadLevel) *ReadGroup {
	g := &ReadGroup{Woken: make(chan struct{}), inbox: q}
	g.left.Store(1)
	g.Options.Level, g.Done, g.Notify = level, g.end, g.wake
	return g
}

func (g *ReadGroup) end(index proto.Index, err error) {
	g.Index, g.Err = index, err
	g.inbox.returningGroups.Add(1)
	defer g.NoteReturn()
	if g.Ended != nil {
		close(g.Ended)
		return
	}
	close(g.Woken)
}

// wake notifies the readers that the read is slow, so that they watch their ctx.
func (g *ReadGroup) wake() {
	if g.markNotified() {
		close(g.Woken)
	}
}

// markNotified records that the readers are notified. It returns false if they already were.
func (g *ReadGroup) markNotified() bool {
	if g.notified {
		return false
	}
	g.notified = true
	g.Ended = make(chan struct{})
	return true
}

// readQueue holds reads that gather for the next round or question.
type readQueue struct {
	reads      []*reading.Wait
	cancelled  int        // how many of them are cancelled
	groups     readGroups // those among them that more readers may join
	willNotify bool       // the loop will end these reads soon, or notify their readers that they are slow
}

// enqueueRead leaves a read for the loop, together with those that the next round or question will
// confirm. If the read may need neither, it goes with the events.
func (q *Inbox) enqueueRead(w *reading.Wait) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed != nil:
		return q.closed
	case w.Options.Level == proto.ReadLocal || w.Options.MaxStaleness > 0:
		w.Dequeued = true
		if q.addEvent(w) {
			q.scheduler.Wake()
		}
		return nil
	case len(q.reads) >= reading.MaxReads:
		return reading.ErrTooMany
	default:
		q.gatherRead(w)
		return nil
	}
}

// gatherRead adds a read to those that gather. Called with mu held.
func (q *Inbox) gatherRead(w *reading.Wait) {
	if q.reads = append(q.reads, w); len(q.reads) == 1 && !q.gathersReads() {
		q.scheduler.Wake()
	}
}

// JoinRead adds a read without MinIndex to the group of its level that gathers. If willNotify is set, the
// readers are notified when the group is slow, and need not watch anything else before. Each reader calls
// [ReadGroup.NoteReturn] when its wait is over.
func (q *Inbox) JoinRead(level proto.ReadLevel) (g *ReadGroup, willNotify bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return nil, false, q.closed
	}
	g = q.groups[level]
	if g == nil {
		g = q.newReadGroup(level)
		g.notified = !q.willNotify
		q.groups[level] = g
		q.gatherRead(&g.Wait)
	}
	if g.members >= reading.MaxReads {
		return nil, false, reading.ErrTooMany
	}
	g.members++
	g.left.Add(1)
	return g, !g.notified, nil
}

// LeaveGroup ends the wait of one reader of a group, wherever the group is.
func (q *Inbox) LeaveGroup(g *ReadGroup) {
	if !q.cancelGroupRead(g) {
		q.post(reading.Cancelled{Wait: &g.Wait})
	}
}

// cancelGroupRead removes a reader from a group. It reports false if the loop has the group.
func (q *Inbox) cancelGroupRead(g *ReadGroup) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if g.Dequeued {
		return false
	}
	g.members--
	return true
}

// notifyReaders notifies the groups that gather, and those that start before the loop next takes
// reads.
func (q *Inbox) notifyReaders() {
	q.mu.Lock()
	q.willNotify = false
	var unnotified []*ReadGroup
	for _, g := range q.groups {
		if g != nil && g.markNotified() {
			unnotified = append(unnotified, g)
		}
	}
	q.mu.Unlock()
	for _, g := range unnotified { // without the lock, because a group may have many readers
		close(g.Woken)
	}
}

// leaveRead ends the wait for a read, wherever the read is.
func (q *Inbox) leaveRead(w *reading.Wait) {
	if !q.cancelRead(w) {
		q.post(reading.Cancelled{Wait: w})
	}
}

// cancelRead cancels a read in the queue. It reports false if the loop has the read.
func (q *Inbox) cancelRead(w *reading.Wait) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.Dequeued {
		return false
	}
	w.Cancelled = true
	if q.cancelled++; 2*q.cancelled > len(q.reads) { // many may be cancelled at the same moment
		q.reads = slices.DeleteFunc(q.reads, func(w *reading.Wait) bool { return w.Cancelled })
		q.cancelled = 0
	}
	return true
}

// dequeueReads adds the reads that have gathered to events. Called with mu held.
func (q *Inbox) dequeueReads(events []core.Event) []core.Event {
	for _, g := range q.groups {
		if g != nil {
			g.Cancelled, g.Others = g.members == 0, g.members-1
		}
	}
	for _, w := range q.reads {
		w.Dequeued = true
		if !w.Cancelled {
			events = append(events, w)
		}
	}
	clear(q.reads)
	q.reads, q.cancelled, q.groups, q.willNotify = q.reads[:0], 0, readGroups{}, true
	return events
}
