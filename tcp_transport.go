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

// TCPTransport is the [Transport] between processes. It keeps two connections to each peer that it calls: one for
// small and urgent requests, and one for log entries and snapshots. So a heartbeat never waits behind bulk data.
// TCPTransport also implements [AppendStreamer].
//
// A connection is made when it is first needed, and again after it breaks. Failed attempts back off exponentially,
// up to half the timeout or 250 ms, whichever is less. During the back-off, calls fail at once with
// [ErrUnreachable].
//
// A side that has heard nothing for 1.5 times its own timeout considers the connection broken. The two sides may
// have different timeouts, so they exchange them. Neither side stays silent for longer than half of the shorter
// timeout. For this purpose a timeout below 50 ms counts as 50 ms.
//
// A host name is looked up for each attempt to connect. A slow lookup continues after the attempt has ended, and
// the last good answer is used while the name service is slow or fails.
//
// Each connection starts with a handshake. The handshake refuses peers of another cluster, connections meant for
// another node, and other versions of the protocol. Both sides log the reason, at most once a minute for each
// peer.
//
// A follower keeps a connection to its leader, and so learns within milliseconds that the leader's process has
// ended. Without Config.LeaseReads the election then begins at once.
//
// A type may embed a *TCPTransport and override its calls. Note that entries travel through OpenAppendStream, not
// through CallAppend. If a wrapper does not embed the *TCPTransport, a node notices the end of its leader's
// process only by the election timeout.
//
// [WithKey] or [WithTLS] encrypts and authenticates connections. Without them, connections stay on loopback, unless
// [WithPlainText] allows more. Start then fails with [ErrConfig] if the node would listen elsewhere, also on a wildcard
// address, or if one of the given peers is elsewhere. A host name counts as what it resolves to. Calls to a member
// whose address is learned later fail with the same advice.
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

// WithKey encrypts and authenticates all connections with mutual TLS, from a secret that the members share. A key is
// 32 random bytes or more, such as the line that "raftctl keygen" prints, and never a password. Every byte counts, so
// strip a line end on all members or on none. The node keeps no reference to the slices.
//
// The node presents the first key, and accepts all. So three rolling restarts change a key: add the new one as the
// second, make it the first, and drop the old one. Whoever has a key can pose as any member. Nothing expires, and no
// clock matters.
//
// Start fails with [ErrConfig] if there is no key, if one is too short, or if [WithTLS] is given too.
func WithKey(keys ...[]byte) TCPOption {
	derived, err := rpc.NewKeys(keys)
	return func(o *tcpOptions) {
		o.Keys = derived
		if err != nil {
			o.Misuse = err
		}
	}
}

// WithPlainText accepts and makes connections without TLS, also beyond loopback. Everyone who reaches the port can then
// read and change the data. The node logs a warning when it starts.
//
// Together with [WithKey] or [WithTLS], the node accepts both kinds of connections. It tries TLS for each one that it
// makes, and uses plain text only if the peer answers with something else, never after a wrong key or certificate. So
// two rolling restarts secure a running cluster: add WithKey, and then drop WithPlainText. It is not secure in between.
func WithPlainText() TCPOption {
	return func(o *tcpOptions) { o.PlainText = true }
}

// WithTLS encrypts and authenticates all connections with the certificates of your own authority. [WithKey] needs none.
// The one config serves both directions: Certificates identify this node, ClientCAs verify the peers that dial it, and
// RootCAs verify the peers that it dials. Without RootCAs, ClientCAs do both. A node presents its certificate both as
// server and as client, so the certificate needs both extended key usages.
//
// TLS is always mutual, and the system's authorities are never trusted by default. That also holds for a config from
// GetConfigForClient. ClientAuth is ignored, InsecureSkipVerify skips only the check of the host name, and no session is
// resumed. VerifyPeerCertificate and VerifyConnection can refuse more. Start fails with [ErrConfig] if config is nil,
// or has neither ClientCAs nor both GetConfigForClient and RootCAs. A connection fails if the config in force for it has no ClientCAs.
//
// Each certificate must name the node that presents it, so that no member can pose as another. The node's id must
// exactly equal one of the certificate's DNS names, or its common name if it has no DNS names. The dialing side expects
// the id of the node that it wants to reach, instead of the host in that node's address. The accepting side expects the
// id that the peer claims. If the config has a ServerName, the dialing side expects that name as well.
// [WithoutCertificateNames] turns the check of ids off.
//
// A node with TLS refuses a node without, unless it has [WithPlainText].
func WithTLS(config *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		o.TLS = func() *tls.Config { return config }
		if config == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithCurrentTLS is [WithTLS] with a config that can change: current is called for each new
// connection. So certificates and authorities can be replaced while the node runs. current may
// be called from several goroutines at once, and must not change a config after returning it. While it returns
// nil, connections fail.
func WithCurrentTLS(current func() *tls.Config) TCPOption {
	return func(o *tcpOptions) {
		o.TLS = current
		if current == nil {
			o.Misuse = rpc.ErrNoTLSConfig
		}
	}
}

// WithoutCertificateNames turns off the check of node ids that [WithTLS] describes. A node then
// accepts any certificate that the authorities of the config have signed. The side that dials
// expects the host of the peer's address in the certificate, or ServerName if the config has one.
// It has no effect on [WithKey].
func WithoutCertificateNames() TCPOption {
	return func(o *tcpOptions) { o.AnyName = true }
}

// WithListenAddress makes Serve listen on address, such as ":7000", while other members dial
// Config.Address. Use it behind a port mapping, or if the node's name may not resolve yet when it
// starts. [WithListener] takes precedence.
func WithListenAddress(address string) TCPOption {
	return func(o *tcpOptions) { o.ListenAddress = address }
}

// WithListener makes Serve accept connections from listener instead of listening on the node's address. The
// transport owns the listener and closes it. Pass a plain listener even with WithKey or WithTLS, because the
// transport does the TLS. Where plain text is for loopback only, each connection is judged by its RemoteAddr. It passes
// if that is on loopback, or no IP address, as with a Unix socket. So a proxy on this machine lets its clients in.
//
// The connections of other nodes begin with the byte 0x8c in plain text, and with 0x16 in TLS. No text protocol uses
// either, so a port can be shared with clients.
//
// If closing the listener does not end its Accept within a second, the goroutine that calls Accept outlives the
// node.
func WithListener(listener net.Listener) TCPOption {
	return func(o *tcpOptions) { o.Listener = listener }
}

// WithDialer makes the transport connect to peers with dial, which must return when its ctx ends. dial must return
// plain connections even with WithKey or WithTLS, because the transport does the TLS. They are judged by their
// RemoteAddr, like those of [WithListener]. An error that wraps the system's "connection refused" counts as evidence
// that the peer's process has ended.
func WithDialer(dial func(ctx context.Context, address string) (net.Conn, error)) TCPOption {
	return func(o *tcpOptions) { o.Dial, o.HasDialer = dial, true }
}

// WithReceiveBudget bounds the bytes of requests that have been received and not answered yet, over all
// connections. Default 256 MiB. While the budget is used up, the transport stops reading the connections for log
// entries and snapshots. These connections break if that lasts longer than the timeout. Small and urgent requests
// continue. One request is always accepted, however large. On a [Host], forwarded commands that have arrived count
// towards HostConfig.MemoryBytes instead.
func WithReceiveBudget(bytes int) TCPOption {
	return func(o *tcpOptions) { o.ReceiveBudget = bytes }
}

// WithSendQueue bounds the bytes that wait to be written on one connection or append stream. While the queue is
// full, calls fail with [ErrUnreachable] and Send returns false. One message is always accepted, however large.
// Default 32 MiB.
func WithSendQueue(bytes int) TCPOption {
	return func(o *tcpOptions) { o.SendQueue = bytes }
}

// WithMaxConnections bounds the connections that peers may have to this node at once. Each peer uses two.
// Connections beyond the bound are closed as they come in. Default 1024.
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
	return &TCPTransport{transport.NewTCP(peers, timeout, func(o *transport.TCPOptions) {
		for _, option := range options {
			option(o)
		}
	})}
}

// Serve starts listening and returns. It listens on local.Address, unless the transport was made with
// [WithListener] or [WithListenAddress]. It may be called once. If it cannot listen, the error says what to do
// about the address.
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

// UpdatePeers replaces the addresses of peers. Connections to a peer whose
// address changed, or that has none any more, are closed. It does not block.
func (t *TCPTransport) UpdatePeers(peers map[NodeID]string) { t.inner.UpdatePeers(peers) }

// Close implements [Transport]. It ends the ctx of running handlers, and waits for them to return. It may be
// called more than once.
func (t *TCPTransport) Close() error { return t.inner.Close() }

// TCPStats are counters of a [TCPTransport] since it was made, and its present
// connections.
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

// CallForward implements [Transport]. A large request uses the connection for log entries and snapshots, so that
// it does not delay votes.
func (t *TCPTransport) CallForward(ctx context.Context, peer NodeID, request *ForwardRequest) (*ForwardResponse, error) {
	return t.inner.CallForward(ctx, peer, request)
}

// OpenAppendStream implements [AppendStreamer]. One connection serves all streams to a peer, and stays open when
// the streams are closed.
func (t *TCPTransport) OpenAppendStream(peer NodeID, onResponse func(*AppendResponse), onClosed func(error)) AppendStream {
	return t.inner.OpenStream(peer, onResponse, onClosed)
}
