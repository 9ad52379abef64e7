package transport

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

// TCP is the inside of a raft.TCPTransport.
type TCP struct {
	Connections *rpc.Transport

	options    TCPOptions
	firstPeers map[proto.NodeID]string // as NewTCP has got them
	names      *sockets.Resolver
}

const (
	defaultTCPTimeout     = time.Second
	defaultReceiveBudget  = 256 << 20
	defaultSendQueue      = 32 << 20
	defaultMaxConnections = 1024

	largeForward = 32 << 10              // larger commands use the connection for bulk
	maxStreamed  = wire.MaxFrame - 4<<10 // bounds the entries of one append, so that a frame has space for the other fields
)

// The kinds of requests on a connection. The numbers are part of the protocol.
const (
	kindVote           = 1
	kindHeartbeat      = 2
	kindAppend         = 3
	kindSnapshot       = 4
	kindTimeoutNow     = 5
	kindForward        = 6
	kindStreamedAppend = 7 // an AppendEntries that is served and answered in order
)

// TCPOptions are what the options of a raft.TCPTransport set.
type TCPOptions struct {
	rpc.Options
	Lookup func(ctx context.Context, host string) ([]netip.Addr, error)
}

// NewTCP returns a transport with the default options, as configure has changed them.
func NewTCP(peers map[proto.NodeID]string, timeout time.Duration, configure func(*TCPOptions)) *TCP {
	if timeout <= 0 {
		timeout = defaultTCPTimeout
	}
	names := sockets.NewResolver()
	o := TCPOptions{Lookup: names.Lookup, Options: rpc.Options{
		Timeout:        timeout,
		Dial:           sockets.NewDialer(names).Connect,
		ReceiveBudget:  defaultReceiveBudget,
		SendQueue:      defaultSendQueue,
		MaxConnections: defaultMaxConnections,
		Errors:         &tcpErrors,
	}}
	configure(&o)
	t := &TCP{options: o, firstPeers: maps.Clone(peers), names: names}
	if o.IsLoopbackOnly() && !o.HasDialer {
		o.Dial = t.dialLoopback(o.Dial)
	}
	t.Connections = rpc.New(addressesByName(peers), o.Options)
	return t
}

// Serve listens, and returns. receive leads to the same replicas as handler, on a shorter way. It is nil unless handler is
// that of a node or a host, because a wrapper may override their methods.
func (t *TCP) Serve(local Endpoint, handler Handler, receive Receiver) error {
	if local.Logger == nil {
		local.Logger = zap.NewNop()
	}
	return t.Connections.Serve(rpc.Node{
		ID: string(local.ID), Address: local.Address, Fingerprint: local.Fingerprint, Incarnation: local.Incarnation, Logger: local.Logger,
	}, &tcpHandler{Handler: handler, receive: receive})
}

// UpdatePeers implements [Client].
func (t *TCP) UpdatePeers(peers map[proto.NodeID]string) {
	t.Connections.UpdatePeers(addressesByName(peers))
}

// Close implements [Client].
func (t *TCP) Close() error {
	defer t.names.Close()
	return t.Connections.Close()
}

// CallVote implements [Client].
func (t *TCP) CallVote(ctx context.Context, peer proto.NodeID, request *proto.VoteRequest) (*proto.VoteResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindVote, Request: request}, new(proto.VoteResponse))
}

// CallHeartbeat implements [Client].
func (t *TCP) CallHeartbeat(ctx context.Context, peer proto.NodeID, request *proto.Heartbeat) (*proto.HeartbeatResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindHeartbeat, Request: request}, new(proto.HeartbeatResponse))
}

// CallTimeoutNow implements [Client].
func (t *TCP) CallTimeoutNow(ctx context.Context, peer proto.NodeID, request *proto.TimeoutNow) (*proto.TimeoutNowResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindTimeoutNow, Request: request}, new(proto.TimeoutNowResponse))
}

// CallAppend implements [Client].
func (t *TCP) CallAppend(ctx context.Context, peer proto.NodeID, request *proto.AppendEntries) (*proto.AppendResponse, error) {
	if size := proto.EncodedSize(request.Entries); size > maxStreamed {
		return nil, fmt.Errorf("%w: entries of %d bytes for %s do not fit into a frame, which takes %d", proto.ErrTooLarge, size, peer, maxStreamed)
	}
	call := rpc.Call{Peer: string(peer), Kind: kindAppend, Bulk: true, Size: request.Entries.Size(), Request: proto.SummedAppend{AppendEntries: request}}
	return callTCP(ctx, t, call, new(proto.AppendResponse))
}

// CallSnapshot implements [Client].
func (t *TCP) CallSnapshot(ctx context.Context, peer proto.NodeID, request *proto.InstallSnapshot) (*proto.SnapshotResponse, error) {
	return callTCP(ctx, t, snapshotCall(peer, request), new(proto.SnapshotResponse))
}

func snapshotCall(peer proto.NodeID, request *proto.InstallSnapshot) rpc.Call {
	return rpc.Call{Peer: string(peer), Kind: kindSnapshot, Bulk: true, Size: len(request.Data), Request: request}
}

// CallForward implements [Client].
func (t *TCP) CallForward(ctx context.Context, peer proto.NodeID, request *proto.ForwardRequest) (*proto.ForwardResponse, error) {
	return callTCP(ctx, t, forwardCall(peer, request), new(proto.ForwardResponse))
}

func forwardCall(peer proto.NodeID, request *proto.ForwardRequest) rpc.Call {
	size := len(request.Payload)
	call := rpc.Call{Peer: string(peer), Kind: kindForward, Bulk: size > largeForward, Size: size, Request: request}
	call.Quiet = request.Kind == proto.ForwardStatus || request.Kind == proto.ForwardHostCall || proto.IsForHost(request) || request.Kind == proto.ForwardProbe // these also go to nodes that were removed long ago
	return call
}

// callPatiently makes the call for a request that may be large. It reports false for others, and makes no call.
func (t *TCP) callPatiently(ctx context.Context, peer proto.NodeID, request proto.PeerRequest, p rpc.Patience) (_ proto.PeerResponse, isMade bool, _ error) {
	var call rpc.Call
	switch r := request.(type) {
	case *proto.InstallSnapshot:
		call = snapshotCall(peer, r)
		call.Response = new(proto.SnapshotResponse)
	case *proto.ForwardRequest:
		call = forwardCall(peer, r)
		call.Response = new(proto.ForwardResponse)
	default:
		return nil, false, nil
	}
	call.Patience = p
	if err := t.Connections.Call(ctx, call); err != nil {
		return nil, true, err
	}
	return call.Response.(proto.PeerResponse), true, nil
}

// callTCP makes a call, and returns the response or an error. The timeout bounds the answer to a small request. One that
// may be large, or wait for a disk or a majority, has the deadline of ctx. Without one, its timeout runs from its last progress.
func callTCP[Response rpc.Message](ctx context.Context, t *TCP, call rpc.Call, response Response) (Response, error) {
	switch _, hasDeadline := ctx.Deadline(); {
	case !call.Bulk && call.Kind != kindForward:
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.options.Timeout)
		defer cancel()
	case !hasDeadline:
		call.Patience.Timeout = t.options.Timeout
	}
	call.Response = response
	if err := t.Connections.Call(ctx, call); err != nil {
		var none Response
		return none, err
	}
	return response, nil
}

// start sends a heartbeat, a vote request or a small forwarded call without blocking a goroutine. A linearizable
// read costs a round of heartbeats, a question to the leader, or both, so every wake-up counts.
// start returns false and sends nothing for other requests, or if no connection has capacity.
// Otherwise it calls done exactly once.
func (t *TCP) start(peer proto.NodeID, request proto.PeerRequest, timeout time.Duration, done proto.Responder) bool {
	var call rpc.Call
	switch r := request.(type) {
	case *proto.Heartbeat:
		call = rpc.Call{Peer: string(peer), Kind: kindHeartbeat, Request: r, Response: new(proto.HeartbeatResponse)}
		timeout = min(timeout, t.options.Timeout)
	case *proto.VoteRequest:
		call = rpc.Call{Peer: string(peer), Kind: kindVote, Request: r, Response: new(proto.VoteResponse)}
		timeout = min(timeout, t.options.Timeout)
	case *proto.ForwardRequest:
		call = rpc.Call{Peer: string(peer), Kind: kindForward, Request: r, Response: new(proto.ForwardResponse)}
		if r.Kind == proto.ForwardPulse { // a host sends one at a time, and a repeat could not overtake this one
			timeout = max(timeout, t.options.Timeout)
		}
	default:
		return false
	}
	call.Patience.Timeout = timeout
	response := call.Response.(proto.PeerResponse)
	return t.Connections.Start(call, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(response, nil)
	})
}

// OpenStream opens an append stream. onProgress may be nil, see [rpc.Transport.OpenStream].
func (t *TCP) OpenStream(peer proto.NodeID, onResponse func(*proto.AppendResponse), onClosed func(error), onProgress func()) Stream {
	answered := func(response rpc.Message) { onResponse(response.(*proto.AppendResponse)) }
	return tcpStream{t.Connections.OpenStream(string(peer), kindStreamedAppend, answered, onClosed, onProgress)}
}

// tcpStream is an [Stream].
type tcpStream struct{ stream *rpc.Stream }

func (s tcpStream) Send(request *proto.AppendEntries) bool {
	if proto.EncodedSize(request.Entries) > maxStreamed {
		return false
	}
	message, size := proto.SummedAppend{AppendEntries: request}, request.Entries.Size()
	if request.Entries.Len() > 1 { // there are several callers, and a follower syncs once for what arrives together
		return s.stream.SendWithOthers(message, new(proto.AppendResponse), size)
	}
	return s.stream.Send(message, new(proto.AppendResponse), size)
}

func (s tcpStream) Close() { s.stream.Close() }

// addressesByName converts addresses for package rpc.
func addressesByName(peers map[proto.NodeID]string) map[string]string {
	book := make(map[string]string, len(peers))
	for id, address := range peers {
		book[string(id)] = address
	}
	return book
}
