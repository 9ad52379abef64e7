package raft

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"github.com/raft/raft/internal/engine"
	"github.com/raft/raft/internal/transport"
	"github.com/raft/raft/internal/transport/rpc"
)

// TCPTransport is the [Transport] between processes. It keeps two connections to each peer, so that heartbeats never
// wait behind bulk data, and reconnects by itself. Followers notice within milliseconds that their leader's process has
// ended. A wrapper keeps that ability only if it embeds the *TCPTransport, and sees entries in OpenAppendStream, not in
// CallAppend. Only without a wrapper does the node learn that bytes are still moving, which thin links need.
//
// [WithKey] or [WithTLS] encrypts and authenticates connections. Without them or [WithPlainText], connections stay on
// loopback: Start fails with [ErrConfig] if the node would listen elsewhere, or if a peer is elsewhere.
type TCPTransport struct {
	inner *transport.TCP
}

// tcp is promoted to the types that embed a TCPTransport.
func (t *TCPTransport) tcp() *transport.TCP {
	if t == nil {
		return nil
	}
	return t.inner
}

// TCPOption is an option of [NewTCPTransport].
type TCPOption func(*tcpOptions)

type tcpOptions = transport.TCPOptions

// WithKey encrypts and authenticates all connections with mutual TLS, from a secret that the members share. A key is 32
// random bytes or more, such as the line that "raftctl keygen" prints, and never a password. Every byte counts,
// including a line end. Whoever has a key can pose as any member, and nothing expires.
//
// The node presents the first key and accepts all. So three rolling restarts change a key: add the new one, make it the
// first, and drop the old one. Start fails with [ErrConfig] if a key is missing or too short, or together with
// [WithTLS].
func WithKey(keys ...[]byte) TCPOption {
	derived, err := rpc.NewKeys(keys)
	return func(o *tcpOptions) {
		o.Keys = derived
		if err != nil {
			o.Misuse = err
		}
	}
}

// WithPlainText allows connections without TLS beyond loopback. Everyone who reaches the port can then read and change
// the data.
//
// Together with [WithKey] or [WithTLS] the node accepts both kinds, and falls back to plain text only for a peer
// without TLS. So two rolling restarts secure a cluster: add WithKey, and then drop WithPlainText. It is not secure in
// between.
func WithPlainText() TCPOption {
	return func(o *tcpOptions) { o.PlainText = true }
}

// WithTLS encrypts and authenticates all connections with mutual TLS and your own authority. [WithKey] is simpler.
// Certificates identify this node as server and as client, so they need both extended key usages. ClientCAs verify the
// peers that dial it. RootCAs, or else ClientCAs, verify the peers that it dials. The system's authorities are never
// trusted by default.
//
// A node's ID must equal one of its certificate's DNS names, or the common name if there are none. That replaces the
// check of the host name. A ServerName in config is expected as well. ClientAuth is ignored, InsecureSkipVerify skips
// only the host name, and VerifyPeerCertificate and VerifyConnection can refuse more.
//
// Start fails with [ErrConfig] if config is nil, or has neither ClientCAs nor both GetConfigForClient and RootCAs. A
// config from GetConfigForClient needs ClientCAs.
func WithTLS(config *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		o.TLS = func() *tls.Config { return config }
		if config == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithCurrentTLS is [WithTLS] with certificates that can change. current is called for each new connection, possibly
// concurrently, and must not change a config after returning it. While it returns nil, connections fail.
func WithCurrentTLS(current func() *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		o.TLS = current
		if current == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithoutCertificateNames makes [WithTLS] accept any certificate of its authorities, whatever the node's ID. The side
// that dials expects the host of the peer's address, or ServerName if that is set.
func WithoutCertificateNames() TCPOption {
	return func(o *tcpOptions) { o.AnyName = true }
}

// WithListenAddress listens on address, such as ":7000", while other members dial Config.Address. [WithListener] takes
// precedence.
func WithListenAddress(address string) TCPOption {
	return func(o *tcpOptions) { o.ListenAddress = address }
}

// WithListener accepts connections from listener, which the transport owns and closes. Pass a plain listener, because
// the transport does the TLS. A connection counts as loopback if its RemoteAddr is on loopback or is no IP address, so
// a local proxy lets its clients in. To share a port, route connections that begin with the byte 0x8c, or 0x16 for TLS.
func WithListener(listener net.Listener) TCPOption {
	// If Close does not end its Accept within a second, the goroutine that calls Accept outlives the node.
	return func(o *tcpOptions) { o.Listener = listener }
}

// WithDialer connects to peers with dial, which must return plain connections and obey its ctx. They are judged like
// those of [WithListener]. The error "connection refused" counts as evidence that the peer's process has ended.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) TCPOption {
	return func(o *tcpOptions) { o.Dial, o.HasDialer = dial, true }
}

// WithReceiveBudget bounds the bytes of unanswered requests over all connections, but always admits one. At the bound,
// entries and snapshots wait. Default 256 MiB.
func WithReceiveBudget(bytes int) TCPOption {
	return func(o *tcpOptions) { o.ReceiveBudget = bytes }
}

// WithSendQueue bounds the bytes that wait to be written on one connection or stream, but always admits one message. At
// the bound, calls fail with [ErrUnreachable]. Default 32 MiB.
func WithSendQueue(bytes int) TCPOption {
	return func(o *tcpOptions) { o.SendQueue = bytes }
}

// WithMaxConnections bounds the incoming connections. Each peer uses two. Default 1024.
func WithMaxConnections(connections int) TCPOption {
	return func(o *tcpOptions) { o.MaxConnections = connections }
}

// NewTCPTransport returns a transport that knows the addresses of peers, each "host:port". It does nothing until the
// node starts.
//
// timeout must exceed a round trip, and the election timeout is a good value. 0 means one second. It bounds each round
// trip of connecting, and the answer to a vote or a heartbeat. Other calls whose ctx has no deadline get it from when
// their bytes last moved. A connection lives while bytes arrive, and breaks after 1.5 timeouts without any.
func NewTCPTransport(peers map[NodeID]string, timeout time.Duration, options ...TCPOption) *TCPTransport {
	return &TCPTransport{transport.NewTCP(peers, timeout, func(o *transport.TCPOptions) {
		for _, option := range options {
			option(o)
		}
	})}
}

// Serve implements [Transport].
func (t *TCPTransport) Serve(local Local, handler Handler) error {
	var receive transport.Receiver
	switch h := handler.(type) {
	case *Node:
		receive = h.replica.Receive
	case *engine.HostHandler:
		receive = h.Receive
	}
	return t.inner.Serve(transport.Endpoint(local), handler, receive)
}

// Addr returns the address that the transport listens on, nil before Serve.
func (t *TCPTransport) Addr() net.Addr { return t.inner.Connections.Addr() }

// UpdatePeers implements [Transport]. It closes the connections to addresses that have changed.
func (t *TCPTransport) UpdatePeers(peers map[NodeID]string) { t.inner.UpdatePeers(peers) }

// Close implements [Transport]. It may be called more than once.
func (t *TCPTransport) Close() error { return t.inner.Close() }

// TCPStats are the counters of a [TCPTransport].
type TCPStats struct {
	Accepted          uint64 // connections of peers that passed the handshake
	Dialed            uint64 // connections to peers that passed the handshake
	DialsFailed       uint64 // attempts to connect that did not pass the handshake
	HandshakesRefused uint64 // by this node or by a peer
	MalformedFrames   uint64 // frames that made this node close a connection
	Overloaded        uint64 // requests refused because too many of one connection were running
	FramesSent        uint64
	FramesReceived    uint64
	BytesSent         uint64 // in frames
	BytesReceived     uint64 // in frames
	Connections       int    // currently open, incoming and outgoing
	ReceivedBytes     int    // currently in use of the receive budget
}

// Stats returns a copy of the counters.
func (t *TCPTransport) Stats() TCPStats { return TCPStats(t.inner.Connections.Stats()) }

// CallVote implements [Transport].
func (t *TCPTransport) CallVote(ctx context.Context, peer NodeID, request *VoteRequest) (*VoteResponse, error) {
	return t.inner.CallVote(ctx, peer, request)
}

// CallHeartbeat implements [Transport].
func (t *TCPTransport) CallHeartbeat(ctx context.Context, peer NodeID, request *Heartbeat) (*HeartbeatResponse, error) {
	return t.inner.CallHeartbeat(ctx, peer, request)
}

// CallTimeoutNow implements [Transport].
func (t *TCPTransport) CallTimeoutNow(ctx context.Context, peer NodeID, request *TimeoutNow) (*TimeoutNowResponse, error) {
	return t.inner.CallTimeoutNow(ctx, peer, request)
}

// CallAppend implements [Transport].
func (t *TCPTransport) CallAppend(ctx context.Context, peer NodeID, request *AppendEntries) (*AppendResponse, error) {
	return t.inner.CallAppend(ctx, peer, request)
}

// CallSnapshot implements [Transport].
func (t *TCPTransport) CallSnapshot(ctx context.Context, peer NodeID, request *InstallSnapshot) (*SnapshotResponse, error) {
	return t.inner.CallSnapshot(ctx, peer, request)
}

// CallForward implements [Transport].
func (t *TCPTransport) CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error) {
	return t.inner.CallForward(ctx, peer, request)
}

// OpenAppendStream implements [AppendStreamer].
func (t *TCPTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return t.inner.OpenStream(peer, onResponse, onClosed, nil)
}
