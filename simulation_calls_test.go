package raft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/sim"
)

// The calls of a Node that block, in a simulation. They take the same steps, and poll the channels
// on which a goroutine would wait.

// endedContext is the context of a caller whose time is over.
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
// first, block calls lost. A replica that stops in order must end all calls.
func (n *simNode) block(timeout time.Duration, step func(expired bool) bool, lost func()) {
	r, life, expired := n.replica, n.life, false
	timer := n.world.After(timeout, func() { expired = true })
	n.world.Poll(func() bool {
		runs := n.replica == r && n.life == life
		switch {
		case step(expired && runs):
		case runs:
			return false
		case r.hasStopped():
			n.judge.Accuse("every call ends", "%s has stopped, and a caller still waits", r.id())
		default:
			lost()
		}
		timer.Cancel()
		return true
	})
}

// hasCallers reports whether the node holds anything for a read or for a command in its queue.
func (n *simNode) hasCallers() bool {
	if n.driver == nil {
		return false
	}
	return n.driver.hasReads() || n.replica.inbox.queued() > 0 || n.replica.probe().pendingBytes() != 0
}

// proposeAndWait does what [Node.propose] does.
func (n *simNode) proposeAndWait(data []byte, timeout time.Duration, done func(Result, error)) {
	q, w := n.replica.inbox, newWaiter()
	var room *roomWaiter
	err := q.enqueue(EntryCommand, data, w)
	if err == ErrOverloaded {
		room, err = q.joinLine(proposalSize(len(data))), nil
	}
	n.block(timeout, func(expired bool) bool {
		if room != nil {
			switch granted := isReady(room.ready); {
			case expired || granted && n.random.IntN(16) == 0: // the context may end at that very moment
				q.leaveLine(room)
				err = leftQueue(endedContext)
				n.world.Count("waits for room given up")
			case granted:
				room, err = nil, q.enqueueReserved(EntryCommand, data, w)
				n.world.Count("waits for room")
			default:
				return false
			}
		}
		switch {
		case err != nil:
		case isReady(w.ready):
		case !expired:
			return false
		default:
			if err = q.abandon(endedContext, w); errors.Is(err, ErrNotAccepted) {
				n.world.Count("commands given up in the queue")
			}
		}
		if err != nil {
			done(Result{}, err)
		} else {
			done(w.takeOutcome())
		}
		return true
	}, func() {})
}

// What a client may append to a command. The state machine removes it.
const (
	simAsError = "!" // the state machine returns its response as an error
	simPadding = " " // up to largeCommand bytes
)

// largestProposal returns what a large command counts against the bounds, or 0 if there are none.
func (s simSettings) largestProposal() int {
	if s.largest == 0 {
		return 0
	}
	return proposalSize(s.largest)
}

// submit proposes a command as a caller of Propose does. It does not follow the leader.
func (c *simClient) submit(n *simNode, op *sim.Operation, timeout time.Duration, ended func()) {
	r, data := n.replica, op.Command
	asError := c.random.IntN(10) == 0
	if asError {
		data += simAsError
	}
	if c.settings.largest > 0 && c.random.IntN(30) == 0 {
		data += strings.Repeat(simPadding, c.settings.largest-len(data))
	}
	n.proposeAndWait([]byte(data), timeout, func(result Result, err error) {
		var refusal *ApplyError
		switch isRefusal := errors.As(err, &refusal); {
		case isRefusal && asError && refusal.Index == result.Index:
			result.Response, err = []byte(refusal.Err.Error()), nil
			c.world.Count("errors of state machines returned")
		case isRefusal || asError && err == nil:
			c.judge.Accuse("exact outcomes", "%q, whose response is an error: %v, ends with %+v and %v", op.Command, asError, result, err)
		}
		n.conclude(op, result, err)
		if err == nil && len(data) >= largeCommand {
			c.world.Count("large commands done")
		}
		if err == nil && n.replica == r && c.random.IntN(20) == 0 {
			n.askStatus(result.Index, func() {})
		}
		ended()
	})
}

// read does what [Node.Read] does. The error of its context is errSimTimeout.
func (n *simNode) read(options ReadOptions, timeout time.Duration, done func(Index, error)) {
	switch index, ok := n.replica.readByLease(options); {
	case ok:
		n.world.Count("reads without a turn")
		done(index, nil)
	case sharesGroup(options):
		n.readTogether(options.Level, timeout, done)
	default:
		n.readAlone(options, timeout, done)
	}
}

// simOutcome is how a wait has ended.
type simOutcome struct {
	index Index
	err   error
}

// readAlone does what [Node.Read] does for a read that shares no group.
func (n *simNode) readAlone(options ReadOptions, timeout time.Duration, done func(Index, error)) {
	var end *simOutcome
	cancel := n.replica.readAlone(options, func(index Index, err error) {
		if end != nil {
			n.judge.Accuse("every call ends once", "a read on %s ends with %v, and again with %v", n.id, end.err, err)
		}
		end = &simOutcome{index, err}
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
			done(0, errSimTimeout)
		}
		return end != nil || expired
	}, func() { done(0, errSimTimeout) })
}

// readTogether does what [Node.readTogether] does.
func (n *simNode) readTogether(level ReadLevel, timeout time.Duration, done func(Index, error)) {
	q := n.replica.inbox
	g, soon, err := q.joinRead(level)
	if err != nil {
		done(0, err)
		return
	}
	if n.replica.probe().readers(g) > 1 {
		n.world.Count("reads that shared a group")
	}
	asleep := simSleep{simNode: n, turn: n.turns, at: n.clock.Now()}
	n.block(timeout, func(expired bool) bool {
		switch woken := isReady(g.woken); {
		case woken && (g.ended == nil || isReady(g.ended)):
			done(g.index, g.err)
			return true
		case soon && !woken:
			asleep.check()
			return false
		case expired:
			q.leaveGroup(g)
			done(0, errSimTimeout)
		}
		return expired
	}, func() { done(0, errSimTimeout) })
}

// simSleep is the time in which a reader waits for its group alone, and cannot see its context end.
// It is measured in turns that are readDelay apart, because a process may stand still.
type simSleep struct {
	*simNode
	turn  int
	at    time.Duration
	spans int
}

// check allows for two waits of readDelay, in the inbox and in the driver, and for a turn before each.
func (s *simSleep) check() {
	if s.turns == s.turn {
		return
	}
	s.turn = s.turns
	if now := s.clock.Now(); now > s.at+readDelay {
		s.at = now
		s.spans++
	}
	if s.spans > 4 {
		s.judge.Accuse("slow readers are woken", "a reader on %s still cannot see its context", s.id)
	}
}

// askStatus does what [Node.Status] does. The node has returned a result with the index returned.
func (n *simNode) askStatus(returned Index, ended func()) {
	r, answer := n.replica, make(chan Status, 1)
	if !r.inbox.ask(answer) {
		answer <- r.lastStatus()
	}
	n.block(simPatience, func(bool) bool {
		if len(answer) == 0 {
			return false
		}
		if err := n.checkStatus(<-answer, r, returned); err != nil {
			n.judge.Accuse("the status is true", "%s: %v", r.id(), err)
		}
		n.world.Count("statuses checked")
		ended()
		return true
	}, func() {})
}

// checkStatus compares a status with what its documentation says, and with what the judge has seen.
func (n *simNode) checkStatus(s Status, r *replica, returned Index) error {
	serves := !slices.Contains(s.Causes, CauseStopped) && !slices.Contains(s.Causes, CauseRepairing)
	for _, rule := range []struct {
		holds bool
		what  string
	}{
		{s.ID == r.id(), "it names the node"},
		{serves || !r.probe().isServing(), "a node that serves says so"},
		{s.AppliedIndex >= returned, "it covers the results that were returned"},
		{s.CommitIndex <= s.LastIndex && s.DurableIndex <= s.LastIndex, "its indexes are in the log"},
		{n.replica != r || n.members.divided || s.CommitIndex <= n.committed(), "only committed entries count as committed"},
		{(s.Role == Leader) == (s.Leader == s.ID), "a leader names itself"},
		{(s.Leader == "") == s.LeaderSince.IsZero(), "it says since when a leader is known"},
		{!serves || (s.Leader == "") == slices.Contains(s.Causes, CauseNoLeader), "it says when there is no leader"},
		{s.Reason == "" || len(s.Causes) > 0, "a reason has a cause"},
	} {
		if !rule.holds {
			return fmt.Errorf("want that %s, after a result at %d: %+v", rule.what, returned, s)
		}
	}
	return nil
}

// resolve does what [Node.Resolve] does. The error of its context is errSimTimeout.
func (n *simNode) resolve(id EntryID, timeout time.Duration, done func(committed bool, err error)) {
	var end *simOutcome
	r, cancelled := n.replica, false
	cancel := r.resolve(id, func(index Index, err error) {
		if end != nil || cancelled && err == nil {
			n.judge.Accuse("every call ends once", "%s resolves entry %d for a caller that has gone", r.id(), id.Index)
		}
		end = &simOutcome{index, err}
	})
	n.block(timeout, func(expired bool) bool {
		switch {
		case end != nil:
			done(end.index > 0, end.err)
		case expired:
			cancelled = true
			cancel()
			done(false, errSimTimeout)
		}
		return end != nil || expired
	}, func() {})
}

// resolveKnown asks a node about a command that was done. It must find that entry committed, and no
// entry of another term at the same index.
func (c *simClient) resolveKnown(n *simNode, op *sim.Operation) {
	id := EntryID{Index(op.Index), max(1, Term(op.Term)+Term(c.random.IntN(3))-1)}
	answered := c.waiting(1)
	n.resolve(id, c.timeout(), func(committed bool, err error) {
		switch {
		case op.Outcome != sim.Done: // a recovery has lost it
		case err == errSimTimeout:
			c.world.Count("resolutions given up")
		case errors.Is(err, ErrCompacted):
			c.world.Count("resolutions that came too late")
		case errors.Is(err, ErrStopped) || errors.Is(err, ErrNotLeader):
		case err != nil || committed != (id.Term == Term(op.Term)):
			c.judge.Accuse("exact outcomes", "%q is entry %d of term %d, and %s resolves term %d as %v, %v", op.Command, op.Index, op.Term, n.id, id.Term, committed, err)
		default:
			c.world.Count("resolutions checked")
		}
		answered()
	})
}

// callStopped makes each kind of call on a replica that has stopped, as a program does that still has
// its Node. All must fail at once and give the reason.
func (c *simClient) callStopped(r *replica) {
	reason := ""
	if cause := r.stopCause(); cause != nil {
		reason = cause.Error()
	}
	_, _, groupErr := r.inbox.joinRead(ReadConfirmed)
	var readErr error
	r.readAlone(ReadOptions{Level: ReadLocal}, func(_ Index, err error) { readErr = err })()
	errs := []error{
		groupErr,
		readErr,
		r.inbox.enqueue(EntryCommand, []byte("late"), newWaiter()),
		r.inbox.closedBecause(),
	}
	for _, err := range errs {
		if !errors.Is(err, ErrStopped) || !strings.Contains(err.Error(), reason) {
			c.judge.Accuse("documented errors", "%s has stopped with %q, and its calls end with %v", r.id(), reason, errs)
		}
	}
	var refusal error
	r.takeSnapshot(func(_ Index, err error) { refusal = err })
	_, leased := r.readByLease(ReadOptions{})
	if leased || !errors.Is(refusal, ErrStopped) {
		c.judge.Accuse("documented errors", "%s has stopped; it reads by its lease: %v, and answers an event with %v", r.id(), leased, refusal)
	}
	if s := r.lastStatus(); r.inbox.ask(make(chan Status, 1)) || s.Role != Follower || !slices.Contains(s.Causes, CauseStopped) || !strings.Contains(s.Reason, reason) {
		c.judge.Accuse("the status is true", "%s has stopped with %q, and says %+v", r.id(), reason, s)
	}
	c.world.Count("calls on stopped nodes")
}
