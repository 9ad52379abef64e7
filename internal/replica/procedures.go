package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/budget"
)

// A replica steps its procedures in its turns, and carries out their actions.

// Task is a procedure that a replica runs for a caller, or for itself.
type Task struct {
	// Immutable.
	procedure procedure.Procedure
	ctx       context.Context // the caller's; its values reach the transport and Config.Admit
	done      func(proto.Result, error)

	isClaimed atomic.Bool // by its first step, or by a caller that cancels before that

	// Owned by the turns.
	action    procedure.Action // the last one that has begun
	serial    int              // of the action under way; results of earlier ones are dropped
	abandon   func()           // ends that action; nil: none is under way
	isAChange bool             // that action may change something
	isLasting bool
	alarm     time.Duration // 0: none
	deadline  time.Duration // 0: none
	isOver    bool
	slot      *budget.Claim // see [procedure.Await]
}

// taskEvent says that a task is to begin, its context has ended, or an action has an outcome.
type taskEvent struct {
	task   *Task
	serial int // of that action; 0: begin; -1: the context has ended
	procedure.ActionResult
}

// tasks are the procedures of a replica.
type tasks struct {
	running []*Task
	over    int           // how many of them have ended
	alarm   time.Duration // none of them is due before
	events  []core.Event  // that they have for the driver
	steps   uint64        // that they have taken

	confirmations procedure.Confirmations

	onCall atomic.Pointer[func(procedure.ActionResult)] // ends a wait for a heartbeat or vote request; nil: none

	hasUpdates atomic.Bool
	mu         sync.Mutex // guards what follows
	updates    []taskEvent
	closed     error // why the replica has stopped
}

// Begin runs a procedure, and calls done with its result. done must not block. If the replica has
// stopped, done is called at once. Any goroutine may call Begin.
func (r *Replica) Begin(ctx context.Context, p procedure.Procedure, done func(proto.Result, error)) *Task {
	t := &Task{procedure: p, ctx: ctx, done: done}
	if err := r.postToTask(taskEvent{task: t}); err != nil {
		done(proto.Result{}, err)
	}
	return t
}

// beginOwn begins a procedure that belongs to the present disk.
func (r *Replica) beginOwn(p procedure.Procedure) *Task {
	return r.Begin(r.jobs, p, func(proto.Result, error) {})
}

// interrupt notifies a task that its context has ended, and reports whether done will still be called. It is not
// if the task has not begun, because the replica may never turn. Any goroutine may call it.
func (r *Replica) interrupt(t *Task) bool {
	if r.tasks.closedBecause() == nil && t.isClaimed.CompareAndSwap(false, true) {
		return false
	}
	r.interruptBegun(t)
	return true
}

func (r *Replica) interruptBegun(t *Task) {
	_ = r.postToTask(taskEvent{task: t, serial: -1}) // a replica that stops ends its tasks anyway
}

// beginInTurn takes the first step of a task.
func (r *Replica) beginInTurn(now time.Duration, t *Task) {
	r.tasks.running = append(r.tasks.running, t)
	r.stepTask(now, t, procedure.ActionResult{})
}

func (r *Replica) postToTask(e taskEvent) error {
	q := &r.tasks
	q.mu.Lock()
	err := q.closed
	if err == nil {
		q.updates = append(q.updates, e)
		q.hasUpdates.Store(true)
	}
	isFirst := len(q.updates) == 1
	q.mu.Unlock()
	if isFirst {
		r.env.Wake()
	}
	return err
}

func (q *tasks) closedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// dequeueUpdates removes and returns the updates. If closed is not nil, no more are accepted.
func (q *tasks) dequeueUpdates(closed error) []taskEvent {
	q.mu.Lock()
	defer q.mu.Unlock()
	updates := q.updates
	q.updates, q.closed = nil, closed
	q.hasUpdates.Store(false)
	return updates
}

// stepTasks steps the tasks that have updates, or are due.
func (r *Replica) stepTasks(now time.Duration) {
	q := &r.tasks
	if q.hasUpdates.Load() {
		r.deliver(now, q.dequeueUpdates(nil))
	}
	if now < q.alarm {
		return
	}
	q.alarm = NoAlarm
	for _, t := range slices.Clone(q.running) {
		r.stepIfEnded(now, t)
		if !t.isOver && t.alarm > 0 && now >= t.alarm {
			r.stepTask(now, t, procedure.ActionResult{IsDue: true})
		}
		q.schedule(now, t)
	}
}

// deliver steps the tasks with their updates. Outcomes come before the ends of contexts, because one turn may both
// complete a call and end the job that has made it.
func (r *Replica) deliver(now time.Duration, updates []taskEvent) {
	for _, e := range updates {
		switch t := e.task; {
		case t.isOver:
		case e.serial == 0 && t.isClaimed.CompareAndSwap(false, true):
			r.beginInTurn(now, t)
		case e.serial > 0 && e.serial == t.serial:
			t.abandon()
			t.abandon = nil
			r.endAction(now, t, e.ActionResult)
		}
	}
	for _, e := range updates {
		if e.serial < 0 {
			r.stepIfEnded(now, e.task)
		}
	}
}

// endAction steps a task with the outcome of its action. A call whose stamp was refused has changed nothing, and is
// made again while its caller waits.
func (r *Replica) endAction(now time.Duration, t *Task, outcome procedure.ActionResult) {
	if call, isCall := t.action.(procedure.AskPeer); isCall {
		if again, isDue := call.Restamped(outcome.Response); isDue {
			if m := (procedure.StepContext{Ended: r.endCause(now, t)}); r.mustEnd(t, &m) {
				r.stepTask(now, t, r.failAction(t, &m))
			} else {
				r.executeAction(t, again)
			}
			return
		}
	}
	r.stepTask(now, t, outcome)
}

func (q *tasks) schedule(now time.Duration, t *Task) {
	if !t.isOver && t.alarm > 0 {
		q.alarm = min(q.alarm, t.alarm)
	}
	if !t.isOver && t.deadline > now {
		q.alarm = min(q.alarm, t.deadline)
	}
}

// endCause returns StepContext.Ended for a task.
func (r *Replica) endCause(now time.Duration, t *Task) error {
	switch {
	case r.state == stateStopped:
		return proto.StoppedError(r.ID(), r.StopCause())
	case t.serial > 0 && t.ctx.Err() != nil: // the caller has checked ctx before the first action
		return ContextError(t.ctx)
	case t.deadline > 0 && now >= t.deadline:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// stepIfEnded abandons the action or the pause of a task whose caller has stopped waiting.
func (r *Replica) stepIfEnded(now time.Duration, t *Task) {
	m := procedure.StepContext{Ended: r.endCause(now, t)}
	if !t.isOver && r.mustEnd(t, &m) {
		r.stepTask(now, t, r.failAction(t, &m))
	}
}

func (r *Replica) mustEnd(t *Task, m *procedure.StepContext) bool {
	return m.Ended != nil && (!t.isLasting || r.state == stateStopped)
}

// failAction abandons the action under way, if there is one, and returns its outcome.
func (r *Replica) failAction(t *Task, m *procedure.StepContext) procedure.ActionResult {
	mayTakeEffect := t.abandon != nil && t.isAChange
	r.abandonAction(t)
	if mayTakeEffect {
		return procedure.ActionResult{Err: &proto.OutcomeUnknownError{Cause: m.Ended}, IsAbandoned: true}
	}
	return procedure.ActionResult{Err: m.Refusal()}
}

// stepContexts are too large to allocate for each step, or to keep in each replica.
var stepContexts = sync.Pool{New: func() any { return new(procedure.StepContext) }}

// stepTask steps a procedure until it has ended, or waits for something.
func (r *Replica) stepTask(now time.Duration, t *Task, last procedure.ActionResult) {
	m := stepContexts.Get().(*procedure.StepContext)
	defer func() {
		*m = procedure.StepContext{}
		stepContexts.Put(m)
	}()
	for {
		r.fillStepContext(m, now, t, last)
		next := t.procedure.Step(m)
		r.applyStepOutput(t, m)
		if _, waits := next.(procedure.KeepWaiting); !waits {
			r.abandonAction(t)
		}
		if _, asks := next.(procedure.AskPeer); !asks {
			t.returnSlot()
		}
		if end, isOver := next.(procedure.Finish); isOver {
			r.endTask(t, end)
			return
		}
		if !r.mustEnd(t, m) {
			r.executeAction(t, m.Stamped(next))
			r.tasks.schedule(now, t)
			return
		}
		last = r.failAction(t, m)
	}
}

func (r *Replica) fillStepContext(m *procedure.StepContext, now time.Duration, t *Task, last procedure.ActionResult) {
	r.tasks.steps++
	*m = procedure.StepContext{Settings: &r.settings.Procedures, Now: now, Number: r.tasks.steps, Result: last, Ended: r.endCause(now, t), Confirmations: &r.tasks.confirmations}
	switch {
	case r.state == stateServing:
		m.View, m.MembershipView = r.driver.View(), r.driver.MembershipView(now)
	case t == r.replacement && last.IsDue:
		m.LeaderContacts, r.leaderContacts = r.leaderContacts, nil
		m.MayGetHeartbeatSoon = r.share != nil && len(r.share.Host.Load().Unasked) > 0
	}
}

func (r *Replica) applyStepOutput(t *Task, m *procedure.StepContext) {
	t.alarm, t.isLasting = m.Alarm, m.IsLasting
	if m.Deadline > 0 {
		t.deadline = m.Deadline
	}
	for _, event := range m.Events {
		r.postToDriver(event)
	}
	for _, note := range m.LogLines {
		r.env.Log(note, nil)
	}
	switch {
	case m.BlockedReason == nil:
	case r.state == stateServing:
		r.blockedReason = *m.BlockedReason
	case t == r.replacement:
		r.ShowInactive(r.LastStatus(), proto.CauseRepairing, *m.BlockedReason)
	}
}

// postToDriver leaves an event for the driver's next step, where it comes before those of the inbox.
func (r *Replica) postToDriver(event core.Event) {
	if r.state == stateServing {
		r.tasks.events = append(r.tasks.events, event)
		return
	}
	r.refuseEvent(event, proto.StoppedError(r.ID(), proto.ErrRepairing))
}

func (r *Replica) abandonAction(t *Task) {
	t.serial++
	if t.abandon != nil {
		t.abandon()
		t.abandon = nil
	}
}

func (r *Replica) endTask(t *Task, end procedure.Finish) {
	q := &r.tasks
	t.isOver = true
	if q.over++; 2*q.over > len(q.running) {
		q.running, q.over = slices.DeleteFunc(q.running, func(t *Task) bool { return t.isOver }), 0
	}
	t.done(end.Result, end.Err)
}

// executeAction begins an action. Its outcome arrives as a taskEvent.
func (r *Replica) executeAction(t *Task, next procedure.Action) {
	if next == (procedure.KeepWaiting{}) || next == (procedure.Pause{}) {
		return
	}
	t.action = next
	serial := t.serial
	report := func(o procedure.ActionResult) { _ = r.postToTask(taskEvent{t, serial, o}) }
	if a, ok := next.(procedure.Await); ok {
		r.beginAwait(t, a, report)
		return
	}
	if a, ok := next.(procedure.AskDriver); ok {
		isAnswered := false
		r.postToDriver(a.Event(func(index proto.Index, err error) {
			isAnswered = true
			report(procedure.ActionResult{Index: index, Err: err})
		}))
		t.isAChange, t.abandon = a.IsAChange, func() {
			if a.Cancel != nil && !isAnswered {
				r.postToDriver(a.Cancel)
			}
		}
		return
	}
	ctx, cancel := context.WithCancel(t.ctx)
	t.isAChange, t.abandon = false, cancel
	switch a := next.(type) {
	case procedure.AskPeer:
		t.isAChange = true
		if a.Request.To == r.ID() && a.Request.Kind == proto.ForwardFound {
			r.postToDriver(&core.RequestReceived{Request: a.Request, Respond: func(response proto.PeerResponse, err error) {
				answer, _ := response.(*proto.ForwardResponse)
				report(procedure.ActionResult{Response: answer, Err: err})
			}})
			return
		}
		r.askPeer(ctx, a, report)
	case procedure.AskAdmit:
		r.env.Run(Job{JobAdmit, func() core.Event { report(procedure.ActionResult{Err: r.admit(ctx, a.Request)}); return nil }})
	case procedure.CheckFiles:
		r.env.Run(Job{JobCheckFiles, func() core.Event {
			report(procedure.ActionResult{Err: r.checkOwnCopy(ctx, a.MaxAge)})
			return nil
		}})
	default:
		do := r.directoryWork(ctx, next)
		r.env.Run(Job{r.directoryJobKind(), func() core.Event { report(procedure.ActionResult{Err: do()}); return nil }})
	}
}

// askPeer makes a call, whose result counts for its address unless the caller has given up.
func (r *Replica) askPeer(ctx context.Context, a procedure.AskPeer, report func(procedure.ActionResult)) {
	peer := a.Request.To
	if a.Address != "" {
		r.Routes.Name(map[proto.NodeID]proto.Candidates{peer: {First: a.Address}})
	}
	address := r.Routes.Begin(peer)
	r.env.Call(ctx, a, func(response *proto.ForwardResponse, err error) {
		switch {
		case response != nil && response.Code == proto.CodeWrongCluster:
			r.Routes.NoteResult(peer, address, proto.ErrWrongCluster)
		case ctx.Err() == nil:
			r.Routes.NoteResult(peer, address, err)
		}
		report(procedure.ActionResult{Response: response, Err: err})
	})
}

// admit asks the application whether a node may join or come back. Without Config.Admit, only an id that the cluster lists may.
func (r *Replica) admit(ctx context.Context, ask proto.JoinRequest) error {
	switch {
	case r.settings.Admit == nil && ask.Current != nil:
		return nil
	case r.settings.Admit == nil:
		return fmt.Errorf("%w: %s is no member, and node %s admits only members: add it (raftctl add or EnsureMember), or set Config.Admit on all members",
			proto.ErrNotAccepted, ask.Member.ID, r.ID())
	}
	err := errors.New("Config.Admit panicked")
	if panicked := guard.Do("Config.Admit", func() { err = guard.Error(r.settings.Admit(ctx, ask)) }); panicked != nil {
		r.ReportPanic(panicked)
	}
	if err != nil {
		return fmt.Errorf("%w: %s may not join: %v", proto.ErrNotAccepted, ask.Member.ID, err)
	}
	return nil
}

// refuseTaskEvents ends the waits of tasks whose events no driver will handle.
func (r *Replica) refuseTaskEvents(cause error) {
	events := r.tasks.events
	r.tasks.events = nil
	for _, event := range events {
		r.refuseEvent(event, proto.StoppedError(r.ID(), cause))
	}
}

// interruptTasks steps the tasks whose contexts have ended. A replica that has stopped ends all of them.
func (r *Replica) interruptTasks(now time.Duration) {
	var closed error
	if r.state == stateStopped {
		closed = proto.StoppedError(r.ID(), r.StopCause())
	}
	r.deliver(now, r.tasks.dequeueUpdates(closed))
	for _, t := range slices.Clone(r.tasks.running) {
		r.stepIfEnded(now, t)
	}
}
