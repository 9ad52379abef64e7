package raft

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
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
// [Node.Restore] ends the job in the same way before the state machine tries a backup. If the restore fails, the job
// starts again in the same term.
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
		for isDue := leadership.IsSelf; isDue; {
			isDue = n.runJob(ctx, leadership.Term, job)
		}
	}
	return n.stoppedWaiting(ctx)
}

// jobOf is the key of the job to which a context binds the commands of one node.
type jobOf struct{ node *Node }

// runningJob is one run of a job.
type runningJob struct {
	term     Term
	end      func()
	returned chan struct{} // closed once the function has returned, or is not going to be called

	// mayMisread is set before the state machine gets a state that is only being tried. No command of the job is taken
	// then, because it may rest on that state.
	mayMisread atomic.Bool
}

// runJob runs a job, and returns once both the job and its context have ended. It reports whether a restore has ended them.
func (n *Node) runJob(ctx context.Context, term Term, job func(context.Context)) (isInterrupted bool) {
	running := &runningJob{term: term, returned: make(chan struct{})}
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, jobOf{n}, running))
	running.end = func() { cancel(jobEnded{n}) }
	defer running.end()
	if !n.addJob(ctx, running) {
		return false
	}
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.jobs, running)
	}()
	func() {
		defer close(running.returned)
		if _, err := n.Read(ctx, ReadOptions{Retry: true}); err == nil && ctx.Err() == nil {
			job(ctx)
		}
	}()
	<-ctx.Done() // the job may have left goroutines that use it
	return running.mayMisread.Load()
}

// addJob lists a job once no restore is under way. It returns false if ctx ends first.
func (n *Node) addJob(ctx context.Context, job *runningJob) bool {
	for ctx.Err() == nil {
		n.mu.Lock()
		restores := n.restoresEnded
		if restores == nil {
			n.jobs[job] = true
			n.endJobs()
		}
		n.mu.Unlock()
		if restores == nil {
			return true
		}
		select {
		case <-restores:
		case <-ctx.Done():
		}
	}
	return false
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

// jobIn returns the job of this node that ctx belongs to, or nil.
func (n *Node) jobIn(ctx context.Context) *runningJob {
	if !n.hasJobs.Load() {
		return nil
	}
	job, _ := ctx.Value(jobOf{n}).(*runningJob)
	return job
}

// boundTerm returns the only term in which a command with ctx may enter the log, or 0 if any will do.
func (n *Node) boundTerm(ctx context.Context) Term {
	if job := n.jobIn(ctx); job != nil {
		return job.term
	}
	return 0
}

var errMayMisread = fmt.Errorf("%w: the job of the command may have read a backup that was only being tried", ErrNotAccepted)

// jobEndTimeouts is for how many election timeouts a restore waits for jobs to return. One of them may be its caller.
const jobEndTimeouts = 10

// interruptJobs ends the jobs before a backup is tried, and starts none until resume is called. The job that ctx
// belongs to goes on, because it waits for the restore. Its commands are refused meanwhile.
func (n *Node) interruptJobs(ctx context.Context) (resume func()) {
	caller := n.jobIn(ctx)
	n.mu.Lock()
	if n.restores++; n.restores == 1 {
		n.restoresEnded = make(chan struct{})
	}
	jobs := slices.Collect(maps.Keys(n.jobs))
	n.mu.Unlock()

	callerGoesOn := caller != nil && !caller.mayMisread.Swap(true)
	jobs = slices.DeleteFunc(jobs, func(job *runningJob) bool { return job == caller })
	for _, job := range jobs {
		job.mayMisread.Store(true)
		job.end()
	}
	waiting, cancel := context.WithTimeout(ctx, jobEndTimeouts*n.config.ElectionTimeout)
	defer cancel()
	for _, job := range jobs {
		select {
		case <-job.returned:
		case <-waiting.Done():
		}
	}

	return func() {
		isTrying := callerGoesOn && slices.Contains(n.Status().Causes, CauseRestoring) // a trial outlasts a cancelled call
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.restores--; n.restores == 0 {
			close(n.restoresEnded)
			n.restoresEnded = nil
		}
		if callerGoesOn && (isTrying || n.restores > 0) {
			caller.end()
		} else if callerGoesOn {
			caller.mayMisread.Store(false)
		}
	}
}
