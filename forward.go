package raft

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/transport"
)

// Calls that one member makes for a caller on another.

// HandleForward answers a call that another member has forwarded to its leader. It is for the
// transport. It never forwards a call again. An error means that nothing was accepted. All other
// outcomes are in the response.
func (n *Node) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	response, err := transport.Await[*ForwardResponse](ctx, n.replica.Receive, request)
	if err != nil {
		return nil, err
	}
	switch p := procedure.ForRequest(request, response); {
	case p != nil:
		return proto.NewForwardResponse(n.replica.RunProcedure(ctx, p)), nil
	case response.Code != CodeOK, request.Kind == ForwardReadIndex, request.Kind == ForwardChecksum, request.Kind == ForwardFound, request.Kind == ForwardProbe,
		request.Kind == ForwardOutcomes:
		return response, nil
	case request.Kind == ForwardStatus && len(request.Payload) > 0:
		return respond(Result{}, fmt.Errorf("%w: a call of kind %d has a payload", ErrInvalidMessage, request.Kind)), nil
	case request.Kind == ForwardStatus:
		return respond(n.statusForPeer()), nil
	case request.Kind == ForwardCommands:
		outcomes, err := n.proposeAllFor(ctx, request)
		return respond(Result{Response: outcomes}, err), nil
	default:
		result, err := n.proposeFor(ctx, request)
		return proto.ApplyErrors(n.config.ApplyErrors).NewCommandResponse(proto.Result(result), err), nil
	}
}

// respond returns the response that carries an outcome to the member that has forwarded the call.
func respond(result Result, err error) *ForwardResponse {
	return proto.NewForwardResponse(proto.Result(result), err)
}

// proposeFor proposes for another member. The limits of this node apply, not that member's.
func (n *Node) proposeFor(ctx context.Context, request *ForwardRequest) (Result, error) {
	kind, data, err := EntryCommand, request.Payload, error(nil)
	switch request.Kind {
	case ForwardOpenSession:
		kind = EntryOpenSession
		data, err = n.sessionOpening()
	case ForwardSessionCommand:
		kind = EntrySessionCommand
	case ForwardCloseSession:
		kind = EntryCloseSession
	}
	if err := cmp.Or(err, n.checkForwarded(kind, data)); err != nil {
		return Result{}, err
	}
	result, err := n.propose(ctx, kind, data, attempt{})
	if kind == EntryOpenSession && err == nil { // that member may not have the entry yet
		result.Response = binary.BigEndian.AppendUint64(nil, uint64(n.replica.SessionName(EntryID{Index: result.Index, Term: result.Term})))
	}
	return result, err
}

// checkForwarded returns why this node does not propose an entry for another member.
func (n *Node) checkForwarded(kind EntryKind, data []byte) error {
	switch kind {
	case EntryCommand:
		return n.checkCommand(data)
	case EntrySessionCommand:
		var c proto.SessionCommand
		err := c.Unmarshal(data)
		return cmp.Or(err, n.checkCommand(c.Command))
	case EntryCloseSession:
		return new(proto.SessionClosing).Unmarshal(data)
	default:
		return nil
	}
}

// proposeAllFor is proposeFor for a list of commands. It returns the outcomes for the response.
func (n *Node) proposeAllFor(ctx context.Context, request *ForwardRequest) ([]byte, error) {
	guests, err := n.replica.NewGuests(request, n.checkForwarded)
	if err != nil {
		return nil, err
	}
	guests.EnqueueWait(ctx)
	select {
	case <-guests.Done:
	case <-ctx.Done():
		return nil, guests.Abandon(ctx)
	}
	payload := make(chan []byte, 1)
	guests.Answer(ctx, func(outcomes []byte) { payload <- outcomes })
	return <-payload, nil
}

// maxForwards bounds the asynchronous commands on their way to the leader. It is the most calls that a leader
// serves for one member at once.
const maxForwards = 1024

// forwardAsync proposes at the leader without waiting for the outcome.
func (n *Node) forwardAsync(command []byte, done func(Result, error)) error {
	err := ErrOverloaded
	if n.forwards.Add(1) <= maxForwards {
		caller := &replica.ForwardingCallback{Callback: func(result proto.Result, err error) {
			n.forwards.Add(-1)
			n.engine.CallBack(func() { done(Result(result), err) })
		}}
		caller.Context = context.Background()
		err = n.replica.Inbox.Enqueue(EntryCommand, command, caller)
	}
	if err != nil {
		n.forwards.Add(-1)
	}
	return err
}
