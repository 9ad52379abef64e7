package simulation

import (
	"context"
	"errors"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
)

// enqueue puts an entry into the node's inbox, and calls done with its outcome.
func (n *node) enqueue(kind proto.EntryKind, data []byte, done func(proto.Result, error)) {
	if err := n.replica.Inbox.Enqueue(kind, data, replica.Callback(done)); err != nil {
		done(proto.Result{}, err)
	}
}

// propose proposes a client's command on the node, which may forward it to its leader. It calls ended with the
// outcome recorded in op.
func (n *node) propose(op *sim.Operation, ended func()) {
	n.enqueueOrForward(proto.EntryCommand, []byte(op.Command), 0, func(result proto.Result, err error) {
		n.recordOutcome(op, result, err)
		ended()
	})
}

// recordOutcome records the result that a client gets.
func (n *node) recordOutcome(op *sim.Operation, result proto.Result, err error) {
	op.Return = n.world.Now()
	n.checkServed(n.isWitness, "a command", err)
	n.checkAnswered(op, err)
	var unknown *proto.OutcomeUnknownError
	switch {
	case err == nil:
		op.Outcome, op.Index, op.Term, op.Response = sim.Done, uint64(result.Index), uint64(result.Term), string(result.Response)
	case errors.As(err, &unknown):
		op.Outcome, op.Index, op.Term = sim.Unknown, uint64(unknown.Index), uint64(unknown.Term)
		n.scheduleResolve(op)
	case proto.CodeOf(err) == proto.CodeOutcomeUnknown:
		op.Outcome = sim.Unknown
	default:
		op.Outcome = sim.Refused
		n.countRefusal(err, "commands refused for lack of room")
	}
	n.world.Count("operations " + string(op.Outcome))
}

// proposeAndWait does what raft.Node.Propose does. A term other than 0 binds the entry.
func (n *node) proposeAndWait(kind proto.EntryKind, data []byte, term proto.Term, timeout time.Duration, done func(proto.Result, error)) {
	q, w := &n.replica.Inbox, n.replica.Inbox.NewWaiter()
	hasLeftParty := false
	w.Term = term
	ctx, cancel := context.WithCancel(context.Background())
	if n.settings.forwards {
		w.Context = ctx
		if n.random.IntN(2) == 0 { // else the caller cancels
			w.Deadline = env{n}.Now() + timeout
		}
	}
	var room *replica.CapacityWaiter
	err := q.Enqueue(kind, data, w)
	if err == proto.ErrOverloaded {
		room, err = q.BeginWaitForCapacity(replica.ProposalSize(len(data))), nil
	}
	n.block(timeout, func(expired bool) bool {
		if room != nil {
			switch granted := isReady(room.Ready); {
			case expired || granted && n.random.IntN(16) == 0: // the context may end at that very moment
				q.EndWaitForCapacity(room)
				err = replica.CancelledInQueue(endedContext)
				n.world.Count("waits for room given up")
			case granted:
				room, err = nil, q.EnqueueReserved(kind, data, w)
				n.world.Count("waits for room")
			default:
				return false
			}
		}
		hasOutcome := false
		if party := w.Party(); party != nil && !hasLeftParty {
			if !isReady(party) && !expired { // callers with one context would expire together
				return false
			}
			hasLeftParty, hasOutcome = true, w.HasOutcome()
		}
		switch {
		case err != nil:
		case hasOutcome || isReady(w.Ready):
		case !expired:
			return false
		default:
			cancel()
			if err = w.Abandon(endedContext); errors.Is(err, proto.ErrNotAccepted) {
				n.world.Count("commands given up in the queue")
			}
		}
		if err != nil {
			done(proto.Result{}, err)
		} else {
			done(w.TakeOutcome())
		}
		cancel()
		return true
	}, cancel)
}

// What a client may append to a command. The state machine removes it.
const (
	errorSuffix = "!" // the state machine returns its response as an error
	padding     = " " // up to LargeCommand bytes
)

// largestProposal returns what a large command counts against the bounds, or 0 if there are none.
func (s runSettings) largestProposal() int {
	if s.largest == 0 {
		return 0
	}
	return replica.ProposalSize(s.largest)
}

// submit proposes a command as a caller of Propose does.
func (c *client) submit(n *node, op *sim.Operation, timeout time.Duration, ended func()) {
	r, data := n.replica, op.Command
	asError := c.random.IntN(10) == 0
	if asError {
		data += errorSuffix
	}
	if c.settings.largest > 0 && c.random.IntN(30) == 0 {
		data += strings.Repeat(padding, c.settings.largest-len(data))
	}
	c.proposeAndWait(n, proto.EntryCommand, []byte(data), timeout, func(result proto.Result, err error) {
		var refusal *proto.ApplyError
		switch isRefusal := errors.As(err, &refusal); {
		case isRefusal && asError && refusal.Index == result.Index:
			result.Response, err = []byte(refusal.Err.Error()), nil
			c.world.Count("errors of state machines returned")
		case isRefusal || asError && err == nil:
			c.judge.Failf("exact outcomes", "%q, whose response is an error: %v, ends with %+v and %v", op.Command, asError, result, err)
		}
		n.recordOutcome(op, result, err)
		if err == nil && len(data) >= replica.LargeCommand {
			c.world.Count("large commands done")
		}
		if err == nil && n.replica == r && !n.settings.forwards && c.random.IntN(20) == 0 {
			n.askStatus(result.Index, func() {})
		}
		ended()
	})
}
