package raft

import (
	"runtime"
	"sync/atomic"

	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/workpool"
)

// runner provides the goroutines for the turns of a loop and for its applier.
type runner interface {
	// serve calls turn after each call of wake, until it returns false.
	serve(turn func() (goesOn bool))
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

func (r *ownRunner) serve(turn func() bool) {
	for goesOn := true; goesOn; goesOn = turn() {
		<-r.woken
		if r.loop.replica.IsCrowded() {
			runtime.Gosched() // callers that were just answered may leave more for this batch
		}
	}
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

// pooledRunner borrows the workers of a host.
type pooledRunner struct {
	loop      *loop
	isCrowded atomic.Bool // at the last turn
	turns     workpool.Task
	applier   *workpool.Task // one for each disk, because a state machine that exits its goroutine ends it
	task      replica.ApplyTask
}

func (r *pooledRunner) serve(turn func() bool) {
	ended, replica := make(chan struct{}), r.loop.replica
	r.turns.Start(func() bool {
		if !turn() {
			close(ended)
			return false
		}
		if isCrowded := replica.IsCrowded(); isCrowded != r.isCrowded.Load() {
			r.isCrowded.Store(isCrowded)
		}
		return true
	})
	<-ended
}

func (r *pooledRunner) wake() {
	if r.isCrowded.Load() {
		r.turns.Wake(workpool.Yielding)
	} else {
		r.turns.Wake(workpool.InTurn)
	}
}

func (r *pooledRunner) beginApplying() {
	r.applier = &workpool.Task{Pool: r.turns.Pool}
	r.applier.Start(func() bool {
		defer r.loop.workers.Done()
		task := r.task
		r.task = replica.ApplyTask{} // first, because the next one may come before Apply returns
		r.loop.replica.Apply(task)
		return true
	})
}

func (r *pooledRunner) apply(task replica.ApplyTask) {
	r.loop.workers.Add(1)
	r.task = task
	r.applier.Wake(workpool.Next)
}

func (r *pooledRunner) endApplying() {}
