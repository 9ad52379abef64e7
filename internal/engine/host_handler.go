package engine

import (
	"context"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
)

// HostHandler is the [transport.Handler] of a Host. It passes each request to the replica of its group.
type HostHandler struct {
	host *Host

	mu      sync.Mutex
	senders map[proto.NodeID]*appendAnswers // that have appends without an answer
}

func newHostHandler(h *Host) *HostHandler {
	return &HostHandler{host: h, senders: map[proto.NodeID]*appendAnswers{}}
}

// Receive is a [transport.Receiver].
func (h *HostHandler) Receive(request proto.PeerRequest, respond proto.Responder) {
	h.host.shared.Receive(request, respond)
}

func (h *HostHandler) HandleVote(ctx context.Context, request *proto.VoteRequest) (*proto.VoteResponse, error) {
	return transport.Await[*proto.VoteResponse](ctx, h.Receive, request)
}

func (h *HostHandler) HandleHeartbeat(ctx context.Context, request *proto.Heartbeat) (*proto.HeartbeatResponse, error) {
	return transport.Await[*proto.HeartbeatResponse](ctx, h.Receive, request)
}

func (h *HostHandler) HandleAppend(ctx context.Context, request *proto.AppendEntries) (*proto.AppendResponse, error) {
	return transport.Await[*proto.AppendResponse](ctx, h.Receive, request)
}

func (h *HostHandler) HandleSnapshot(ctx context.Context, request *proto.InstallSnapshot) (*proto.SnapshotResponse, error) {
	return transport.Await[*proto.SnapshotResponse](ctx, h.Receive, request)
}

func (h *HostHandler) HandleTimeoutNow(ctx context.Context, request *proto.TimeoutNow) (*proto.TimeoutNowResponse, error) {
	return transport.Await[*proto.TimeoutNowResponse](ctx, h.Receive, request)
}

func (h *HostHandler) HandleForward(ctx context.Context, request *proto.ForwardRequest) (*proto.ForwardResponse, error) {
	if request.Kind == proto.ForwardHostCall && request.Group == 0 {
		return h.host.serveCall(ctx, request)
	}
	if proto.IsForHost(request) {
		return transport.Await[*proto.ForwardResponse](ctx, h.Receive, request)
	}
	t, err := h.host.shared.BeginForwarded(request)
	if err != nil {
		return nil, err
	}
	defer t.EndForwarded(request)
	home := h.host.home(t.Group)
	if home == nil || home.tenant != t {
		return nil, proto.StoppedError(h.host.settings.ID, nil)
	}
	return home.node.Handler.HandleForward(ctx, request)
}

// appendAnswers holds the answers to one sender until those before them are given.
type appendAnswers struct {
	waiting     []*appendAnswer
	isAnswering bool
}

type appendAnswer struct {
	respond  func(*proto.AppendResponse, error)
	isReady  bool
	response *proto.AppendResponse
	err      error
}

// BeginAppend answers each sender in the order of its requests, whatever their groups, as a [transport.Handler] promises. A
// TCPTransport needs that order only within a stream, and calls Receive instead.
func (h *HostHandler) BeginAppend(request *proto.AppendEntries, respond func(*proto.AppendResponse, error)) {
	from, a := request.From, &appendAnswer{respond: respond}
	h.mu.Lock()
	q := h.senders[from]
	if q == nil {
		q = new(appendAnswers)
		h.senders[from] = q
	}
	q.waiting = append(q.waiting, a)
	h.mu.Unlock()
	h.Receive(request, func(response proto.PeerResponse, err error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		a.response, _ = response.(*proto.AppendResponse)
		a.err, a.isReady = err, true
		if !q.isAnswering {
			h.answer(from, q)
		}
	})
}

// answer gives the answers that are due. mu is held, except during each.
func (h *HostHandler) answer(to proto.NodeID, q *appendAnswers) {
	for q.isAnswering = true; len(q.waiting) > 0 && q.waiting[0].isReady; {
		a := q.waiting[0]
		q.waiting[0], q.waiting = nil, q.waiting[1:]
		h.mu.Unlock()
		a.respond(a.response, a.err)
		h.mu.Lock()
	}
	q.isAnswering = false
	if len(q.waiting) == 0 {
		delete(h.senders, to)
	}
}
