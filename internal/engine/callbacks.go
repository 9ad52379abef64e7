package engine

import (
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/guard"
)

// callbacks calls the proposers whose asynchronous commands failed. The applier calls those whose
// commands were applied.
type callbacks struct {
	fail    func(panicked error)
	pending atomic.Int64 // calls that have not begun

	mu      sync.Mutex // guards what follows
	queue   []func()
	running bool          // a goroutine makes the calls
	closed  bool          // the node has stopped
	slowed  chan struct{} // closed when the calls have caught up; nil: no proposer waits
	group   sync.WaitGroup
}

// AwaitCallbacks slows a proposer down while too many callbacks are pending.
func (n *Node) AwaitCallbacks() { n.callbacks.slowDown() }

// add has f called on a goroutine that does nothing else, because neither the loop nor a caller of
// ProposeAsync may run a user's code. close waits for f unless f is added later: a callback that
// proposes again without end must not keep a node from stopping.
func (c *callbacks) add(f func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.pending.Add(1)
	if c.closed {
		go func() {
			defer c.begun()
			c.call(f)
		}()
		return
	}
	c.queue = append(c.queue, f)
	if !c.running {
		c.running = true
		c.group.Go(c.run)
	}
}

// close waits for the calls that were added before it.
func (c *callbacks) close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.group.Wait()
}

// run makes the calls in order, and ends when none is left. If a callback exits the goroutine, as a
// failing assertion of a test does, another one continues with the next.
func (c *callbacks) run() {
	ended := false
	defer func() {
		if !ended {
			c.group.Go(c.run)
		}
	}()
	for {
		c.mu.Lock()
		if c.running = len(c.queue) > 0; !c.running {
			c.queue, ended = nil, true
			c.mu.Unlock()
			return
		}
		call := c.queue[0]
		c.queue[0] = nil
		c.queue = c.queue[1:]
		c.mu.Unlock()
		c.begun()
		c.call(call)
	}
}

func (c *callbacks) call(f func()) {
	if err := guard.Do("a callback of ProposeAsync", f); err != nil {
		c.fail(err)
	}
}

// maxPendingCallbacks is how many callbacks may be pending before proposers are slowed down.
const maxPendingCallbacks = 1 << 14

// slowDown blocks a proposer while more than maxPendingCallbacks callbacks are pending, for at most 10 ms. A
// callback may be waiting for the proposer, although it must not.
func (c *callbacks) slowDown() {
	if c.pending.Load() <= maxPendingCallbacks || calledByLibrary() {
		return
	}
	c.mu.Lock()
	if c.pending.Load() <= maxPendingCallbacks {
		c.mu.Unlock()
		return
	}
	if c.slowed == nil {
		c.slowed = make(chan struct{})
	}
	caughtUp := c.slowed
	c.mu.Unlock()
	timeout := time.NewTimer(10 * time.Millisecond)
	defer timeout.Stop()
	select {
	case <-caughtUp:
	case <-timeout.C:
	}
}

// begun records that a pending call has begun. It wakes the blocked proposers once the calls have
// caught up.
func (c *callbacks) begun() {
	if c.pending.Add(-1) != maxPendingCallbacks {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.slowed != nil {
		close(c.slowed)
		c.slowed = nil
	}
}

// calledByLibrary reports whether this library has called the caller of ProposeAsync, as it does
// with callbacks. Such a caller must not wait, because it would hold up the very calls that it
// waits for.
func calledByLibrary() bool {
	calls := make([]uintptr, 64)
	for runtime.Callers(1, calls) == len(calls) {
		calls = make([]uintptr, 2*len(calls))
	}
	frames := runtime.CallersFrames(calls[:runtime.Callers(1, calls)])
	frame, more := frames.Next()
	library := strings.TrimSuffix(frame.Function, "calledByLibrary")
	replica := strings.TrimSuffix(library, "engine.") + "replica." // it calls jobs, views and readers of the log
	for calling := true; more; {
		frame, more = frames.Next()
		if own := strings.HasPrefix(frame.Function, library) || strings.HasPrefix(frame.Function, replica); own && !calling {
			return true
		} else if !own {
			calling = false // this one has called ProposeAsync
		}
	}
	return false
}
