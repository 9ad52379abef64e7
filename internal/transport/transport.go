// Package transport carries the messages of a node or a host.
//
//	transport.go    the application's transport, as the engine uses it
//	calls.go        the interfaces of both ends, and the call for each kind of request
//	addresses.go    checks of addresses
//	loopback.go     checks that plain text would stay on loopback
//	tcp.go          the calls of raft.TCPTransport, over package rpc
//	tcp_handler.go  the requests that it serves
//	tcp_errors.go   the classes of its errors
package transport

import (
	"context"
	"time"

	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/transport/rpc"
)

// Parts is a raft.Transport, with what it offers beyond that interface.
type Parts struct {
	Client Client
	Serve  func(Endpoint, Handler) error

	// OpenStream is nil unless the transport is a raft.AppendStreamer.
	OpenStream func(peer proto.NodeID, onResponse func(*proto.AppendResponse), onClosed func(error)) Stream

	TCP       *TCP // that the transport is or embeds, or nil
	IsBareTCP bool // it embeds none, so no call is overridden
}

// Transport is the application's transport. A call that panics ends with an error, and stops the owner.
type Transport struct {
	parts Parts
	fail  func(panicked error)
}

// New returns a Transport that can check addresses. It needs an owner for all else.
func New(parts Parts) *Transport { return &Transport{parts: parts} }

// SetOwner has panics passed to fail.
func (t *Transport) SetOwner(fail func(panicked error)) { t.fail = fail }

// TCP returns the TCP that the transport is or embeds, or nil.
func (t *Transport) TCP() *TCP { return t.parts.TCP }

// CertificateExpiry returns raft.Metrics.CertificateExpiry.
func (t *Transport) CertificateExpiry() time.Time {
	if t.parts.TCP == nil {
		return time.Time{}
	}
	return t.parts.TCP.Connections.CertificateExpiry()
}

// HasStreams reports whether OpenStream may be called.
func (t *Transport) HasStreams() bool { return t.parts.OpenStream != nil }

func (t *Transport) do(f func()) error {
	err := guard.Do("the transport", f)
	if err != nil {
		t.fail(err)
	}
	return err
}

// Serve has requests delivered to handler.
func (t *Transport) Serve(local Endpoint, handler Handler) error {
	return guard.Call("the transport", func() error { return t.parts.Serve(local, handler) })
}

// Close closes the transport.
func (t *Transport) Close() error { return guard.Call("the transport", t.parts.Client.Close) }

// UpdatePeers replaces the addresses of peers.
func (t *Transport) UpdatePeers(peers map[proto.NodeID]string) {
	_ = t.do(func() { t.parts.Client.UpdatePeers(peers) })
}

// Call sends a request, and waits for the response.
func (t *Transport) Call(ctx context.Context, peer proto.NodeID, request proto.PeerRequest) (response proto.PeerResponse, err error) {
	if t.parts.IsBareTCP {
		return callPeer(ctx, t.parts.Client, peer, request)
	}
	if panicked := t.do(func() { response, err = callPeer(ctx, t.parts.Client, peer, request) }); panicked != nil {
		return nil, panicked
	}
	return response, guard.Error(err)
}

// CallWithin is Call with a timeout. If the transport knows that the request is still on its way, the timeout begins anew,
// and onProgress is called unless it is nil.
func (t *Transport) CallWithin(ctx context.Context, peer proto.NodeID, request proto.PeerRequest, timeout time.Duration, onProgress func()) (proto.PeerResponse, error) {
	if t.parts.IsBareTCP {
		if response, isMade, err := t.parts.TCP.callPatiently(ctx, peer, request, rpc.Patience{Timeout: timeout, OnProgress: onProgress}); isMade {
			return response, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return t.Call(ctx, peer, request)
}

// ReportsLosses reports whether a call whose request or answer is lost ends with an error by itself.
func (t *Transport) ReportsLosses() bool { return t.parts.IsBareTCP }

// Start is Call without a goroutine, where that is possible. If it returns true, it calls done exactly once. Otherwise it
// has sent nothing.
func (t *Transport) Start(peer proto.NodeID, request proto.PeerRequest, timeout time.Duration, done proto.Responder) bool {
	return t.parts.IsBareTCP && t.parts.TCP.start(peer, request, timeout, done)
}

// BackOffError returns the error with which a call would fail at once, if that is known.
func (t *Transport) BackOffError(peer proto.NodeID, isBulk bool) error {
	if !t.parts.IsBareTCP {
		return nil
	}
	return t.parts.TCP.Connections.BackOffError(rpc.Call{Peer: string(peer), Bulk: isBulk})
}

// OpenStream opens an append stream. onProgress is called if the transport knows that a request is still on its way.
func (t *Transport) OpenStream(peer proto.NodeID, onResponse func(*proto.AppendResponse), onClosed func(error), onProgress func()) Stream {
	if t.parts.IsBareTCP {
		return t.parts.TCP.OpenStream(peer, onResponse, onClosed, onProgress)
	}
	s := &guardedStream{transport: t}
	_ = t.do(func() {
		s.stream = t.parts.OpenStream(peer, onResponse, func(err error) { onClosed(guard.Error(err)) })
	})
	return s
}

type guardedStream struct {
	transport *Transport
	stream    Stream // nil after a panic, so its use fails too
}

func (s *guardedStream) Send(r *proto.AppendEntries) (isSent bool) {
	_ = s.transport.do(func() { isSent = s.stream.Send(r) })
	return isSent
}

func (s *guardedStream) Close() { _ = s.transport.do(func() { s.stream.Close() }) }
