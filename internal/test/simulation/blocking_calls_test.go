package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// This file has the blocking calls of a raft.Node. They take the same steps, and poll the channels on which a
// goroutine would wait.

// endedContext is the context of a caller that has timed out.
var endedContext = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

// isReady receives from a channel if that does not block.
func isReady(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// block calls step after every event, until it reports that the call has ended. If the process ends
// first, block calls lost. A caller outlasts a repair. A replica that stops in order must end all calls.
func (n *node) block(timeout time.Duration, step func(expired bool) bool, lost func()) {
	r, expired := n.replica, false
	timer := n.world.After(timeout, func() { expired = true })
	n.world.Poll(func() bool {
		runs := n.replica == r
		switch {
		case step(expired && runs):
		case runs:
			return false
		case r.HasStopped():
			n.judge.Failf("every call ends", "%s has stopped, and a caller still waits", r.ID())
		default:
			lost()
		}
		timer.Cancel()
		return true
	})
}

// hasCallers reports whether the node holds anything for a read or for a command that is in its queue or forwarded.
func (n *node) hasCallers() bool {
	if n.driver == nil {
		return false
	}
	return n.driver.HasReads() || n.replica.Inbox.Queued() > 0 || n.replica.Probe().PendingBytes() != 0 || n.replica.Probe().HasFlights()
}

// read does what raft.Node.Read does. The error of its context is errTimeout.
func (n *node) read(options proto.ReadOptions, timeout time.Duration, done func(proto.Index, error)) {
	switch index, ok := n.replica.ReadByLease(options); {
	case ok:
		n.world.Count("reads without a turn")
		done(index, nil)
	case replica.SharesGroup(options):
		n.readTogether(options.Level, timeout, done)
	default:
		n.readAlone(options, timeout, done)
	}
}

// waitResult is the result of a wait for an index.
type waitResult struct {
	index proto.Index
	err   error
}

// readAlone is read for a read that shares no group.
func (n *node) readAlone(options proto.ReadOptions, timeout time.Duration, done func(proto.Index, error)) {
	var end *waitResult
	cancel := n.replica.ReadAlone(options, func(index proto.Index, err error) {
		if end != nil {
			n.judge.Failf("every call ends once", "a read on %s ends with %v, and again with %v", n.id, end.err, err)
		}
		end = &waitResult{index, err}
	})
	if end != nil {
		done(end.index, end.err)
		return
	}
	n.block(timeout, func(expired bool) bool {
		switch {
		case end != nil:
			done(end.index, end.err)
		case expired:
			cancel()
			done(0, errTimeout)
		}
		return end != nil || expired
	}, func() { done(0, errTimeout) })
}

// readTogether is read for a read that shares a group.
func (n *node) readTogether(level proto.ReadLevel, timeout time.Duration, done func(proto.Index, error)) {
	q := &n.replica.Inbox
	g, wakesSoon, err := q.JoinRead(level)
	if err != nil {
		done(0, err)
		return
	}
	if n.replica.Probe().Readers(g) > 1 {
		n.world.Count("reads that shared a group")
	}
	asleep := groupWait{node: n, turn: n.turns, at: n.clock.Now()}
	n.block(timeout, func(expired bool) bool {
		switch woken := isReady(g.Woken); {
		case woken && (g.Ended == nil || isReady(g.Ended)):
			g.NoteReturn()
			done(g.Index, g.Err)
			return true
		case wakesSoon && !woken:
			asleep.check()
			return false
		case expired:
			q.LeaveGroup(g)
			g.NoteReturn()
			done(0, errTimeout)
		}
		return expired
	}, func() { done(0, errTimeout) })
}

// groupWait is the time in which a reader waits only for its group, and cannot see its context end. It is measured
// in turns that are ReadDelay apart, because a process may be frozen.
type groupWait struct {
	*node
	turn  int
	at    time.Duration
	spans int
}

// check allows for two waits of ReadDelay, in the inbox and in the driver, and for a turn before each.
func (s *groupWait) check() {
	if s.turns == s.turn {
		return
	}
	s.turn = s.turns
	if now := s.clock.Now(); now > s.at+driver.ReadDelay {
		s.at = now
		s.spans++
	}
	if s.spans > 4 {
		s.judge.Failf("slow readers are woken", "a reader on %s still cannot see its context", s.id)
	}
}

// resolve does what raft.Node.Resolve does. The error of its context is errTimeout.
func (n *node) resolve(id proto.EntryID, timeout time.Duration, done func(committed bool, err error)) {
	var end *waitResult
	r, cancelled := n.replica, false
	cancel := r.Resolve(id, func(index proto.Index, err error) {
		if end != nil || cancelled && err == nil {
			n.judge.Failf("every call ends once", "%s resolves entry %d for a caller that has cancelled", r.ID(), id.Index)
		}
		end = &waitResult{index, err}
	})
	n.block(timeout, func(expired bool) bool {
		switch {
		case end != nil:
			done(end.index > 0, end.err)
		case expired:
			cancelled = true
			cancel()
			done(false, errTimeout)
		}
		return end != nil || expired
	}, func() {})
}

// resolveKnown asks a node about a command that was done. It must find that entry committed, and no
// entry of another term at the same index.
func (c *client) resolveKnown(n *node, op *sim.Operation) {
	id := proto.EntryID{Index: proto.Index(op.Index), Term: max(1, proto.Term(op.Term)+proto.Term(c.random.IntN(3))-1)}
	answered := c.awaitAnswers(1)
	n.resolve(id, c.timeout(), func(committed bool, err error) {
		switch {
		case op.Outcome != sim.Done: // a recovery has lost it
		case err == errTimeout:
			c.world.Count("resolutions given up")
		case errors.Is(err, proto.ErrCompacted):
			c.world.Count("resolutions that came too late")
		case errors.Is(err, proto.ErrStopped) || errors.Is(err, proto.ErrNotLeader):
		case err != nil || committed != (id.Term == proto.Term(op.Term)):
			c.judge.Failf("exact outcomes", "%q is entry %d of term %d, and %s resolves term %d as %v, %v",
				op.Command, op.Index, op.Term, n.id, id.Term, committed, err)
		default:
			c.world.Count("resolutions checked")
		}
		answered()
	})
}

// callStopped makes each kind of call on a stopped replica, as a program may that still holds its Node. All must
// fail at once and give the reason.
func (c *client) callStopped(r *replica.Replica) {
	reason := ""
	if cause := r.StopCause(); cause != nil {
		reason = cause.Error()
	}
	_, _, groupErr := r.Inbox.JoinRead(proto.ReadConfirmed)
	var readErr error
	r.ReadAlone(proto.ReadOptions{Level: proto.ReadLocal}, func(_ proto.Index, err error) { readErr = err })()
	errs := []error{
		groupErr,
		readErr,
		r.Inbox.Enqueue(proto.EntryCommand, []byte("late"), r.Inbox.NewWaiter()),
		r.Inbox.ClosedBecause(),
	}
	for _, err := range errs {
		if !errors.Is(err, proto.ErrStopped) || !strings.Contains(err.Error(), reason) {
			c.judge.Failf("documented errors", "%s has stopped with %q, and its calls end with %v", r.ID(), reason, errs)
		}
	}
	var refusal error
	r.TakeSnapshot(func(_ proto.Index, err error) { refusal = err })
	_, leased := r.ReadByLease(proto.ReadOptions{})
	if leased || !errors.Is(refusal, proto.ErrStopped) {
		c.judge.Failf("documented errors", "%s has stopped; it reads by its lease: %v, and answers an event with %v", r.ID(), leased, refusal)
	}
	if s := r.LastStatus(); r.Inbox.RequestStatus(make(chan proto.Status, 1)) || s.Role != proto.Follower ||
		!slices.Contains(s.Causes, proto.CauseStopped) || !strings.Contains(s.Reason, reason) {
		c.judge.Failf("the status is true", "%s has stopped with %q, and says %+v", r.ID(), reason, s)
	}
	c.world.Count("calls on stopped nodes")
}
