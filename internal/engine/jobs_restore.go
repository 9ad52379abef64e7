package engine

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
)

// A job reads the state without asking the node, so none may run while the state machine tries a backup.

var errMayMisread = fmt.Errorf("%w: the job of the command may have read a backup that was only being tried", proto.ErrNotAccepted)

// CheckJob returns an error if ctx is that of a job whose commands are refused.
func (n *Node) CheckJob(ctx context.Context) error {
	if job := n.jobIn(ctx); job != nil && job.mayMisread.Load() {
		return errMayMisread
	}
	return nil
}

// jobEndTimeouts is for how many election timeouts a restore waits for jobs to return. One of them may wait for the restore.
const jobEndTimeouts = 10

// interruptJobs ends the jobs, and starts none until resume is called. A job that makes the call itself cannot read
// meanwhile, and would only make it again. So it goes on, and the commands of its other goroutines are refused until resume.
func (n *Node) interruptJobs(ctx context.Context) (resume func()) {
	n.mu.Lock()
	if n.restores++; n.restores == 1 {
		n.restoresEnded = make(chan struct{})
	}
	jobs := slices.Collect(maps.Keys(n.jobs))
	n.mu.Unlock()

	var caller *runningJob
	own := goroutineName()
	for _, job := range jobs {
		if hasEnded := job.mayMisread.Swap(true); !hasEnded && job.goroutine == own {
			caller = job
		} else {
			job.end()
		}
	}
	n.awaitJobs(ctx, slices.DeleteFunc(jobs, func(job *runningJob) bool { return job.goroutine == own }))

	return func() {
		isTrying := caller != nil && slices.Contains(n.Status().Causes, proto.CauseRestoring) // a trial outlasts a cancelled call
		n.mu.Lock()
		defer n.mu.Unlock()
		if n.restores--; n.restores == 0 {
			close(n.restoresEnded)
			n.restoresEnded = nil
		}
		if caller != nil && (isTrying || n.restores > 0) {
			caller.end()
		} else if caller != nil {
			caller.mayMisread.Store(false)
		}
	}
}

// awaitJobs waits for jobs to return. It leaves at least half of the time of ctx to the restore.
func (n *Node) awaitJobs(ctx context.Context, jobs []*runningJob) {
	timeout := jobEndTimeouts * n.settings.ElectionTimeout
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	waiting, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for _, job := range jobs {
		select {
		case <-job.returned:
		case <-waiting.Done():
		}
	}
}

// goroutineName returns what a stack trace calls the present goroutine. A context cannot tell whether a job makes a
// call: the job may use another one, and may pass its own to other goroutines.
func goroutineName() string {
	trace := make([]byte, 64)
	name, _, _ := bytes.Cut(trace[:runtime.Stack(trace, false)], []byte(" ["))
	return string(name)
}
