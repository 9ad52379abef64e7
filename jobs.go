package raft

import (
	"context"
	"errors"
)

// WhileLeading runs job once in each term that this node leads. It starts job once the state machine has applied
// all that earlier leaders have committed. Two jobs of one call never overlap: the next waits until the last has
// returned. WhileLeading blocks until ctx ends or the node stops, and its job has returned. It then returns the
// error of ctx, or one that matches [ErrStopped].
//
// The context of a job ends with its term, or with ctx. A command that is proposed on this node with that context,
// or with one derived from it, enters the log in that term or never. It is not forwarded, and a [Session] does
// not retry it. After the term it fails with an error that matches [ErrNotAccepted].
//
// A leader that is cut off learns late that its term has ended, so jobs on two nodes may run at the same time.
// Only their commands exclude each other.
func (n *Node) WhileLeading(ctx context.Context, job func(context.Context)) error {
	if job == nil {
		return errors.New("raft: WhileLeading was given no job")
	}
	n.hasJobs.Store(true)
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for leadership := range n.WatchLeader(watching) {
		if leadership.IsSelf {
			n.runJob(ctx, leadership.Term, job)
		}
	}
	return n.stoppedWaiting(ctx)
}

// termOf is the key of the term to which a context binds the commands of one node.
type termOf struct{ node *Node }

// runningJob is a job whose term has not ended.
type runningJob struct {
	term Term
	end  context.CancelFunc
}

// runJob runs a job, and returns once both the job and its context have ended.
func (n *Node) runJob(ctx context.Context, term Term, job func(context.Context)) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, termOf{n}, term))
	end := func() { cancel(jobEnded{n}) }
	running := &runningJob{term, end}
	n.mu.Lock()
	n.jobs[running] = true
	n.endJobs()
	n.mu.Unlock()
	defer func() {
		end()
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.jobs, running)
	}()
	if _, err := n.Read(ctx, ReadOptions{Retry: true}); err == nil && ctx.Err() == nil {
		job(ctx)
	}
	<-ctx.Done() // the job may have left goroutines that use it
}

// endJobs ends the contexts of the jobs whose term is over. Called with mu held.
func (n *Node) endJobs() {
	present := n.Leader()
	for job := range n.jobs {
		if !present.IsSelf || present.Term != job.term {
			job.end()
		}
	}
}

// boundTerm returns the only term in which a command with ctx may enter the log, or 0 if any will do.
func (n *Node) boundTerm(ctx context.Context) Term {
	if !n.hasJobs.Load() {
		return 0
	}
	term, _ := ctx.Value(termOf{n}).(Term)
	return term
}
