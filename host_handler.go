package raft

import (
	"context"
	"sync"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport"
)

// hostHandler is the [Handler] of a Host. It passes each request to the replica of its group.
type hostHandler struct {
	host *Host

	mu      sync.Mutex
	senders map[NodeID]*appendAnswers // that have appends without an answer
}

func newHostHandler(h *Host) *hostHandler {
	return &hostHandler{host: h, senders: map[NodeID]*appendAnswers{}}
}

func (h *hostHandler) begin(request proto.PeerRequest, respond proto.Responder) {
	h.host.shared.Receive(request, respond)
}

func (h *hostHandler) HandleVote(ctx context.Context, request *VoteRequest) (*VoteResponse, error) {
	return transport.Await[*VoteResponse](ctx, h.begin, request)
}

func (h *hostHandler) HandleHeartbeat(ctx context.Context, request *Heartbeat) (*HeartbeatResponse, error) {
	return transport.Await[*HeartbeatResponse](ctx, h.begin, request)
}

func (h *hostHandler) HandleAppend(ctx context.Context, request *AppendEntries) (*AppendResponse, error) {
	return transport.Await[*AppendResponse](ctx, h.begin, request)
}

func (h *hostHandler) HandleSnapshot(ctx context.Context, request *InstallSnapshot) (*SnapshotResponse, error) {
	return transport.Await[*SnapshotResponse](ctx, h.begin, request)
}

func (h *hostHandler) HandleTimeoutNow(ctx context.Context, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return transport.Await[*TimeoutNowResponse](ctx, h.begin, request)
}

func (h *hostHandler) HandleForward(ctx context.Context, request *ForwardRequest) (*ForwardResponse, error) {
	if proto.IsPulse(request) {
		return transport.Await[*ForwardResponse](ctx, h.begin, request)
	}
	t, err := h.host.shared.BeginForwarded(request)
	if err != nil {
		return nil, err
	}
	defer t.EndForwarded(request)
	home := h.host.home(t.Group)
	if home == nil || home.tenant != t {
		return nil, proto.StoppedError(h.host.config.ID, nil)
	}
	return home.node.HandleForward(ctx, request)
}

// appendAnswers holds the answers to one sender until those before them are given.
type appendAnswers struct {
	waiting     []*appendAnswer
	isAnswering bool
}

type appendAnswer struct {
	respond  func(*AppendResponse, error)
	isReady  bool
	response *AppendResponse
	err      error
}

// BeginAppend answers each sender in the order of its requests, whatever their groups, as a [Handler] promises. A
// TCPTransport needs that order only within a stream, and calls begin instead.
func (h *hostHandler) BeginAppend(request *AppendEntries, respond func(*AppendResponse, error)) {
	from, a := request.From, &appendAnswer{respond: respond}
	h.mu.Lock()
	q := h.senders[from]
	if q == nil {
		q = new(appendAnswers)
		h.senders[from] = q
	}
	q.waiting = append(q.waiting, a)
	h.mu.Unlock()
	h.begin(request, func(response proto.PeerResponse, err error) {
		h.mu.Lock()
		defer h.mu.Unlock()
		a.response, _ = response.(*AppendResponse)
		if a.err, a.isReady = err, true; !q.isAnswering {
			h.answer(from, q)
		}
	})
}

// answer gives the answers that are due. mu is held, except during each.
func (h *hostHandler) answer(to NodeID, q *appendAnswers) {
	for q.isAnswering = true; len(q.waiting) > 0 && q.waiting[0].isReady; {
		a := q.waiting[0]
		q.waiting[0], q.waiting = nil, q.waiting[1:]
		h.mu.Unlock()
		a.respond(a.response, a.err)
		h.mu.Lock()
	}
	if q.isAnswering = false; len(q.waiting) == 0 {
		delete(h.senders, to)
	}
}
