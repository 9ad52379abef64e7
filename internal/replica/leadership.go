package replica

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
)

// What callers know of the leader, and the jobs that run while this node leads.

// knownLeader is the leadership from one change to the next.
type knownLeader struct {
	Leadership
	changed chan struct{} // closed at the next
}

// leaderJobs are the runs of WhileLeading.
type leaderJobs struct {
	exist atomic.Bool // WhileLeading was called, so a context may name a term

	mu      sync.Mutex // guards running, and is held while the known leader changes
	running []*leaderJob
}

type leaderJob struct {
	term proto.Term
	end  func()
}

// Leader returns who leads. Any goroutine may call it.
func (r *Replica) Leader() Leadership { return r.leader.Load().Leadership }

// announce ends the jobs whose term is over, and tells the callers and the env who leads.
func (r *Replica) announce(is Leadership) {
	if was := r.leader.Load(); was.Leadership != is {
		r.leaderJobs.mu.Lock()
		r.leader.Store(&knownLeader{is, make(chan struct{})})
		r.endLeaderJobs()
		r.leaderJobs.mu.Unlock()
		close(was.changed)
	}
	r.env.PublishLeadership(is)
}

// awaitLeader waits until it makes sense to propose again, because this node knows a leader. The leader that was just
// tried gets its next attempt after a pause. awaitLeader returns false if ctx ends or the node stops first.
func (r *Replica) awaitLeader(ctx context.Context, tried Leadership) bool {
	for pause := NoAlarm; ; { // a pause outlasts the loss of that leader, so the last error says that there is none
		present := r.leader.Load()
		switch {
		case present.Leader == "":
		case present.Leadership != tried:
			return true
		default:
			pause = r.settings.Core.HeartbeatInterval
		}
		ended := r.Inbox.Ended // the owner may finish much later, for example if the disk hangs
		if woken := r.env.Wait(pause, present.changed, ctx.Done(), ended); woken != present.changed {
			return woken == nil
		}
	}
}

// WhileLeading runs job in each term that this node leads, until ctx ends or Finish is called. Any goroutine may call it.
func (r *Replica) WhileLeading(ctx context.Context, job func(context.Context)) error {
	if job == nil {
		return errors.New("raft: WhileLeading was given no job")
	}
	r.leaderJobs.exist.Store(true)
	for {
		present := r.leader.Load()
		if present.IsSelf {
			r.runLeaderJob(ctx, present.Term, job)
		}
		if r.env.Wait(NoAlarm, present.changed, ctx.Done(), r.finished) != present.changed {
			return r.StoppedWaiting(ctx)
		}
	}
}

// JobEnded is the cause with which a replica ends the context of a job.
type JobEnded struct{ By *Replica }

func (e JobEnded) Error() string { return fmt.Sprintf("node %s has ended the job", e.By.ID()) }

func (JobEnded) Unwrap() error { return context.Canceled }

// jobOf is the key of the term to which a context binds the commands of one replica.
type jobOf struct{ replica *Replica }

// runLeaderJob runs a job, and returns once both the job and its context have ended.
func (r *Replica) runLeaderJob(ctx context.Context, term proto.Term, job func(context.Context)) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, jobOf{r}, term))
	jobs, this := &r.leaderJobs, &leaderJob{term: term, end: func() { cancel(JobEnded{r}) }}
	defer this.end()
	jobs.mu.Lock()
	jobs.running = append(jobs.running, this)
	r.endLeaderJobs()
	jobs.mu.Unlock()
	defer func() {
		jobs.mu.Lock()
		defer jobs.mu.Unlock()
		jobs.running = slices.DeleteFunc(jobs.running, func(other *leaderJob) bool { return other == this })
	}()
	_, err := r.Read(ctx, proto.ReadOptions{Retry: true})
	for errors.Is(err, proto.ErrDiverged) && r.Pause(ctx, r.settings.Core.ElectionTimeout) { // it may agree again within its term
		_, err = r.Read(ctx, proto.ReadOptions{Retry: true})
	}
	if err == nil && ctx.Err() == nil {
		job(ctx)
	}
	r.env.Wait(NoAlarm, ctx.Done(), nil, nil) // the job may have left goroutines that use it
}

// endLeaderJobs ends the contexts of the jobs whose term is over. Called with their mu held.
func (r *Replica) endLeaderJobs() {
	present := r.Leader()
	for _, job := range r.leaderJobs.running {
		if !present.IsSelf || present.Term != job.term {
			job.end()
		}
	}
}

// BoundTerm returns the only term in which a command with ctx may enter the log, or 0 if any will do.
func (r *Replica) BoundTerm(ctx context.Context) proto.Term {
	if !r.leaderJobs.exist.Load() {
		return 0
	}
	term, _ := ctx.Value(jobOf{r}).(proto.Term)
	return term
}
