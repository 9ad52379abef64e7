package simulation

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/driver/reading"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// Calls of clients that change nothing, and their checks.

// hasCallers reports whether the node holds anything for a read or for a command that is in its queue or forwarded.
func (n *node) hasCallers() bool {
	if n.driver == nil {
		return false
	}
	return n.driver.HasReads() || n.replica.Inbox.Queued() > 0 || n.replica.Probe().PendingBytes() != 0 || n.replica.Probe().HasFlights()
}

// awaitState waits as a caller of Start or Create does, who must then find all that the disk has as committed.
func (n *node) awaitState() {
	driver, commit, awaitsState := n.driver, n.driver.Commit(), n.replica.AwaitsState()
	n.call(clientTimeout, func(ctx context.Context, r *replica.Replica) {
		switch err := r.AwaitState(ctx); {
		case errors.Is(err, errTimeout), errors.Is(err, proto.ErrStopped):
		case err != nil:
			n.judge.Failf("documented errors", "the start of %s ends with %v", n.id, err)
		case n.driver == driver && !awaitsState && !n.isWitness && !driver.WithholdsState() && driver.Applied() < commit:
			n.judge.Failf("a start waits for the state", "%s has applied entry %d of %d", n.id, driver.Applied(), commit)
		}
	})
}

// newReader returns a caller that reads.
func (n *node) newReader(timeout time.Duration) *caller {
	c, asleep := n.newCaller(timeout), groupWait{}
	c.watch = func(seesContext bool) {
		if asleep.wait != c.wait {
			asleep = groupWait{node: n, wait: c.wait, turn: n.turns, at: n.clock.Now()}
		}
		if !seesContext {
			asleep.check()
		}
	}
	return c
}

// groupWait is the time in which a reader waits only for its group, and cannot see its context end. It is measured
// in turns that are ReadDelay apart, because a process may be frozen.
type groupWait struct {
	*node
	wait  *wait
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
	if now := s.clock.Now(); now > s.at+reading.Delay {
		s.at = now
		s.spans++
	}
	if s.spans > 4 {
		s.judge.Failf("slow readers are woken", "a reader on %s still cannot see its context", s.id)
	}
}

// resolveKnown asks a node about a command that was done. It must find that entry committed, and no
// entry of another term at the same index.
func (c *client) resolveKnown(n *node, op *sim.Operation) {
	id := proto.EntryID{Index: proto.Index(op.Index), Term: max(1, proto.Term(op.Term)+proto.Term(c.random.IntN(3))-1)}
	answered := c.awaitAnswers(1)
	n.call(c.timeout(), func(ctx context.Context, r *replica.Replica) {
		switch committed, err := r.Resolve(ctx, id); {
		case op.Outcome != sim.Done: // a recovery has lost it
		case errors.Is(err, errTimeout):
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
	ctx := context.Background()
	_, groupErr := r.Read(ctx, proto.ReadOptions{})
	_, readErr := r.Read(ctx, proto.ReadOptions{Level: proto.ReadLocal})
	_, retryErr := r.Read(ctx, proto.ReadOptions{Retry: true})
	_, snapshotErr := r.TakeSnapshot(ctx)
	_, commandErr := r.Propose(ctx, []byte("late"))
	_, executeErr := r.Execute(ctx, []byte("late"))
	errs := []error{groupErr, readErr, retryErr, snapshotErr, commandErr, executeErr, r.WhileLeading(ctx, func(context.Context) {})}
	for _, err := range errs {
		if !errors.Is(err, proto.ErrStopped) || !strings.Contains(err.Error(), reason) {
			c.judge.Failf("documented errors", "%s has stopped with %q, and its calls end with %v", r.ID(), reason, errs)
		}
	}
	if s := r.RequestStatus()(); s.Role != proto.Follower || !slices.Contains(s.Causes, proto.CauseStopped) || !strings.Contains(s.Reason, reason) {
		c.judge.Failf("the status is true", "%s has stopped with %q, and says %+v", r.ID(), reason, s)
	}
	c.world.Count("calls on stopped nodes")
}
