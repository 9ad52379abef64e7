package simulation

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// enqueueOrForward is enqueue for a command that the node forwards, if the run does that. The caller never stops waiting.
func (n *node) enqueueOrForward(kind proto.EntryKind, data []byte, timeouts int, done func(proto.Result, error)) {
	if !n.settings.forwards {
		n.enqueue(kind, data, done)
		return
	}
	call, follows := n.beginCall("a forwarded command"), n.driver != nil && n.driver.Role() != proto.Leader
	call.isForwarded = true
	caller := &replica.ForwardingCallback{Callback: func(result proto.Result, err error) {
		call.end(err)
		switch {
		case kind != proto.EntryCommand || result.Value == nil:
		case result.Value != result.Index:
			n.judge.Failf("exact outcomes", "%q at %d has the value of entry %v", data, result.Index, result.Value)
		case follows:
			n.world.Count("values of forwarded commands")
		}
		if follows {
			n.count(err, "forwarded commands done", "forwarded commands that failed")
		}
		done(result, err)
	}}
	caller.Context, caller.Timeouts = context.Background(), timeouts
	if err := n.replica.Inbox.Enqueue(kind, data, caller); err != nil {
		caller.Complete(proto.Result{}, err)
	}
}

// forwardResponder returns the function that handles the driver's answer to a forwarded call. The transport ends
// the call's context after timeout.
func (n *node) forwardResponder(request *proto.ForwardRequest, timeout time.Duration, respond proto.Responder) proto.Responder {
	answer := func(result proto.Result, err error) { respond(proto.NewForwardResponse(result, err), nil) }
	return func(response proto.PeerResponse, err error) {
		if err != nil {
			respond(nil, err)
			return
		}
		switch p := procedure.ForRequest(request, response.(*proto.ForwardResponse)); {
		case p != nil:
			n.runProcedure(p, min(timeout, 20*electionTimeout), answer)
		case response.(*proto.ForwardResponse).Code != proto.CodeOK:
			respond(response, nil)
		case request.Kind == proto.ForwardCommands:
			n.serveList(request, timeout, answer)
		case request.Kind == proto.ForwardOutcomes:
			n.world.Count("outcomes sent in several messages")
			respond(response, nil)
		case request.Kind == proto.ForwardSessionCommand:
			n.enqueue(proto.EntrySessionCommand, request.Payload, answer)
		case request.Kind == proto.ForwardPropose:
			n.world.Count("commands forwarded")
			n.enqueue(proto.EntryCommand, request.Payload, answer)
		default:
			respond(response, nil)
		}
	}
}

// serveList does what raft.Node.HandleForward does with a list of commands. During the faults it refuses some of them.
func (n *node) serveList(request *proto.ForwardRequest, timeout time.Duration, answer func(proto.Result, error)) {
	r, count := n.replica, 0
	guests, err := r.NewGuests(request, func(proto.EntryKind, []byte) error {
		count++
		if n.faultsOver || n.random.IntN(10) > 0 {
			return nil
		}
		n.world.Count("commands refused within a list")
		return fmt.Errorf("%w%*s", proto.ErrTooLarge, n.random.IntN(2)*min(n.settings.batchBytes, 60<<10), "") // so outcomes may be large
	})
	if err != nil {
		n.judge.Failf("messages are valid", "%s cannot read the commands of %s: %v", n.id, request.From, err)
		return
	}
	var room *replica.CapacityWaiter
	var pausedUntil time.Duration
	switch isFaulty := !n.faultsOver && n.random.IntN(4) == 0; {
	case isFaulty && n.random.IntN(2) == 0: // the connection breaks
		timeout = min(timeout, electionTimeout>>n.random.IntN(30))
	case isFaulty: // the goroutine runs late
		pausedUntil = n.world.Now() + electionTimeout>>n.random.IntN(10)
	}
	step := func(expired bool) bool {
		if n.world.Now() < pausedUntil && !expired && !r.HasStopped() {
			return false
		}
		for guests.NextBytes() > 0 {
			if room == nil {
				room = r.Inbox.BeginWaitForCapacity(guests.NextBytes())
			}
			switch granted := isReady(room.Ready); {
			case expired && (!granted || n.random.IntN(2) == 0): // a select takes either
				r.Inbox.EndWaitForCapacity(room)
				guests.RefuseRest(replica.CancelledInQueue(endedContext))
			case granted:
				guests.EnqueueReserved()
			default:
				n.world.Count("lists that waited for room")
				return false
			}
			room = nil
		}
		switch {
		case isReady(guests.Done):
			if count > 1 {
				n.world.Count("lists of commands answered")
			}
			guests.Answer(context.Background(), func(outcomes []byte) { answer(proto.Result{Response: outcomes}, nil) })
		case expired:
			n.world.Count("lists given up by their leader")
			answer(proto.Result{}, guests.Abandon(endedContext))
		default:
			return false
		}
		return true
	}
	h := &listHandler{step: step}
	n.listHandlers = append(slices.DeleteFunc(n.listHandlers, func(h *listHandler) bool { return h.step == nil }), h)
	n.block(timeout, h.resume, func() { h.step = nil })
}

// listHandler is the goroutine that serves a list. It holds memory of its host until it returns.
type listHandler struct {
	step func(expired bool) bool // nil once it has returned
}

func (h *listHandler) resume(expired bool) (hasReturned bool) {
	if h.step != nil && h.step(expired) {
		h.step = nil
	}
	return h.step == nil
}
