package simulation

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime/debug"
	"runtime/pprof"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/replica"
)

// The blocking calls of a replica run here as they are shipped. The goroutine of each caller is a coroutine, which
// runs within an event until it has to wait, and is polled after each later event.

// caller is such a goroutine.
type caller struct {
	node    *node
	replica *replica.Replica
	ctx     *callContext

	watch    func(seesContext bool) // if set, it is called after each event that leaves the caller blocked
	lost     func()                 // if set, it is called if the process ends first
	runsFrom time.Duration          // it does not continue before, unless its context ends or its replica stops

	wait   *wait // nil while it runs, and once it has returned
	waits  int
	resume func() (*wait, bool)
	yield  func(*wait) bool
	unwind func()
}

// wait is a call of [env.Wait].
type wait struct {
	channels [3]<-chan struct{}
	isDue    bool
	ready    <-chan struct{}
}

// callContext is the context of calls. Its cause is errTimeout.
type callContext struct {
	context.Context
	end      func()
	deadline time.Time // zero if its caller cancels it instead
	contextOrigin
}

type contextOrigin struct {
	parent  context.Context
	replica *replica.Replica
	event   int
	timeout time.Duration
}

func (c *callContext) Deadline() (time.Time, bool) { return c.deadline, !c.deadline.IsZero() }

// newContext returns a context that ends after timeout, or never if that is 0. Calls that begin together share one.
func (n *node) newContext(parent context.Context, timeout time.Duration) *callContext {
	made := contextOrigin{parent, n.replica, n.world.Events(), timeout}
	if c := n.lastContext; c != nil && timeout > 0 && c.contextOrigin == made && c.Err() == nil {
		return c
	}
	ctx, cancel := context.WithCancelCause(parent)
	c := &callContext{Context: ctx, contextOrigin: made, end: func() { cancel(errTimeout) }}
	if timeout > 0 {
		n.world.After(timeout, c.end)
		if n.random.IntN(2) == 0 {
			c.deadline = time.Time{}.Add(n.clock.Now() + timeout)
		}
	}
	n.lastContext = c
	return c
}

// newCaller returns a caller of the present process, with such a context.
func (n *node) newCaller(timeout time.Duration) *caller {
	return &caller{node: n, replica: n.replica, ctx: n.newContext(context.Background(), timeout)}
}

// call has a new caller run do.
func (n *node) call(timeout time.Duration, do func(context.Context, *replica.Replica)) {
	n.newCaller(timeout).run(do)
}

var errRunIsOver = errors.New("the run is over")

// run starts the goroutine. A caller outlasts a repair.
func (c *caller) run(do func(context.Context, *replica.Replica)) {
	n := c.node
	c.resume, c.unwind = iter.Pull(func(yield func(*wait) bool) {
		defer func() {
			if cause := recover(); cause != nil && cause != errRunIsOver {
				panic(fmt.Sprintf("%v\n%s", cause, debug.Stack())) // this stack ends here
			}
		}()
		c.yield = yield
		do(c.ctx, c.replica)
	})
	if c.proceed(); c.wait != nil {
		n.callers = append(slices.DeleteFunc(n.callers, func(c *caller) bool { return c.resume == nil }), c)
		n.world.Poll(c.poll)
	}
}

// proceed runs the goroutine until it waits or returns.
func (c *caller) proceed() {
	n, outer := c.node, c.node.caller
	n.caller, c.wait = c, nil
	if c.wait, _ = c.resume(); c.wait == nil {
		c.resume = nil
	}
	n.caller = outer
}

// poll lets the caller run as far as it can, and reports whether it has ended. A replica that stops in order must end all calls.
func (c *caller) poll() (hasEnded bool) {
	n, r := c.node, c.replica
	isLost := func() bool { return n.replica != r && !r.HasStopped() }
	isLate := func() bool { return n.world.Now() < c.runsFrom && c.ctx.Err() == nil && !r.HasStopped() }
	for c.wait != nil && !isLost() && !isLate() && c.isWoken() {
		c.proceed()
	}
	switch {
	case c.wait == nil:
	case isLost():
		if c.lost != nil {
			c.lost()
		}
	case n.replica != r:
		n.judge.Failf("every call ends", "%s has stopped, and a caller still waits", r.ID())
	default:
		if c.watch != nil && !isLate() {
			c.watch(slices.Contains(c.wait.channels[:], c.ctx.Done()))
		}
		return false
	}
	return true
}

// isWoken ends the caller's wait if it can. Amid the faults its context may end at that very moment. A select then takes either.
func (c *caller) isWoken() bool {
	n, w, ended := c.node, c.wait, c.ctx.Done()
	seesContext := slices.Contains(w.channels[:], ended)
	if seesContext && c.ctx.Err() != nil && n.random.IntN(2) == 0 {
		w.ready = ended
		return true
	}
	for _, channel := range w.channels {
		if isReady(channel) {
			w.ready = channel
			if seesContext && c.ctx.timeout > 0 && !n.faultsOver && n.random.IntN(32) == 0 {
				c.ctx.end()
				if isReady(channel) { // it is closed, so no token was taken from it
					w.ready = pick(n.random, channel, ended)
				}
			}
			return true
		}
	}
	return w.isDue
}

// isReady receives from a channel if that does not block.
func isReady(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (e env) Wait(limit time.Duration, a, b, c <-chan struct{}) <-chan struct{} {
	caller, w := e.n.caller, &wait{channels: [...]<-chan struct{}{a, b, c}}
	for _, channel := range w.channels {
		if isReady(channel) {
			return channel
		}
	}
	if caller == nil {
		panic("a call that must end at once has to wait")
	}
	if limit != replica.NoAlarm {
		defer e.n.world.After(limit, func() { w.isDue = true }).Cancel()
	}
	caller.waits++
	if !caller.yield(w) {
		panic(errRunIsOver)
	}
	return w.ready
}

func (e env) AfterFunc(ctx context.Context, f func()) (stop func() bool) {
	isPending := true
	e.n.world.Poll(func() bool {
		if isPending && ctx.Err() != nil {
			isPending = false
			f()
		}
		return !isPending
	})
	return func() (wasPending bool) {
		wasPending, isPending = isPending, false
		return wasPending
	}
}

func (e env) Date() time.Time { return time.Unix(1, 0).Add(e.n.world.Now()) }

// endCallers ends the goroutines that are left when a run is over, which would keep all its memory.
func endCallers(clusters ...*simulation) {
	for _, s := range clusters {
		for _, n := range s.nodes {
			for _, c := range n.callers {
				c.unwind()
			}
			if n.stepped != nil {
				n.machine.hasEnded = true
				n.stepped.abandon()
			}
		}
	}
}

// A goroutine that a run leaves behind would keep its memory, and a long sweep would run out of that.
func TestRunsLeaveNoCaller(t *testing.T) {
	callers := func() int {
		var stacks strings.Builder
		require.NoError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 2))
		return strings.Count(stacks.String(), "(*caller).run")
	}
	for _, kind := range []*workload{plainNodes, wholeHosts} {
		before := callers() // a test that steps its own run may have left some
		require.NoError(t, kind.newRun(1, nil).run())
		require.Equal(t, before, callers(), kind.test)
	}
}
