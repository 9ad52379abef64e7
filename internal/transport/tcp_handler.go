package transport

import (
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
)

// tcpHandler makes the requests that a [Handler] serves.
type tcpHandler struct {
	Handler
	receive Receiver // or nil, see [TCP.Serve]

	// Requests that a node has answered. It keeps nothing of them, while any other Handler owns its requests.
	appends, heartbeats sync.Pool
}

// NewRequest implements [rpc.Handler].
func (h *tcpHandler) NewRequest(kind uint64, bulk bool) rpc.Request {
	switch {
	case kind == kindVote:
		return newTCPRequest[proto.VoteRequest](h, rpc.Urgent)
	case kind == kindHeartbeat:
		return pooledTCPRequest[proto.Heartbeat](h, rpc.Urgent, &h.heartbeats)
	case kind == kindTimeoutNow:
		return newTCPRequest[proto.TimeoutNow](h, rpc.Urgent)
	case kind == kindForward:
		return newTCPRequest[proto.ForwardRequest](h, rpc.Forwarded)
	case kind == kindAppend && bulk:
		return newTCPRequest[proto.AppendEntries](h, rpc.Bulk)
	case kind == kindSnapshot && bulk:
		return newTCPRequest[proto.InstallSnapshot](h, rpc.Bulk)
	case kind == kindStreamedAppend && bulk:
		return pooledTCPRequest[proto.AppendEntries](h, rpc.Ordered, &h.appends)
	default:
		return nil
	}
}

// tcpRequest is a request of a peer. It implements [rpc.Request].
type tcpRequest struct {
	rpc.Reply
	handler *tcpHandler
	class   rpc.Class
	message proto.PeerRequest

	// Set if the request is reused.
	pool      *sync.Pool
	responder proto.Responder
}

// newTCPRequest returns a request with an empty message, in one allocation.
func newTCPRequest[Message any](h *tcpHandler, class rpc.Class) *tcpRequest {
	r := new(struct {
		tcpRequest
		body Message
	})
	r.handler, r.class, r.message = h, class, any(&r.body).(proto.PeerRequest)
	return &r.tcpRequest
}

// pooledTCPRequest is newTCPRequest for the requests that every command or read causes.
func pooledTCPRequest[Message any](h *tcpHandler, class rpc.Class, pool *sync.Pool) *tcpRequest {
	if r, ok := pool.Get().(*tcpRequest); ok {
		return r
	}
	r := newTCPRequest[Message](h, class)
	if h.receive != nil {
		r.pool, r.responder = pool, r.respond
	}
	return r
}

func (r *tcpRequest) Read(f *rpc.Frame) (from string, err error) {
	switch beat, isBeat := r.message.(*proto.Heartbeat); {
	case r.class == rpc.Ordered:
		err = proto.UnmarshalAppendFrame(r.message.(*proto.AppendEntries), f.Message, f)
	case isBeat:
		err = proto.UnmarshalRecycledHeartbeat(beat, f.Message)
	default:
		err = r.message.(rpc.Message).UnmarshalBinary(f.Message)
	}
	return string(proto.HeaderOf(r.message).From), err
}

// Class lets reads, pulses and probes pass forwarded commands. They are few, since the reads of a follower share
// one question.
func (r *tcpRequest) Class() rpc.Class {
	if forward, ok := r.message.(*proto.ForwardRequest); ok && (forward.Kind == proto.ForwardReadIndex || forward.Kind == proto.ForwardPulse || forward.Kind == proto.ForwardProbe) {
		return rpc.Urgent
	}
	return r.class
}

// Begin posts urgent requests and those of a stream straight to a node's loop. That saves a
// goroutine or a closure for each.
func (r *tcpRequest) Begin() {
	switch h, class := r.handler, r.Class(); {
	case r.pool != nil:
		h.receive(r.message, r.responder)
	case h.receive != nil && class == rpc.Urgent:
		h.receive(r.message, r.respond)
	case class == rpc.Ordered:
		h.BeginAppend(r.message.(*proto.AppendEntries), func(response *proto.AppendResponse, err error) { r.respond(responseOrError(response, err)) })
	default:
		r.Go(r.serve)
	}
}

// serve calls the handler, and waits for its answer.
func (r *tcpRequest) serve() {
	if forward, ok := r.message.(*proto.ForwardRequest); ok {
		r.ChargeToGroup(len(forward.Payload))
	}
	r.respond(CallHandler(r.Context(), r.handler.Handler, r.message))
}

func (r *tcpRequest) respond(response proto.PeerResponse, err error) {
	size := 0
	if forward, _ := response.(*proto.ForwardResponse); forward != nil {
		size = len(forward.Payload) + len(forward.Message)
	}
	message, _ := response.(rpc.Message)
	r.Respond(message, size, err)
	if r.pool != nil {
		proto.Recycle(r.message)
		r.pool.Put(r)
	}
}
