package rpc

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/raft/raft/internal/guard"
	"github.com/raft/raft/internal/wire"
)

// receiveHello does the accepting side's part of the handshake. It returns the hello together
// with an error if it has read one.
func (t *Transport) receiveHello(socket net.Conn, service *service) (line, *wire.Hello, error) {
	if err := socket.SetDeadline(time.Now().Add(handshakeTimeouts * t.options.Timeout)); err != nil {
		return line{}, nil, err
	}
	raw := &intake{Conn: socket}
	secured, source, err := t.secureInbound(raw)
	if err != nil {
		return line{}, nil, fmt.Errorf("handshake: %w", err)
	}
	reader := bufio.NewReaderSize(source, readBuffer)
	hello, err := wire.ReadHello(reader)
	if err != nil {
		if errors.Is(err, wire.ErrMalformed) {
			t.stats.malformedFrames.Add(1)
		}
		if !errors.Is(err, io.EOF) {
			_ = socket.SetWriteDeadline(time.Now().Add(t.options.Timeout)) // the earlier deadline may have passed
			refuse(secured, &wire.Refusal{Code: t.errs.Code(t.errs.InvalidMessage), Reason: err.Error()})
		}
		return line{}, nil, fmt.Errorf("handshake: %w", err)
	}
	version, err := t.checkHello(hello, &service.local)
	if wrong := t.checkSender(secured, hello.From); wrong != nil {
		err = wrong // an impostor learns nothing else
	}
	if err != nil {
		refuse(secured, &wire.Refusal{Code: t.errs.Code(err), Reason: err.Error()})
		return line{}, hello, err
	}
	welcome := wire.Welcome{Version: version, Incarnation: t.incarnation.Load(), Timeout: uint64(t.options.Timeout.Microseconds())}
	if _, err := secured.Write(welcome.Append(nil)); err != nil {
		return line{}, hello, err
	}
	return line{raw, secured, reader}, hello, nil
}

// secureInbound makes the TLS handshake, unless the connection may do without. It returns the connection to use, and
// what to read the peer's bytes from.
func (t *Transport) secureInbound(raw *intake) (secured, source net.Conn, err error) {
	socket := raw.Conn
	config, err := t.connectionTLS()
	if err != nil || config == nil {
		return socket, raw, err
	}
	isTLS, replay, err := peekTLS(raw)
	switch {
	case err != nil || !isTLS && t.options.PlainText:
		return socket, replay, err
	case !isTLS:
		refuse(socket, &wire.Refusal{Code: t.errs.Code(t.errs.WrongNode), Reason: "it speaks TLS, and was dialed in plain text: give both nodes WithKey or WithTLS"})
		return nil, nil, errors.New("peer does not speak TLS, this node does")
	}
	session := tls.Server(replay, acceptTLS(config))
	if err := shakeHands(t.ctx, session); err != nil {
		linger(socket) // lets the peer read the TLS alert
		return nil, nil, t.options.explainTLS(err)
	}
	return session, session, nil
}

// checkSender returns an error unless a connection may speak for the node that its hello names.
func (t *Transport) checkSender(secured net.Conn, id string) error {
	if session, ok := secured.(*tls.Conn); ok && t.options.checksNames() {
		return t.options.checkCertificate(id, session.ConnectionState().PeerCertificates)
	}
	if err := t.options.checkLoopback(secured.RemoteAddr()); err != nil {
		return fmt.Errorf("%w: %w", t.errs.WrongNode, err)
	}
	return nil
}

// checkHello decides whether a peer may connect, and with which version. A side without a
// fingerprint is joining a cluster, and its requests are checked above this package.
func (t *Transport) checkHello(hello *wire.Hello, local *Node) (version uint64, err error) {
	version = min(hello.MaxVersion, wire.MaxVersion)
	var none [16]byte
	switch {
	case version < max(hello.MinVersion, wire.MinVersion):
		return 0, fmt.Errorf("%w: peer %s speaks versions %d to %d of the protocol, node %s speaks %d to %d: run releases that overlap",
			t.errs.Unsupported, hello.From, hello.MinVersion, hello.MaxVersion, local.ID, wire.MinVersion, wire.MaxVersion)
	case hello.To != local.ID:
		return 0, fmt.Errorf("%w: peer %s looks for node %s, and this is %s: correct the address of %s in its configuration",
			t.errs.WrongNode, hello.From, hello.To, local.ID, hello.To)
	case hello.From == "" || hello.From == local.ID:
		return 0, fmt.Errorf("%w: the peer calls itself %q, and this is %s: every node needs a unique ID",
			t.errs.WrongNode, hello.From, local.ID)
	case hello.Fingerprint != local.Fingerprint && hello.Fingerprint != none && local.Fingerprint != none:
		return 0, fmt.Errorf("%w: peer %s has fingerprint %x, node %s has %x: "+
			"they were bootstrapped with other names, Peers or addresses, or one of them was recovered",
			t.errs.WrongCluster, hello.From, hello.Fingerprint, local.ID, local.Fingerprint)
	case hello.Purpose != wire.PurposeControl && hello.Purpose != wire.PurposeBulk:
		return 0, fmt.Errorf("%w: peer %s wants a connection for purpose %d, which node %s does not know",
			t.errs.Unsupported, hello.From, hello.Purpose, local.ID)
	}
	return version, nil
}

// refuse answers a handshake with a refusal.
func refuse(conn net.Conn, refusal *wire.Refusal) {
	if _, err := conn.Write(refusal.Append(nil)); err == nil {
		linger(conn)
	}
}

// explainTLS adds advice to the error of a handshake in which either side has refused the other.
func (o *Options) explainTLS(err error) error {
	alert, isAlert := errors.AsType[*net.OpError](err)
	_, isUntrusted := errors.AsType[*tls.CertificateVerificationError](err)
	switch isAlert = isAlert && alert.Op == "remote error"; {
	case isAlert && o.Keys != nil:
		return fmt.Errorf("the peer aborted the TLS handshake, check that it has the first key of this node, and the right address: %w", err)
	case isAlert:
		return fmt.Errorf("the peer aborted the TLS handshake, check the certificates of both nodes: %w", err)
	case isUntrusted && o.Keys != nil:
		return fmt.Errorf("the first key of the peer is none of the keys of this node, in which a line end or a byte order mark counts too: %w", err)
	}
	return err
}

// linger waits for the peer to close the connection, up to its deadline. If the system closes
// a socket with unread bytes, it may discard the last bytes that were written.
func linger(conn net.Conn) {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		half.CloseWrite()
	}
	io.CopyN(io.Discard, conn, 16<<10)
}

// sendHello does the dialing side's part of the handshake, in plain text if config is nil.
func (t *Transport) sendHello(ctx context.Context, socket net.Conn, config *tls.Config, to destination) (line, *wire.Welcome, error) {
	deadline, _ := ctx.Deadline()
	if err := socket.SetDeadline(deadline); err != nil {
		return line{}, nil, err
	}
	if err := t.options.checkLoopback(socket.RemoteAddr()); err != nil {
		return line{}, nil, err
	}
	raw := &intake{Conn: socket}
	secured, source := socket, net.Conn(raw)
	if config != nil {
		session := tls.Client(raw, t.options.dialTLS(config, to.peer, to.address))
		err := shakeHands(ctx, session)
		if header, ok := errors.AsType[tls.RecordHeaderError](err); ok && header.Conn != nil { // set only for the first record
			err = errPeerSpeaksNoTLS
		}
		if err != nil {
			return line{}, nil, fmt.Errorf("handshake: %w", t.options.explainTLS(err))
		}
		secured, source = session, session
	}
	local := &t.service.Load().local
	hello := wire.Hello{
		MinVersion: wire.MinVersion, MaxVersion: wire.MaxVersion,
		Fingerprint: local.Fingerprint, From: local.ID, To: to.peer,
		Incarnation: t.incarnation.Load(), Purpose: to.purpose, Timeout: uint64(t.options.Timeout.Microseconds()),
	}
	if _, err := secured.Write(hello.Append(nil)); err != nil {
		return line{}, nil, fmt.Errorf("handshake: %w", err)
	}
	reader := bufio.NewReaderSize(source, readBuffer)
	welcome, err := wire.ReadWelcome(reader)
	switch {
	case errors.Is(err, io.EOF):
		return line{}, nil, errors.New("handshake: the peer closed the connection without answering")
	case err != nil:
		return line{}, nil, fmt.Errorf("handshake: %w", t.options.explainTLS(err)) // under TLS 1.3 the peer checks this side's certificate only now
	case welcome.Version < wire.MinVersion || welcome.Version > wire.MaxVersion:
		return line{}, nil, fmt.Errorf("handshake: the peer chose version %d of the protocol, which this node does not speak", welcome.Version)
	}
	return line{raw, secured, reader}, welcome, nil
}

// shakeHands makes the TLS handshake, which calls the functions in the application's config.
func shakeHands(ctx context.Context, session *tls.Conn) error {
	return guard.Call("a function of the TLS config", func() error { return session.HandshakeContext(ctx) })
}
