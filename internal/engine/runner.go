package engine

import (
	"runtime"
	"sync/atomic"

	"github.com/raft/raft/internal/engine/workpool"
	"github.com/raft/raft/internal/replica"
)

// runner provides the goroutines for the turns of a loop and for its applier.
type runner interface {
	// serve turns the loop after each call of wake, until the replica has stopped. It then calls ended, which may
	// block. It may return before that.
	serve(ended func())
	wake()

	// These frame the work on one disk. Tasks come one at a time, and count among the workers of the loop.
	beginApplying()
	apply(replica.ApplyTask)
	endApplying()
}

// ownRunner has one goroutine for the turns, and one for the applier.
type ownRunner struct {
	loop    *loop
	woken   chan struct{} // holds one token while a turn is due
	applies chan replica.ApplyTask
}

func (r *ownRunner) serve(ended func()) {
	for goesOn := true; goesOn; goesOn = r.loop.turn() {
		<-r.woken
		if r.loop.replica.IsCrowded() {
			runtime.Gosched() // callers that were just answered may leave more for this batch
		}
	}
	ended()
}

func (r *ownRunner) wake() {
	select {
	case r.woken <- struct{}{}:
	default:
	}
}

func (r *ownRunner) beginApplying() {
	r.applies = make(chan replica.ApplyTask, 1)
	r.loop.workers.Go(func() {
		for task := range r.applies {
			r.loop.replica.Apply(task)
		}
	})
}

func (r *ownRunner) apply(task replica.ApplyTask) { r.applies <- task }
func (r *ownRunner) endApplying()                 { close(r.applies) }

// pooledRunner borrows the workers of a host, so an idle replica has no goroutine.
type pooledRunner struct {
	loop      *loop
	turns     workpool.Task
	isCrowded atomic.Bool // at the last turn
	applier   pooledApplier
	ended     func()
}

func newPooledRunner(l *loop, pool *workpool.Pool) *pooledRunner {
	r := &pooledRunner{loop: l}
	r.turns.Pool, r.applier.runs.Pool, r.applier.loop = pool, pool, l
	r.applier.runs.Start(&r.applier)
	return r
}

func (r *pooledRunner) serve(ended func()) {
	r.ended = ended
	r.turns.Start(r)
}

// Run makes one turn.
func (r *pooledRunner) Run() (goesOn bool) {
	if !r.loop.turn() {
		go r.ended()
		return false
	}
	if isCrowded := r.loop.replica.IsCrowded(); isCrowded != r.isCrowded.Load() {
		r.isCrowded.Store(isCrowded)
	}
	return true
}

func (r *pooledRunner) wake() {
	switch {
	case r.loop.replica.CanWait():
		r.turns.Wake(workpool.Later)
	case r.isCrowded.Load():
		r.turns.Wake(workpool.Yielding)
	default:
		r.turns.Wake(workpool.InTurn)
	}
}

func (r *pooledRunner) apply(task replica.ApplyTask) {
	r.loop.workers.Add(1)
	r.applier.task = task
	r.applier.runs.Wake(workpool.Next)
}

func (r *pooledRunner) beginApplying() {}
func (r *pooledRunner) endApplying()   {}

// pooledApplier holds the one task that may be under way.
type pooledApplier struct {
	loop *loop
	runs workpool.Task
	task replica.ApplyTask
}

// Run carries out the task.
func (a *pooledApplier) Run() (goesOn bool) {
	defer func() {
		if !goesOn { // the state machine has exited the goroutine, and a repair may still bring another disk
			a.runs.Start(a)
		}
		a.loop.workers.Done()
	}()
	task := a.task
	a.task = replica.ApplyTask{} // first, because the next one may come before Apply returns
	a.loop.replica.Apply(task)
	return true
}
