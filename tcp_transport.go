package raft

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"time"

	"go.uber.org/zap"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

// TCPTransport is the [Transport] between processes. It keeps two connections
// to each peer that it calls: one for small and urgent requests, one for log
// entries and snapshots, so that a heartbeat never waits behind these. It also
// implements [AppendStreamer].
//
// A connection is made when it is first needed, and again after it broke, with
// an exponential back-off between failures of at most half the timeout and at
// most 250 ms. While it lasts calls fail at once, with [ErrUnreachable]. A
// side that has heard nothing for one and a half of its timeouts considers the
// connection broken. The two sides exchange their timeouts, which may
// differ, and each sends something at least every half of the shorter one; in
// this a timeout below 50 ms counts as 50 ms.
//
// A host name is looked up for each attempt. A slow lookup goes on after the attempt,
// and the last good answer is used while the name service is slow or fails.
//
// Each connection starts with a handshake. It refuses peers of another cluster,
// connections meant for another node, and other versions of the protocol, with a
// reason that both sides log, at most one line a minute for each peer.
//
// A follower keeps a connection to its leader, and so learns within milliseconds that
// the leader's process has ended. Without Config.LeaseReads the election begins at once.
//
// A type may embed a *TCPTransport and override its calls. Entries travel through
// OpenAppendStream, not through CallAppend. Behind any other kind of wrapper a node
// notices the end of its leader only by the election timeout.
//
// Without [WithTLS], connections are neither encrypted nor authenticated.
type TCPTransport struct {
	connections *rpc.Transport
	names       *sockets.Resolver
	timeout     time.Duration
	hasDialer   bool // the user dials, and knows what addresses look like
}

const (
	defaultTCPTimeout     = time.Second
	defaultReceiveBudget  = 256 << 20
	defaultSendQueue      = 32 << 20
	defaultMaxConnections = 1024

	largeForward = 32 << 10              // larger commands use the connection for bulk
	maxStreamed  = wire.MaxFrame - 4<<10 // bounds the entries of one append, so that a frame has room for the other fields
)

// TCPOption is an option of [NewTCPTransport].
type TCPOption func(*tcpOptions)

type tcpOptions struct {
	rpc.Options
	hasDialer bool
}

// WithTLS encrypts all connections, those that are accepted and those that are
// made. The one config is used for both: Certificates for this node, RootCAs to
// check the peers that it dials, ClientAuth and ClientCAs to check those that
// dial it. A certificate is shown on both sides, so it needs both extended key usages,
// for servers and for clients. Set ClientAuth to tls.RequireAndVerifyClientCert, else anyone may
// connect.
//
// With that ClientAuth each certificate must be for the node that shows it, so that no
// member can pose as another: the id of the node is among the DNS names of the
// certificate, exactly, or is its common name if it has no DNS names. The
// side that dials expects the id of the node that it looks for, in place of the host in
// its address, and the other side the id by which the peer calls itself.
// [WithoutCertificateNames] turns that off. A ServerName in the config is expected beside
// it. With any other ClientAuth the host of the peer's address, or ServerName, is expected
// in its certificate.
//
// A node with TLS and one without refuse each other. With a nil config Serve and all
// calls fail, so that a request for TLS never results in plain text.
func WithTLS(config *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		if o.TLS = func() *tls.Config { return config }; config == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithCurrentTLS is [WithTLS] with a config that can change: current is called for each new
// connection. So certificates and authorities can be replaced while the node runs. current may
// be called from several goroutines at once, and must not change a config after returning it.
func WithCurrentTLS(current func() *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		if o.TLS = current; current == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithoutCertificateNames turns off the check of node ids that [WithTLS] describes. A node then
// accepts any certificate that the authorities of the config have signed. The side that dials
// expects the host of the peer's address in the certificate, or ServerName if the config has one.
func WithoutCertificateNames() TCPOption {
	return func(o *tcpOptions) { o.AnyName = true }
}

// WithListenAddress makes Serve listen on address, such as ":7000", while other members dial
// Config.Address. Use it behind a port mapping, or if the node's name may not resolve yet when it
// starts. [WithListener] takes precedence.
func WithListenAddress(address string) TCPOption {
	return func(o *tcpOptions) { o.ListenAddress = address }
}

// WithListener makes Serve accept from listener in place of listening on the
// node's address. The transport owns the listener and closes it. With WithTLS
// the listener is a plain one: the transport does the TLS. Without it the
// connections of other nodes begin with the byte 0x8c, which no text protocol
// uses, so a port can be shared with clients. If closing the listener does not end
// its Accept within a second, that one goroutine outlives the node.
func WithListener(listener net.Listener) TCPOption {
	return func(o *tcpOptions) { o.Listener = listener }
}

// WithDialer makes the transport connect to peers with dial, which must return
// when its ctx ends. With WithTLS it returns plain connections: the transport
// does the TLS. An error that wraps the system's "connection refused" counts as
// evidence that the peer's process has ended.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) TCPOption {
	return func(o *tcpOptions) { o.Dial, o.hasDialer = dial, true }
}

// WithReceiveBudget bounds the bytes of requests that have been received and not
// answered yet, over all connections. When it is used up, connections for log
// entries and snapshots are read no further, and break if that lasts longer than
// the timeout; small and urgent requests go on. One request is always accepted,
// however large. Default 256 MiB. On a [Host], forwarded commands count towards
// HostConfig.MemoryBytes instead once they have arrived.
func WithReceiveBudget(bytes int) TCPOption {
	return func(o *tcpOptions) { o.ReceiveBudget = bytes }
}

// WithSendQueue bounds the bytes that wait to be written on one connection or
// append stream. When it is full, calls fail with [ErrUnreachable] and Send
// returns false. One message is always accepted, however large. Default 32 MiB.
func WithSendQueue(bytes int) TCPOption {
	return func(o *tcpOptions) { o.SendQueue = bytes }
}

// WithMaxConnections bounds the connections that peers may have to this node at
// once. A peer uses two; more are closed as they come in. Default 1024.
func WithMaxConnections(connections int) TCPOption {
	return func(o *tcpOptions) { o.MaxConnections = connections }
}

// NewTCPTransport returns a transport that knows the addresses of peers, each
// "host:port"; UpdatePeers replaces them later. It does nothing before Serve.
//
// timeout should be a quarter to a whole election timeout. 0 means one second. It bounds:
//
//   - connecting, with the handshake;
//   - the time that a peer takes to accept 64 KiB, or a whole message if that is smaller;
//   - silence on a connection, see [TCPTransport];
//   - the wait for the response to a vote request, a heartbeat or a TimeoutNow;
//   - calls that may wait for a disk or a majority, if their ctx has no deadline.
//
// Appends on a stream are answered when they are durable, without a bound.
func NewTCPTransport(peers map[NodeID]string, timeout time.Duration, options ...TCPOption) *TCPTransport {
	if timeout <= 0 {
		timeout = defaultTCPTimeout
	}
	names := sockets.NewResolver()
	o := tcpOptions{Options: rpc.Options{
		Timeout:        timeout,
		Dial:           sockets.NewDialer(names).Connect,
		ReceiveBudget:  defaultReceiveBudget,
		SendQueue:      defaultSendQueue,
		MaxConnections: defaultMaxConnections,
		Errors:         &tcpErrors,
	}}
	for _, option := range options {
		option(&o)
	}
	return &TCPTransport{rpc.New(addressesByName(peers), o.Options), names, timeout, o.hasDialer}
}

// addressesByName converts addresses for package rpc.
func addressesByName(peers map[NodeID]string) map[string]string {
	book := make(map[string]string, len(peers))
	for id, address := range peers {
		book[string(id)] = address
	}
	return book
}

// Serve listens on local.Address, unless the transport was made with
// [WithListener] or [WithListenAddress], and returns. It may be called once. Its error says what to do
// about the address.
func (t *TCPTransport) Serve(local Local, handler Handler) error {
	if local.Logger == nil {
		local.Logger = zap.NewNop()
	}
	return t.connections.Serve(rpc.Node{
		ID: string(local.ID), Address: local.Address, Fingerprint: local.Fingerprint, Incarnation: local.Incarnation, Logger: local.Logger,
	}, newTCPHandler(handler))
}

// Addr returns the address that the transport listens on, nil before Serve.
func (t *TCPTransport) Addr() net.Addr { return t.connections.Addr() }

// UpdatePeers replaces the addresses of peers. Connections to a peer whose
// address changed, or that has none any more, are closed. It does not block.
func (t *TCPTransport) UpdatePeers(peers map[NodeID]string) {
	t.connections.UpdatePeers(addressesByName(peers))
}

// Close implements [Transport]. It waits for handlers that are running; their
// ctx has ended. It may be called more than once.
func (t *TCPTransport) Close() error {
	defer t.names.Close()
	return t.connections.Close()
}

// TCPStats are counters of a [TCPTransport] since it was made, and its present
// connections.
type TCPStats struct {
	Accepted          uint64 // connections of peers that passed the handshake
	Dialed            uint64 // connections to peers that passed the handshake
	DialsFailed       uint64 // attempts that did not get so far
	HandshakesRefused uint64 // by this node or by a peer
	MalformedFrames   uint64 // that made this node close a connection
	Overloaded        uint64 // requests refused because too many of one connection were running
	FramesSent        uint64
	FramesReceived    uint64
	BytesSent         uint64 // in frames
	BytesReceived     uint64 // in frames
	Connections       int    // open now, both ways
	ReceivedBytes     int    // of the receive budget, taken now
}

// Stats returns a copy of the counters.
func (t *TCPTransport) Stats() TCPStats { return TCPStats(t.connections.Stats()) }

// CallVote implements [Transport].
func (t *TCPTransport) CallVote(ctx context.Context, peer NodeID, request *VoteRequest) (*VoteResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindVote, Request: request}, new(VoteResponse))
}

// CallHeartbeat implements [Transport].
func (t *TCPTransport) CallHeartbeat(ctx context.Context, peer NodeID, request *Heartbeat) (*HeartbeatResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindHeartbeat, Request: request}, new(HeartbeatResponse))
}

// CallTimeoutNow implements [Transport].
func (t *TCPTransport) CallTimeoutNow(ctx context.Context, peer NodeID, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return callTCP(ctx, t, rpc.Call{Peer: string(peer), Kind: kindTimeoutNow, Request: request}, new(TimeoutNowResponse))
}

// CallAppend implements [Transport].
func (t *TCPTransport) CallAppend(ctx context.Context, peer NodeID, request *AppendEntries) (*AppendResponse, error) {
	if size := proto.EncodedSize(request.Entries); size > maxStreamed {
		return nil, fmt.Errorf("%w: entries of %d bytes for %s do not fit into a frame, which takes %d", ErrTooLarge, size, peer, maxStreamed)
	}
	call := rpc.Call{Peer: string(peer), Kind: kindAppend, Bulk: true, Size: request.Entries.Size(), Request: proto.SummedAppend{AppendEntries: request}}
	return callTCP(ctx, t, call, new(AppendResponse))
}

// CallSnapshot implements [Transport].
func (t *TCPTransport) CallSnapshot(ctx context.Context, peer NodeID, request *InstallSnapshot) (*SnapshotResponse, error) {
	call := rpc.Call{Peer: string(peer), Kind: kindSnapshot, Bulk: true, Size: len(request.Data), Request: request}
	return callTCP(ctx, t, call, new(SnapshotResponse))
}

// CallForward implements [Transport]. A large request uses the connection for
// bulk, so that it does not delay votes.
func (t *TCPTransport) CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error) {
	size := len(request.Payload)
	call := rpc.Call{Peer: string(peer), Kind: kindForward, Bulk: size > largeForward, Size: size, Request: request}
	call.Quiet = request.Kind == ForwardStatus || request.Kind == ForwardPulse // these also go to nodes that were removed long ago
	return callTCP(ctx, t, call, new(ForwardResponse))
}

// callTCP makes a call, and returns the response or an error. The timeout bounds it, unless it
// may wait for a disk or a majority and ctx has a deadline.
func callTCP[Response rpc.Message](ctx context.Context, t *TCPTransport, call rpc.Call, response Response) (Response, error) {
	mayWait := call.Bulk || call.Kind == kindForward
	if _, hasDeadline := ctx.Deadline(); !mayWait || !hasDeadline {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, t.timeout)
		defer cancel()
	}
	call.Response = response
	if err := t.connections.Call(ctx, call); err != nil {
		var none Response
		return none, err
	}
	return response, nil
}

// start sends a heartbeat, a vote request or a small forwarded call without blocking a goroutine. A linearizable
// read costs a round of heartbeats, a question to the leader, or both, so every wake-up counts.
// start returns false and sends nothing for other requests, or if no connection has room.
// Otherwise it calls done exactly once.
func (t *TCPTransport) start(peer NodeID, request proto.PeerRequest, timeout time.Duration, done proto.Responder) bool {
	var call rpc.Call
	switch r := request.(type) {
	case *Heartbeat:
		call = rpc.Call{Peer: string(peer), Kind: kindHeartbeat, Request: r, Response: new(HeartbeatResponse)}
		timeout = min(timeout, t.timeout)
	case *VoteRequest:
		call = rpc.Call{Peer: string(peer), Kind: kindVote, Request: r, Response: new(VoteResponse)}
		timeout = min(timeout, t.timeout)
	case *ForwardRequest:
		call = rpc.Call{Peer: string(peer), Kind: kindForward, Request: r, Response: new(ForwardResponse)}
	default:
		return false
	}
	response := call.Response.(proto.PeerResponse)
	return t.connections.Start(call, timeout, func(err error) {
		if err != nil {
			done(nil, err)
			return
		}
		done(response, nil)
	})
}

// OpenAppendStream implements [AppendStreamer]. One connection serves all
// streams to a peer; it stays when they are closed.
func (t *TCPTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return tcpStream{t.connections.OpenStream(string(peer), kindStreamedAppend, func(response rpc.Message) { onResponse(response.(*AppendResponse)) }, onClosed)}
}

// tcpStream is an [AppendStream].
type tcpStream struct{ stream *rpc.Stream }

func (s tcpStream) Send(request *AppendEntries) bool {
	if proto.EncodedSize(request.Entries) > maxStreamed {
		return false
	}
	message, size := proto.SummedAppend{AppendEntries: request}, request.Entries.Size()
	if request.Entries.Len() > 1 { // there are several callers, and a follower syncs once for what arrives together
		return s.stream.SendWithOthers(message, new(AppendResponse), size)
	}
	return s.stream.Send(message, new(AppendResponse), size)
}

func (s tcpStream) Close() { s.stream.Close() }

// tcpErrors gives each error of a connection its class. The class decides whether a retry is
// safe, see [ErrNotAccepted].
var tcpErrors = rpc.Errors{
	NotSent: func(peer, address string, cause error) error { return unreachable(NodeID(peer), address, cause) },
	Lost: func(what string, cause error) error {
		return &lostError{"raft: " + what + ": " + proto.ErrorText(cause), cause}
	},
	Refused: func(peer string, code uint64, text string) error {
		return &RemoteError{Peer: NodeID(peer), Code: proto.CodeOnWire(code), Message: text}
	},
	Code: func(err error) uint64 { return uint64(CodeOf(err)) },

	Unreachable:    ErrUnreachable,
	InvalidMessage: ErrInvalidMessage,
	Unsupported:    ErrUnsupported,
	Overloaded:     ErrOverloaded,
	TooLarge:       ErrTooLarge,
	WrongNode:      ErrWrongNode,
	WrongCluster:   ErrWrongCluster,
	AddressChanged: proto.ErrAddressChanged,
}

// unreachable returns the error of a request that was not sent. Its text differs if the peer
// was reached and refused the handshake.
func unreachable(peer NodeID, address string, cause error) error {
	text := fmt.Sprintf("%v: %s at %s: %s", ErrUnreachable, peer, address, proto.ErrorText(cause))
	if refusal, ok := proto.AsRemoteError(cause); ok {
		text = fmt.Sprintf("raft: %s at %s refuses the connection: %s", peer, address, proto.RemoteText(refusal))
	}
	return &notSentError{lostError{text, cause}}
}

// lostError ends requests whose connection broke. The cause may concern another request, so
// lostError does not match it if it says how a command ended.
type lostError struct {
	text  string
	cause error
}

func (e *lostError) Error() string { return e.text }

func (e *lostError) Unwrap() error { return proto.Unclassified(e.cause) }

// notSentError is a lostError of requests that were not sent. It also matches ErrUnreachable.
type notSentError struct{ lostError }

func (e *notSentError) Is(target error) bool {
	return target == ErrUnreachable || target == ErrNotAccepted
}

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
