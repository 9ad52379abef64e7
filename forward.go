package raft

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"time"
)

// Calls that one member makes for a caller on another.

// HandleForward answers a call that another member has forwarded to its leader. It is for the
// transport. It never forwards a call again. An error means that nothing was accepted. All other
// outcomes are in the response.
func (n *Node) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	response, err := await[*ForwardResponse](ctx, n, request)
	if err != nil {
		return nil, err
	}
	switch p := servingProcedure(request, response); {
	case p != nil:
		return forwardResponse(n.carryOut(ctx, p)), nil
	case response.Code != CodeOK || request.Kind == ForwardReadIndex || request.Kind == ForwardChecksum:
		return response, nil
	case request.Kind == ForwardStatus && len(request.Payload) > 0:
		return forwardResponse(Result{}, fmt.Errorf("%w: a call of kind %d has a payload", ErrInvalidMessage, request.Kind)), nil
	case request.Kind == ForwardStatus:
		return forwardResponse(n.statusForPeer()), nil
	default:
		return forwardResponse(n.proposeFor(ctx, request)), nil
	}
}

// forwardKinds maps the kind of an entry to that of the request which forwards its proposal. The
// payload is the data of the entry.
var forwardKinds = map[EntryKind]ForwardKind{
	EntryCommand:        ForwardPropose,
	EntryOpenSession:    ForwardOpenSession,
	EntrySessionCommand: ForwardSessionCommand,
	EntryCloseSession:   ForwardCloseSession,
}

// proposeFor proposes for another member. The limits of this node apply, not that member's.
func (n *Node) proposeFor(ctx context.Context, request *ForwardRequest) (Result, error) {
	kind, data, err := EntryCommand, request.Payload, error(nil)
	switch request.Kind {
	case ForwardPropose:
		err = n.checkCommand(data)
	case ForwardOpenSession:
		kind = EntryOpenSession
		data, err = n.sessionOpening()
	case ForwardSessionCommand:
		var c sessionCommand
		kind, err = EntrySessionCommand, c.unmarshal(data)
		err = cmp.Or(err, n.checkCommand(c.command))
	case ForwardCloseSession:
		kind, err = EntryCloseSession, new(sessionClosing).unmarshal(data)
	}
	if err != nil {
		return Result{}, err
	}
	return n.propose(ctx, kind, data)
}

// forward proposes at the leader, once, and waits until the entry is also applied on this node.
func (n *Node) forward(ctx context.Context, leader NodeID, kind ForwardKind, data []byte) (Result, error) {
	// The payload is cloned because the request may be under way for longer than ctx lasts.
	return n.carryOut(ctx, newForwarding(leader, kind, bytes.Clone(data)))
}

// maxForwards bounds the asynchronous commands on their way to the leader. It is the most that a leader
// serves for one member at once.
const maxForwards = 1024

// forwardAsync proposes at the leader without waiting for the outcome.
func (n *Node) forwardAsync(leader NodeID, command []byte, done func(Result, error)) error {
	if n.forwards.Add(1) > maxForwards {
		n.forwards.Add(-1)
		return ErrOverloaded
	}
	n.replica.begin(context.Background(), newForwarding(leader, ForwardPropose, command), func(result Result, err error) {
		n.forwards.Add(-1)
		n.callbacks.add(func() { done(result, err) })
	})
	return nil
}

// call implements [env].
func (l *loop) call(ctx context.Context, a askPeer, done func(*ForwardResponse, error)) {
	transport, peer := l.node.transport, a.request.To
	l.calls.Go(func() {
		if a.address != "" { // no worker tells the transport between two disks
			transport.UpdatePeers(map[NodeID]string{peer: a.address})
		}
		asking, cancel := withoutCause(ctx, a.timeout)
		defer cancel()
		answer, err := callPeer(asking, transport, peer, a.request)
		if deadline, ok := ctx.Deadline(); ok && err != nil && !time.Now().Before(deadline) {
			<-ctx.Done() // the call had the same deadline, and its timer may fire first
		}
		response, _ := answer.(*ForwardResponse)
		done(response, err)
	})
}

// withoutCause returns a context that ends with ctx but has no cause, because the cause of ctx may
// be how another command ended. If ctx has no deadline, it gets one after timeout. Otherwise the
// transport would set its own, which is meant for short calls.
func withoutCause(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(timeout)
	}
	bare, cancel := context.WithDeadline(context.WithoutCancel(ctx), deadline)
	stop := context.AfterFunc(ctx, cancel)
	return bare, func() { stop(); cancel() }
}
