package engine

import (
	"context"
	"errors"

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
		if leadership.IsSelf {
			n.runJob(ctx, leadership.Term, job)
		}
	}
	return n.Replica.StoppedWaiting(ctx)
}

// jobOf is the key of the term to which a context binds the commands of one node.
type jobOf struct{ node *Node }

// runningJob is one run of a job.
type runningJob struct {
	term proto.Term
	end  func()
}

// runJob runs a job, and returns once both the job and its context have ended.
func (n *Node) runJob(ctx context.Context, term proto.Term, job func(context.Context)) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, jobOf{n}, term))
	running := &runningJob{term: term, end: func() { cancel(jobEnded{n}) }}
	defer running.end()
	n.mu.Lock()
	n.jobs[running] = true
	n.endJobs()
	n.mu.Unlock()
	defer func() {
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.jobs, running)
	}()
	_, err := n.Replica.Read(ctx, proto.ReadOptions{Retry: true})
	for errors.Is(err, proto.ErrDiverged) && n.Replica.Pause(ctx, n.settings.ElectionTimeout) { // it may agree again within its term
		_, err = n.Replica.Read(ctx, proto.ReadOptions{Retry: true})
	}
	if err == nil && ctx.Err() == nil {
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

// BoundTerm returns the only term in which a command with ctx may enter the log, or 0 if any will do.
func (n *Node) BoundTerm(ctx context.Context) proto.Term {
	if !n.hasJobs.Load() {
		return 0
	}
	term, _ := ctx.Value(jobOf{n}).(proto.Term)
	return term
}
