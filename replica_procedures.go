package raft

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// A replica steps its procedures in its turns, and carries out their actions.

// task is a procedure that a replica runs for a caller, or for itself.
type task struct {
	// Immutable.
	procedure procedure
	ctx       context.Context // the caller's; its values reach the transport and Config.Admit
	done      func(Result, error)

	isClaimed atomic.Bool // by its first step, or by a caller that leaves before that

	// Owned by the turns.
	serial    int    // of the action under way; results of earlier ones are dropped
	abandon   func() // ends that action; nil: none is under way
	isAChange bool   // that action may change something
	isLasting bool
	alarm     time.Duration // 0: none
	deadline  time.Duration // 0: none
	isOver    bool
}

// taskEvent is news for a task: it is to begin, its context has ended, or an action has an outcome.
type taskEvent struct {
	task   *task
	serial int // of that action; 0 for the others
	actionResult
}

// tasks are the procedures of a replica.
type tasks struct {
	running []*task
	over    int           // how many of them have ended
	alarm   time.Duration // none of them is due before
	events  []driverEvent // that they have for the driver

	hasNews atomic.Bool
	mu      sync.Mutex // guards what follows
	news    []taskEvent
	closed  error // why the replica has stopped
}

// begin has a procedure run, and calls done with its result. done must not block. If the replica has
// stopped, done is called at once. Any goroutine may call begin.
func (r *replica) begin(ctx context.Context, p procedure, done func(Result, error)) *task {
	t := &task{procedure: p, ctx: ctx, done: done}
	if err := r.postToTask(taskEvent{task: t}); err != nil {
		done(Result{}, err)
	}
	return t
}

// beginOwn begins a procedure that belongs to the present disk.
func (r *replica) beginOwn(p procedure) *task { return r.begin(r.jobs, p, func(Result, error) {}) }

// interrupt tells a task that its context has ended. It reports whether done is still called: not if the
// task has not begun, because the replica may never turn. Any goroutine may call it.
func (r *replica) interrupt(t *task) bool {
	if r.tasks.closedBecause() == nil && t.isClaimed.CompareAndSwap(false, true) {
		return false
	}
	_ = r.postToTask(taskEvent{task: t, serial: -1}) // a replica that stops ends its tasks anyway
	return true
}

func (r *replica) postToTask(e taskEvent) error {
	q := &r.tasks
	q.mu.Lock()
	err := q.closed
	if err == nil {
		q.news = append(q.news, e)
		q.hasNews.Store(true)
	}
	isFirst := len(q.news) == 1
	q.mu.Unlock()
	if isFirst {
		r.env.wake()
	}
	return err
}

func (q *tasks) closedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// takeNews returns the news. If closed is not nil, no more are accepted.
func (q *tasks) takeNews(closed error) []taskEvent {
	q.mu.Lock()
	defer q.mu.Unlock()
	news := q.news
	q.news, q.closed = nil, closed
	q.hasNews.Store(false)
	return news
}

// stepTasks steps the tasks that have news, or are due.
func (r *replica) stepTasks(now time.Duration) {
	q := &r.tasks
	if q.hasNews.Load() {
		r.deliver(now, q.takeNews(nil))
	}
	if now < q.alarm {
		return
	}
	q.alarm = noAlarm
	for _, t := range slices.Clone(q.running) {
		if r.stepIfEnded(now, t); !t.isOver && t.alarm > 0 && now >= t.alarm {
			r.stepTask(now, t, actionResult{isDue: true})
		}
		q.schedule(now, t)
	}
}

func (r *replica) deliver(now time.Duration, news []taskEvent) {
	for _, e := range news {
		switch t := e.task; {
		case t.isOver:
		case e.serial < 0:
			r.stepIfEnded(now, t)
		case e.serial == 0 && t.isClaimed.CompareAndSwap(false, true):
			r.tasks.running = append(r.tasks.running, t)
			r.stepTask(now, t, actionResult{})
		case e.serial > 0 && e.serial == t.serial:
			t.abandon()
			t.abandon = nil
			r.stepTask(now, t, e.actionResult)
		}
	}
}

func (q *tasks) schedule(now time.Duration, t *task) {
	if !t.isOver && t.alarm > 0 {
		q.alarm = min(q.alarm, t.alarm)
	}
	if !t.isOver && t.deadline > now {
		q.alarm = min(q.alarm, t.deadline)
	}
}

// endOf returns moment.ended for a task.
func (r *replica) endOf(now time.Duration, t *task) error {
	switch {
	case r.state == stateStopped:
		return stoppedBy(r.id(), r.stopCause())
	case t.serial > 0 && t.ctx.Err() != nil: // the caller has looked before the first action
		return contextError(t.ctx)
	case t.deadline > 0 && now >= t.deadline:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// stepIfEnded abandons the action or the pause of a task whose caller has stopped waiting.
func (r *replica) stepIfEnded(now time.Duration, t *task) {
	m := moment{ended: r.endOf(now, t)}
	if !t.isOver && r.mustEnd(t, &m) {
		r.stepTask(now, t, r.failAction(t, &m))
	}
}

func (r *replica) mustEnd(t *task, m *moment) bool {
	return m.ended != nil && (!t.isLasting || r.state == stateStopped)
}

// failAction abandons the action under way, if there is one, and returns its outcome.
func (r *replica) failAction(t *task, m *moment) actionResult {
	mayTakeEffect := t.abandon != nil && t.isAChange
	if r.abandonAction(t); mayTakeEffect {
		return actionResult{err: &OutcomeUnknownError{Cause: m.ended}, isAbandoned: true}
	}
	return actionResult{err: m.refusal()}
}

// stepTask steps a procedure until it has ended, or waits for something.
func (r *replica) stepTask(now time.Duration, t *task, last actionResult) {
	for {
		m := r.moment(now, t, last)
		next := t.procedure.step(m)
		r.takeResults(t, m)
		if _, waits := next.(keepWaiting); !waits {
			r.abandonAction(t)
		}
		if end, isOver := next.(finish); isOver {
			r.endTask(t, end)
			return
		}
		if !r.mustEnd(t, m) {
			r.carryOutAction(t, next)
			r.tasks.schedule(now, t)
			return
		}
		last = r.failAction(t, m)
	}
}

func (r *replica) moment(now time.Duration, t *task, last actionResult) *moment {
	m := &moment{procedureSettings: &r.settings.procedures, now: now, last: last, ended: r.endOf(now, t)}
	switch {
	case r.state == stateServing:
		m.view, m.standing = r.driver.view(), r.driver.standing(now)
	case t == r.replacement && last.isDue:
		m.callers, r.callers = r.callers, nil
	}
	return m
}

func (r *replica) takeResults(t *task, m *moment) {
	t.alarm, t.isLasting = m.alarm, m.isLasting
	if m.deadline > 0 {
		t.deadline = m.deadline
	}
	for _, event := range m.events {
		r.tellDriver(event)
	}
	for _, note := range m.notes {
		r.env.note(note, nil)
	}
	if m.hindrance != nil && r.state == stateServing {
		r.hindrance = *m.hindrance
	}
}

// tellDriver leaves an event for the driver's next step, where it comes before those of the inbox.
func (r *replica) tellDriver(event driverEvent) {
	if r.state == stateServing {
		r.tasks.events = append(r.tasks.events, event)
		return
	}
	r.refuseEvent(event, stoppedBy(r.id(), errRepairing))
}

func (r *replica) abandonAction(t *task) {
	if t.serial++; t.abandon != nil {
		t.abandon()
		t.abandon = nil
	}
}

func (r *replica) endTask(t *task, end finish) {
	q := &r.tasks
	t.isOver = true
	if q.over++; 2*q.over > len(q.running) {
		q.running, q.over = slices.DeleteFunc(q.running, func(t *task) bool { return t.isOver }), 0
	}
	t.done(end.result, end.err)
}

// carryOutAction begins an action. Its outcome comes as news.
func (r *replica) carryOutAction(t *task, next action) {
	if next == (keepWaiting{}) || next == (pause{}) {
		return
	}
	serial := t.serial
	report := func(o actionResult) { _ = r.postToTask(taskEvent{t, serial, o}) }
	if a, ok := next.(askDriver); ok {
		isAnswered := false
		r.tellDriver(a.event(func(index Index, err error) { isAnswered = true; report(actionResult{index: index, err: err}) }))
		t.isAChange, t.abandon = a.isAChange, func() {
			if a.cancel != nil && !isAnswered {
				r.tellDriver(a.cancel)
			}
		}
		return
	}
	ctx, cancel := context.WithCancel(t.ctx)
	t.isAChange, t.abandon = false, cancel
	switch a := next.(type) {
	case askPeer:
		t.isAChange = true
		r.env.call(ctx, a, func(response *ForwardResponse, err error) { report(actionResult{response: response, err: err}) })
	case askAdmit:
		r.env.run(job{jobAdmit, func() driverEvent { report(actionResult{err: r.admit(ctx, a.request)}); return nil }})
	case checkFiles:
		r.env.run(job{jobCheckFiles, func() driverEvent { report(actionResult{err: r.checkOwnCopy(ctx, a.maxAge)}); return nil }})
	default:
		do := r.directoryWork(ctx, next)
		r.env.run(job{r.directoryJobKind(), func() driverEvent { report(actionResult{err: do()}); return nil }})
	}
}

// admit asks the application whether a node may join or come back.
func (r *replica) admit(ctx context.Context, ask JoinRequest) error {
	if r.settings.admit == nil {
		return fmt.Errorf("%w: node %s takes in nobody who asks: set Config.Admit on all members, or add %s with AddVoter", ErrNotAccepted, r.id(), ask.Member.ID)
	}
	if err := r.settings.admit(ctx, ask); err != nil {
		return fmt.Errorf("%w: %s may not join: %v", ErrNotAccepted, ask.Member.ID, err)
	}
	return nil
}

// refuseTaskEvents ends the waits of tasks whose events no driver will handle.
func (r *replica) refuseTaskEvents(cause error) {
	events := r.tasks.events
	r.tasks.events = nil
	r.refuse(dequeued{events: events}, cause)
}

// interruptTasks steps the tasks whose contexts have ended. A replica that has stopped ends all of them.
func (r *replica) interruptTasks(now time.Duration) {
	var closed error
	if r.state == stateStopped {
		closed = stoppedBy(r.id(), r.stopCause())
	}
	r.deliver(now, r.tasks.takeNews(closed))
	for _, t := range slices.Clone(r.tasks.running) {
		r.stepIfEnded(now, t)
	}
}
