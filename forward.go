package raft

import (
	"bytes"
	"cmp"
	"context"
	"fmt"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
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
		return proto.NewForwardResponse(n.engine.RunProcedure(ctx, p)), nil
	case response.Code != CodeOK, request.Kind == ForwardReadIndex, request.Kind == ForwardChecksum, request.Kind == ForwardFound, request.Kind == ForwardProbe:
		return response, nil
	case request.Kind == ForwardStatus && len(request.Payload) > 0:
		return respond(Result{}, fmt.Errorf("%w: a call of kind %d has a payload", ErrInvalidMessage, request.Kind)), nil
	case request.Kind == ForwardStatus:
		return respond(n.statusForPeer()), nil
	default:
		result, err := n.proposeFor(ctx, request)
		response := respond(result, err)
		if refused, ok := err.(*ApplyError); ok {
			response.Wrapped = proto.ApplyErrors(n.config.ApplyErrors).WrappedIn(refused.Err)
		}
		return response, nil
	}
}

// respond returns the response that carries an outcome to the member that has forwarded the call.
func respond(result Result, err error) *ForwardResponse {
	return proto.NewForwardResponse(proto.Result(result), err)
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
		var c proto.SessionCommand
		kind, err = EntrySessionCommand, c.Unmarshal(data)
		err = cmp.Or(err, n.checkCommand(c.Command))
	case ForwardCloseSession:
		kind, err = EntryCloseSession, new(proto.SessionClosing).Unmarshal(data)
	}
	if err != nil {
		return Result{}, err
	}
	return n.propose(ctx, kind, data)
}

// forward proposes at the leader, once, and waits until the entry is also applied on this node.
func (n *Node) forward(ctx context.Context, leader NodeID, kind EntryKind, data []byte, timeouts int) (Result, error) {
	values := n.replica.WatchValues(kind, data)
	// The payload is cloned because the request may be under way for longer than ctx lasts.
	result, err := n.engine.RunProcedure(ctx, procedure.NewAttempt(leader, forwardKinds[kind], bytes.Clone(data), timeouts))
	result.Value = values.End(result.Index)
	return Result(result), err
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
	values := n.replica.WatchValues(EntryCommand, command)
	n.replica.Begin(context.Background(), procedure.NewForward(leader, ForwardPropose, command), func(result proto.Result, err error) {
		n.forwards.Add(-1)
		result.Value = values.End(result.Index)
		n.engine.CallBack(func() { done(Result(result), err) })
	})
	return nil
}
