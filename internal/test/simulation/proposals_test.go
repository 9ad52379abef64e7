package simulation

import (
	"context"
	"errors"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/wire"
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
	n.proposeAsync([]byte(op.Command), func(result proto.Result, err error) {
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

// proposal is a call that proposes an entry, and blocks.
type proposal func(context.Context, *replica.Replica) (proto.Result, error)

// proposeAndWait makes such a call, with a context that is derived from parent.
func (n *node) proposeAndWait(parent context.Context, timeout time.Duration, call proposal, done func(proto.Result, error)) {
	c := &caller{node: n, replica: n.replica, ctx: n.newContext(parent, timeout)}
	waiting, lacksRoom := n.replica.Probe().WaitingForCapacity(), false
	c.run(func(ctx context.Context, r *replica.Replica) {
		result, err := call(ctx, r)
		switch isGivenUp := errors.Is(err, errTimeout) && errors.Is(err, proto.ErrNotAccepted); {
		case lacksRoom && isGivenUp && c.waits == 1:
			n.world.Count("waits for room given up")
		case lacksRoom:
			n.world.Count("waits for room")
		case isGivenUp:
			n.world.Count("commands given up in the queue")
		}
		done(result, err)
	})
	lacksRoom = c.replica.Probe().WaitingForCapacity() > waiting
}

// commandBytes is more than a command takes without padding.
const commandBytes = wardBytes + 40

// What a client may append to a command. The state machine removes it.
const (
	errorSuffix = "!" // the state machine returns its response as an error
	padding     = " " // up to LargeCommand bytes; after errorSuffix it makes the error long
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
		data += errorSuffix + strings.Repeat(padding, c.random.IntN(2))
	}
	if c.settings.largest > 0 && c.random.IntN(30) == 0 {
		data += strings.Repeat(padding, c.settings.largest-len(data))
	} else if c.seeksFollowers() && c.random.IntN(4) == 0 { // too large for some members
		data += strings.Repeat(padding, commandBytes+n.number+c.random.IntN(5)/4-len(data))
		c.members.largest = max(c.members.largest, wire.EntrySize(len(data)))
	}
	call := func(ctx context.Context, r *replica.Replica) (proto.Result, error) {
		return r.Propose(ctx, []byte(data))
	}
	c.proposeAndWait(n, []byte(data), timeout, call, func(result proto.Result, err error) {
		var refusal *proto.ApplyError
		switch isRefusal := errors.As(err, &refusal); {
		case isRefusal && asError && refusal.Index == result.Index:
			result.Response, err = []byte(strings.TrimRight(refusal.Err.Error(), padding)), nil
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
