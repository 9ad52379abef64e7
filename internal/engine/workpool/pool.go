// Package workpool runs many short tasks on few goroutines. A goroutine for each task would cost a switch and a cold
// stack for each run.
//
// A task may block, and holds up no other: while any task is queued, one worker is on its way to the queue. That worker
// gets a processor only if one is free or a task blocks, so the pool needs neither a size nor a timer.
package workpool

import (
	"runtime"
	"sync"
	"time"
)

// maxIdle is how many workers wait for work. Others end.
const maxIdle = 32

// maxShift is how many tasks a worker runs before the next one takes over. Otherwise each worker would use up its time slice
// under a long backlog, and bring in another. The goroutines of connections would wait for them all, and peers would miss the host.
const maxShift = 64

// maxShiftTime ends a shift sooner, because a task may take ten times as long when its data is not in the processor's cache.
const maxShiftTime = 2 * time.Millisecond

// Pool is a queue of tasks, and the workers that run them. The zero value is ready to use.
type Pool struct {
	workers sync.WaitGroup

	mu          sync.Mutex // guards what follows, and the state of the tasks
	first, last *Task
	later       []*Task     // woken as [Later], in order
	passed      int         // tasks that have run since one of those was queued
	isComing    bool        // a worker is on its way to the queue
	idle        []chan bool // each gets whether its worker is to yield first
	isClosed    bool
}

// Task is work that runs once after any number of calls of [Task.Wake], and never twice at a time.
// Until [Task.Start] it only remembers them.
type Task struct {
	Pool *Pool

	work    Work
	next    *Task
	isDue   bool
	isLater bool // it is among those of the pool, and has not run since
	isFree  bool // it has started and has not ended, and is neither queued nor running
}

// Work is what a task does. It is an interface, because a closure would be one more cache miss in each run.
type Work interface {
	Run() (goesOn bool)
}

// Urgency says when a task is to run.
type Urgency uint8

const (
	InTurn   Urgency = iota // after the tasks that are queued
	Next                    // before them, because its data are in the processor's cache
	Yielding                // like InTurn, and a worker that is woken for it lets other goroutines run first
	Later                   // once no other task is queued, or maxPassed others have run since the last such task
)

// maxPassed is far more than the runs that follow from one, so tasks that are woken as [Later] cannot overload a pool.
const maxPassed = 64

// Start lets the task run, until its work returns false or does not return. Only then may Start be called again.
func (t *Task) Start(w Work) {
	t.Pool.mu.Lock()
	t.work, t.isFree = w, true
	t.Pool.queueIfDue(t, InTurn)
	t.Pool.unlock(false)
}

// Wake has the task run soon. Any goroutine may call it.
func (t *Task) Wake(u Urgency) {
	t.Pool.mu.Lock()
	switch p := t.Pool; {
	case u != Later || p.first == nil && len(p.later) == 0:
		t.isDue = true
		p.queueIfDue(t, u)
	case !t.isDue && !t.isLater:
		t.isLater, p.later = true, append(p.later, t)
	}
	t.Pool.unlock(u == Yielding)
}

// admitLater queues a task that was woken as [Later], if it is time for one. Called with mu held.
func (p *Pool) admitLater() {
	for len(p.later) > 0 && (p.first == nil || p.passed >= maxPassed) {
		t := p.later[0]
		p.later[0], p.later = nil, p.later[1:]
		if t.isLater {
			t.isDue, p.passed = true, 0
			p.queueIfDue(t, InTurn)
		}
	}
}

// queueIfDue is called with mu held.
func (p *Pool) queueIfDue(t *Task, u Urgency) {
	if !t.isDue || !t.isFree {
		return
	}
	t.isFree = false
	switch {
	case p.first == nil:
		p.first, p.last = t, t
	case u == Next:
		p.first, t.next = t, p.first
	default:
		p.last.next, p.last = t, t
	}
}

// unlock unlocks mu, and makes sure that a worker comes for the queued tasks.
func (p *Pool) unlock(yields bool) {
	p.admitLater()
	if p.first == nil || p.isComing {
		p.mu.Unlock()
		return
	}
	p.isComing = true
	var calls chan bool
	if n := len(p.idle); n > 0 {
		calls, p.idle = p.idle[n-1], p.idle[:n-1]
	} else {
		calls = p.addWorker()
	}
	p.mu.Unlock()
	calls <- yields
}

func (p *Pool) addWorker() chan bool {
	calls := make(chan bool, 1)
	p.workers.Go(func() {
		for yields := range calls {
			if yields {
				runtime.Gosched()
			}
			p.drain(calls)
		}
	})
	return calls
}

// drain runs tasks until none is queued, or its shift is over. It then makes its worker idle, or ends it.
func (p *Pool) drain(calls chan bool) {
	began := time.Now()
	p.mu.Lock()
	p.isComing = false
	for runs := 0; p.first != nil && runs < maxShift && (runs == 0 || time.Since(began) < maxShiftTime); runs++ {
		t := p.first
		p.first, t.next, t.isDue, t.isLater = t.next, nil, false, false
		p.passed++
		p.unlock(true)
		goesOn := t.work.Run()
		p.mu.Lock()
		t.isFree = goesOn
		p.queueIfDue(t, InTurn)
	}
	if p.first == nil {
		p.last = nil
	}
	if p.isClosed || len(p.idle) == maxIdle {
		close(calls)
	} else {
		p.idle = append(p.idle, calls)
	}
	p.unlock(true)
}

// Close waits for the tasks that are queued or running, and ends the workers. No task may become due after that.
func (p *Pool) Close() {
	p.mu.Lock()
	for _, calls := range p.idle {
		close(calls)
	}
	p.idle, p.isClosed = nil, true
	p.mu.Unlock()
	p.workers.Wait()
}
