package rpc

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/raft/raft/internal/transport/sockets"
	"github.com/raft/raft/internal/wire"
)

// destination is what a connection is made for.
type destination struct {
	peer, address string
	dialed        string // the address, or one of those that its name stands for
	purpose       uint64
}

// dial makes one connection to a peer. It returns when ctx ends. It remembers nothing, so TLS is always tried first.
func (t *Transport) dial(ctx context.Context, to destination) (*conn, error) {
	config, err := t.connectionTLS()
	if err != nil {
		return nil, err
	}
	c, err := t.connect(ctx, config, to)
	if !t.options.PlainText || !errors.Is(err, errPeerSpeaksNoTLS) {
		return c, err
	}
	if c, err = t.connect(ctx, nil, to); sockets.IsRefused(err) {
		// A process has just answered there, so this is no evidence for AwaitEnd.
		return nil, fmt.Errorf("the peer speaks no TLS, and has taken no second connection: %v", err)
	}
	return c, err
}

// connect opens a socket and makes the handshake, in plain text if config is nil. Each round trip gets a timeout.
func (t *Transport) connect(ctx context.Context, config *tls.Config, to destination) (*conn, error) {
	limit := handshakeTimeouts * t.options.Timeout
	dialing, endDialing := context.WithTimeout(ctx, t.options.Timeout)
	defer endDialing()
	socket, err := openSocket("the dialer", func() (net.Conn, error) { return t.options.Dial(dialing, to.dialed) })
	if err != nil {
		return nil, err
	}
	if err := t.track(socket, false); err != nil {
		socket.Close()
		return nil, err
	}
	ctx, endHandshake := context.WithTimeout(ctx, limit)
	defer endHandshake()
	interrupted := context.AfterFunc(ctx, func() { socket.Close() })
	secured, welcome, err := t.sendHello(ctx, socket, config, to)
	if !interrupted() && err == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		t.discard(socket)
		if errors.Is(err, wire.ErrMalformed) {
			t.stats.malformedFrames.Add(1)
		}
		if ctx.Err() == context.DeadlineExceeded || errors.Is(err, os.ErrDeadlineExceeded) {
			err = fmt.Errorf("handshake was not answered within %v, which is %d times the timeout of NewTCPTransport: %w", limit, handshakeTimeouts, err)
		}
		if refusal, ok := errors.AsType[*wire.Refusal](err); ok {
			t.stats.handshakesRefused.Add(1)
			err = t.errs.Refused(to.peer, refusal.Code, refusal.Reason)
		}
		return nil, err
	}
	conn := newConn(t, secured, to.purpose, welcome.Timeout)
	conn.peer, conn.address = to.peer, to.address
	return conn, nil
}
