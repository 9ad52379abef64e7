package replica

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// Requests of peers. Any goroutine may make them.

// Receive passes the request of a peer to the driver. It calls respond once, also if the replica has stopped.
func (r *Replica) Receive(request proto.PeerRequest, respond proto.Responder) {
	if m, ok := request.(*proto.AppendEntries); ok && r.share != nil && !r.Inbox.admitEntries(m.Entries.Size()) {
		respond(nil, fmt.Errorf("%w: group %d has more entries waiting for the disk of host %s than its share of MemoryBytes allows", proto.ErrOverloaded, m.Group, r.ID()))
		return
	}
	if m, ok := request.(*proto.ForwardRequest); ok && m.Kind == proto.ForwardOutcomes {
		respond = r.outcomesResponder(m, respond)
	}
	if m, ok := request.(*proto.Heartbeat); ok {
		r.Routes.NoteLeader(m.From, m.LeaderAddress)
	}
	r.tasks.noteCall(request)
	if !postCopy(&r.Inbox, &r.Inbox.requests, core.RequestReceived{Request: request, Respond: respond}) {
		respond(nil, proto.StoppedError(r.ID(), nil))
	}
}

// HandleForward serves a call that another member makes for one of its callers, and never forwards it again. An error
// means that nothing was accepted. status encodes the status for a peer. It blocks.
func (r *Replica) HandleForward(ctx context.Context, request *proto.ForwardRequest, status func() ([]byte, error)) (*proto.ForwardResponse, error) {
	if request.Number != 0 {
		r.served.begin(request)
		defer r.served.end(request)
	}
	received := newOutcome[proto.PeerResponse]()
	r.Receive(request, received.set)
	if !arrives(ctx, r.env, received.ready) {
		return nil, context.Cause(ctx)
	}
	if received.err != nil {
		return nil, received.err
	}
	respond := func(payload []byte, err error) (*proto.ForwardResponse, error) {
		return proto.NewForwardResponse(proto.Result{Response: payload}, err), nil
	}
	response := received.value.(*proto.ForwardResponse)
	switch p, kind := procedure.ForRequest(request, response), request.Kind; {
	case p != nil:
		return proto.NewForwardResponse(r.RunProcedure(ctx, p)), nil
	case response.Code != proto.CodeOK, kind == proto.ForwardReadIndex, kind == proto.ForwardChecksum, kind == proto.ForwardFound,
		kind == proto.ForwardProbe, kind == proto.ForwardOutcomes:
		return response, nil
	case kind == proto.ForwardStatus && len(request.Payload) > 0:
		return respond(nil, fmt.Errorf("%w: a call of kind %d has a payload", proto.ErrInvalidMessage, kind))
	case kind == proto.ForwardStatus:
		return respond(status())
	case kind == proto.ForwardServed:
		return respond(r.served.of(request.From), nil)
	case kind == proto.ForwardCommands:
		return respond(r.proposeAllFor(ctx, request))
	default:
		result, err := r.proposeFor(ctx, request)
		return r.commandResponse(request.KeptFrom, result, err), nil
	}
}

// proposeFor proposes for another member. The limits of this node apply, not that member's.
func (r *Replica) proposeFor(ctx context.Context, request *proto.ForwardRequest) (proto.Result, error) {
	kind, data, err := proto.EntryCommand, request.Payload, error(nil)
	switch request.Kind {
	case proto.ForwardOpenSession:
		kind = proto.EntryOpenSession
		data, err = r.sessionOpening()
	case proto.ForwardSessionCommand:
		kind = proto.EntrySessionCommand
	case proto.ForwardCloseSession:
		kind = proto.EntryCloseSession
	}
	if err := cmp.Or(err, r.checkForwarded(kind, data)); err != nil {
		return proto.Result{}, err
	}
	result, err := r.propose(ctx, kind, data, attempt{})
	if kind == proto.EntryOpenSession && err == nil { // that member may not have the entry yet
		result.Response = binary.BigEndian.AppendUint64(nil, uint64(r.sessionName(proto.EntryID{Index: result.Index, Term: result.Term})))
	}
	return result, err
}

// checkForwarded returns why this node does not propose an entry for another member.
func (r *Replica) checkForwarded(kind proto.EntryKind, data []byte) error {
	switch kind {
	case proto.EntryCommand:
		return r.checkCommand(data)
	case proto.EntrySessionCommand:
		var c proto.SessionCommand
		err := c.Unmarshal(data)
		return cmp.Or(err, r.checkCommand(c.Command))
	case proto.EntryCloseSession:
		return new(proto.SessionClosing).Unmarshal(data)
	default:
		return nil
	}
}

// proposeAllFor is proposeFor for a list of commands. It returns the outcomes for the response.
func (r *Replica) proposeAllFor(ctx context.Context, request *proto.ForwardRequest) ([]byte, error) {
	gs, err := r.newGuests(request)
	if err != nil {
		return nil, err
	}
	gs.enqueueAll(ctx)
	if !arrives(ctx, r.env, gs.done) {
		return nil, gs.abandon(ctx)
	}
	return gs.answer(ctx), nil
}
