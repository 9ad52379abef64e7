package transport

import (
	"context"
	"errors"
	"fmt"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
)

// Client is a raft.Transport without Serve, whose arguments are types of package raft.
type Client interface {
	UpdatePeers(peers map[proto.NodeID]string)
	CallVote(ctx context.Context, peer proto.NodeID, request *proto.VoteRequest) (*proto.VoteResponse, error)
	CallHeartbeat(ctx context.Context, peer proto.NodeID, request *proto.Heartbeat) (*proto.HeartbeatResponse, error)
	CallAppend(ctx context.Context, peer proto.NodeID, request *proto.AppendEntries) (*proto.AppendResponse, error)
	CallSnapshot(ctx context.Context, peer proto.NodeID, request *proto.InstallSnapshot) (*proto.SnapshotResponse, error)
	CallTimeoutNow(ctx context.Context, peer proto.NodeID, request *proto.TimeoutNow) (*proto.TimeoutNowResponse, error)
	CallForward(ctx context.Context, peer proto.NodeID, request *proto.ForwardRequest) (*proto.ForwardResponse, error)
	Close() error
}

// Handler is raft.Handler.
type Handler interface {
	HandleVote(ctx context.Context, request *proto.VoteRequest) (*proto.VoteResponse, error)
	HandleHeartbeat(ctx context.Context, request *proto.Heartbeat) (*proto.HeartbeatResponse, error)
	HandleAppend(ctx context.Context, request *proto.AppendEntries) (*proto.AppendResponse, error)
	HandleSnapshot(ctx context.Context, request *proto.InstallSnapshot) (*proto.SnapshotResponse, error)
	HandleTimeoutNow(ctx context.Context, request *proto.TimeoutNow) (*proto.TimeoutNowResponse, error)
	HandleForward(ctx context.Context, request *proto.ForwardRequest) (*proto.ForwardResponse, error)
	BeginAppend(request *proto.AppendEntries, respond func(*proto.AppendResponse, error))
}

// Stream is raft.AppendStream.
type Stream interface {
	Send(request *proto.AppendEntries) bool
	Close()
}

// Endpoint is raft.Local.
type Endpoint struct {
	ID          proto.NodeID
	Address     string
	Cluster     string
	Fingerprint [16]byte
	Incarnation uint64
	Logger      *zap.Logger
}

// Receiver posts a request to a replica, which answers it later.
type Receiver func(proto.PeerRequest, proto.Responder)

// callPeer makes the call that matches the type of a request.
func callPeer(ctx context.Context, t Client, peer proto.NodeID, request proto.PeerRequest) (proto.PeerResponse, error) {
	switch r := request.(type) {
	case *proto.VoteRequest:
		return responseOrError(t.CallVote(ctx, peer, r))
	case *proto.Heartbeat:
		return responseOrError(t.CallHeartbeat(ctx, peer, r))
	case *proto.AppendEntries:
		return responseOrError(t.CallAppend(ctx, peer, r))
	case *proto.InstallSnapshot:
		return responseOrError(t.CallSnapshot(ctx, peer, r))
	case *proto.TimeoutNow:
		return responseOrError(t.CallTimeoutNow(ctx, peer, r))
	case *proto.ForwardRequest:
		return responseOrError(t.CallForward(ctx, peer, r))
	default:
		panic(fmt.Sprintf("raft: no way to send a %T", r))
	}
}

// CallHandler calls the method that matches the type of a request.
func CallHandler(ctx context.Context, h Handler, request proto.PeerRequest) (proto.PeerResponse, error) {
	switch r := request.(type) {
	case *proto.VoteRequest:
		return responseOrError(h.HandleVote(ctx, r))
	case *proto.Heartbeat:
		return responseOrError(h.HandleHeartbeat(ctx, r))
	case *proto.AppendEntries:
		return responseOrError(h.HandleAppend(ctx, r))
	case *proto.InstallSnapshot:
		return responseOrError(h.HandleSnapshot(ctx, r))
	case *proto.TimeoutNow:
		return responseOrError(h.HandleTimeoutNow(ctx, r))
	case *proto.ForwardRequest:
		return responseOrError(h.HandleForward(ctx, r))
	default:
		panic(fmt.Sprintf("raft: no way to serve a %T", r))
	}
}

// responseOrError returns a response or an error, even if a transport or a handler has returned neither.
func responseOrError[R interface {
	*M
	proto.PeerResponse
}, M any](response R, err error) (proto.PeerResponse, error) {
	switch {
	case err != nil:
		return nil, err
	case response == nil:
		return nil, ErrNoResponse
	default:
		return response, nil
	}
}

// ErrNoResponse ends a call whose transport or handler has broken its contract.
var ErrNoResponse = errors.New("raft: the transport or the handler returned neither a response nor an error")

// Await passes a request to receive, and waits for the answer.
func Await[R proto.PeerResponse](ctx context.Context, receive Receiver, request proto.PeerRequest) (R, error) {
	type answer struct {
		response proto.PeerResponse
		err      error
	}
	var none R
	answers := make(chan answer, 1)
	receive(request, func(response proto.PeerResponse, err error) { answers <- answer{response, err} })
	select {
	case a := <-answers:
		r, _ := a.response.(R)
		return r, a.err
	case <-ctx.Done():
		return none, context.Cause(ctx)
	}
}
