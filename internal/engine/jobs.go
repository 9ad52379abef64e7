package engine

import (
	"context"
	"errors"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// WhileLeading is raft.Node.WhileLeading.
func (n *Node) WhileLeading(ctx context.Context, job func(context.Context)) error {
	if job == nil {
		return errors.New("raft: WhileLeading was given no job")
	}
	n.hasJobs.Store(true)
	watching, cancel := context.WithCancel(ctx)
	defer cancel()
	for leadership := range WatchLeader(watching, n, func(l replica.Leadership) replica.Leadership { return l }) {
		for isDue := leadership.IsSelf; isDue; {
			isDue = n.runJob(ctx, leadership.Term, job)
		}
	}
	return n.StoppedWaiting(ctx)
}

// jobOf is the key of the job to which a context binds the commands of one node.
type jobOf struct{ node *Node }

// runningJob is one run of a job.
type runningJob struct {
	term      proto.Term
	goroutine string // that runs the function
	end       func()
	returned  chan struct{} // closed once the function has returned, or is not going to be called

	// mayMisread is set before the state machine gets a state that is only being tried. No command of the job is taken
	// then, because it may rest on that state.
	mayMisread atomic.Bool
}

// runJob runs a job, and returns once both the job and its context have ended. It reports whether a restore has ended them.
func (n *Node) runJob(ctx context.Context, term proto.Term, job func(context.Context)) (isInterrupted bool) {
	running := &runningJob{term: term, goroutine: goroutineName(), returned: make(chan struct{})}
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
		if _, err := n.Read(ctx, proto.ReadOptions{Retry: true}); err == nil && ctx.Err() == nil {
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

// BoundTerm returns the only term in which a command with ctx may enter the log, or 0 if any will do.
func (n *Node) BoundTerm(ctx context.Context) proto.Term {
	if job := n.jobIn(ctx); job != nil {
		return job.term
	}
	return 0
}
