package engine

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

// The calls that the applications on two hosts make of each other.

// ServeFunc is raft.HostConfig.Serve.
type ServeFunc func(ctx context.Context, from proto.NodeID, request []byte) ([]byte, error)

const (
	maxCallBytes   = 33 << 20 // the largest command, and what an application puts around it
	callOverhead   = 1 << 10  // counted for each call, which has a goroutine
	callTimeouts   = 10       // election timeouts, for a caller without a deadline
	callMemoryPart = 4        // the requests that are being served take this part of MemoryBytes
)

// Call is raft.Host.Call.
func (h *Host) Call(ctx context.Context, to proto.NodeID, request []byte) ([]byte, error) {
	if len(request) > maxCallBytes {
		return nil, fmt.Errorf("%w: a request of %d bytes: want at most %d", proto.ErrTooLarge, len(request), maxCallBytes)
	}
	if err := h.awaitOpened(ctx); err != nil {
		return nil, proto.WithSentinel(err, proto.ErrNotAccepted)
	}
	deadline, hasDeadline := ctx.Deadline()
	if !hasDeadline {
		deadline = time.Now().Add(callTimeouts * h.settings.ElectionTimeout)
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, deadline)
		defer cancel()
	}
	payload := proto.HostCall{Cluster: h.settings.Cluster, Timeout: uint64(max(0, time.Until(deadline))), Request: request}.Marshal()
	call := &proto.ForwardRequest{From: h.settings.ID, To: to, Kind: proto.ForwardHostCall, Payload: payload}
	var response proto.PeerResponse
	var err error
	if to == h.settings.ID {
		response, err = h.serveCall(ctx, call)
	} else {
		response, err = h.transport.Call(ctx, to, call)
	}
	switch {
	case err == nil:
	case errors.Is(err, proto.ErrNotAccepted):
		return nil, err
	case errors.Is(err, proto.ErrWrongCluster), errors.Is(err, proto.ErrWrongNode), errors.Is(err, proto.ErrUnsupported):
		return nil, proto.WithSentinel(err, proto.ErrNotAccepted)
	case ctx.Err() != nil:
		return nil, &proto.OutcomeUnknownError{Cause: replica.ContextError(ctx)}
	default:
		return nil, &proto.OutcomeUnknownError{Cause: err}
	}
	answer := response.(*proto.ForwardResponse)
	if answer.Code != proto.CodeOK {
		return nil, &proto.RemoteError{Peer: to, Code: proto.CodeInternal, Message: answer.Message}
	}
	return answer.Payload, nil
}

// serveCall returns an error only if the application has not seen the request.
func (h *Host) serveCall(ctx context.Context, request *proto.ForwardRequest) (*proto.ForwardResponse, error) {
	var call proto.HostCall
	switch s, malformed := &h.settings, call.Unmarshal(request.Payload); {
	case malformed != nil:
		return nil, malformed
	case request.To != s.ID || !proto.IsValidID(request.From):
		return nil, fmt.Errorf("%w: a call from %q to %q arrived at %q", proto.ErrWrongNode, request.From, request.To, s.ID)
	case call.Cluster != s.Cluster:
		return nil, fmt.Errorf("%w: host %s is configured for cluster %q, and %s for cluster %q", proto.ErrWrongCluster, s.ID, s.Cluster, request.From, call.Cluster)
	case h.Serve == nil:
		return nil, fmt.Errorf("%w: host %s has no HostConfig.Serve", proto.ErrUnsupported, s.ID)
	}
	size := int64(len(call.Request) + callOverhead)
	defer h.callBytes.Add(-size)
	if used := h.callBytes.Add(size); used > size && used > int64(h.sharing.MemoryBytes/callMemoryPart) {
		return nil, fmt.Errorf("%w: the calls of other hosts have used their share of the MemoryBytes of host %s", proto.ErrOverloaded, h.settings.ID)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Duration(call.Timeout))
	defer cancel()
	response, err := guard.Get("HostConfig.Serve", func() ([]byte, error) { return h.Serve(ctx, request.From, call.Request) })
	if err == nil && len(response) > maxCallBytes {
		err = fmt.Errorf("HostConfig.Serve has returned %d bytes: want at most %d", len(response), maxCallBytes)
	}
	if err != nil {
		return proto.NewForwardResponse(proto.Result{}, errors.New(err.Error())), nil
	}
	return &proto.ForwardResponse{Payload: response}, nil
}
