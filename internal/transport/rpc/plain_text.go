package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"

	"go.uber.org/zap"
)

// Where connections may do without TLS:
//
//	                   without PlainText   with PlainText
//	without TLS        on loopback         everywhere
//	with TLS or Keys   nowhere             with peers that speak no TLS

// ErrBeyondLoopback is the error for plain text that would leave the machine.
var ErrBeyondLoopback = errors.New("plain text is for loopback only: give NewTCPTransport the option WithKey, with a key from raftctl keygen, " +
	"or WithPlainText if everyone who reaches the port may read and change the data")

// errPeerSpeaksNoTLS means that the first bytes of the peer's answer are not TLS. A peer that refuses a certificate,
// hangs up or stays silent never causes it.
var errPeerSpeaksNoTLS = errors.New("this node speaks TLS, the peer does not")

func (o *Options) hasTLS() bool { return o.TLS != nil || o.Keys != nil }

// IsLoopbackOnly reports whether connections must stay on loopback.
func (o *Options) IsLoopbackOnly() bool { return !o.hasTLS() && !o.PlainText }

// IsBeyondLoopback reports whether an address, with or without a port, has an IP address other than loopback. That
// includes the wildcards.
func IsBeyondLoopback(address string) bool {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ip, err := netip.ParseAddr(address)
	return err == nil && !ip.Unmap().IsLoopback()
}

// checkLoopback returns an error if a socket may not have this address.
func (o *Options) checkLoopback(address net.Addr) error {
	if o.IsLoopbackOnly() && IsBeyondLoopback(address.String()) {
		return fmt.Errorf("%s is not on loopback, and %w", address, ErrBeyondLoopback)
	}
	return nil
}

// warnOfPlainText says at the start that strangers can get in.
func (o *Options) warnOfPlainText(logger *zap.Logger) {
	if !o.PlainText {
		return
	}
	mend := "add WithKey to keep them out"
	if o.hasTLS() {
		mend = "leave it out once all members speak TLS"
	}
	logger.Warn("accept plain text", zap.String("because", "WithPlainText lets everyone who reaches the port read and change the data: "+mend))
}

// reportPlainText names the peers that keep a cluster from leaving plain text behind.
func (t *Transport) reportPlainText(c *conn) {
	if t.options.hasTLS() && c.socket == c.raw.Conn {
		t.report("plain text with "+c.peer, "use plain text with a peer", zap.String("peer", c.peer), zap.String("because", "it speaks no TLS"))
	}
}

// peekTLS reports whether a peer begins with a TLS handshake. Its bytes must then be read from replay.
func peekTLS(socket net.Conn) (isTLS bool, replay net.Conn, err error) {
	const handshakeRecord = 0x16
	first := make([]byte, 1<<10) // takes a whole hello, because a peer on a pipe reads no refusal before that is read
	n, err := io.ReadAtLeast(socket, first, 1)
	if err != nil {
		return false, nil, err
	}
	return first[0] == handshakeRecord, &peekedSocket{socket, first[:n]}, nil
}

// peekedSocket returns what was read from a socket, and then the rest.
type peekedSocket struct {
	net.Conn
	peeked []byte
}

func (s *peekedSocket) Read(p []byte) (int, error) {
	if len(s.peeked) == 0 {
		return s.Conn.Read(p)
	}
	n := copy(p, s.peeked)
	s.peeked = s.peeked[n:]
	return n, nil
}
