package rpc

import (
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/wire"
)

// track registers a socket for Close to close. It fails if the transport is closed or has too many inbound
// connections.
func (t *Transport) track(socket net.Conn, inbound bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return errTransportClosed
	}
	if inbound {
		if t.inbound >= t.options.MaxConnections {
			return fmt.Errorf("this node has %d inbound connections already, its limit (WithMaxConnections)", t.inbound)
		}
		t.inbound++
	}
	t.sockets[socket] = inbound
	return nil
}

// discard closes a socket, tracked or not.
func (t *Transport) discard(socket net.Conn) {
	socket.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.sockets[socket] {
		t.inbound--
	}
	delete(t.sockets, socket)
}

// accept is the goroutine of the listener. It continues after errors until the transport is
// closed, because a shortage of file descriptors passes.
func (t *Transport) accept(listener net.Listener, service *service) {
	pause := 5 * time.Millisecond
	for {
		socket, err := openSocket("the listener", listener.Accept)
		switch {
		case t.ctx.Err() != nil:
			if err == nil {
				socket.Close()
			}
			return
		case err != nil:
			t.report("", "cannot accept connections, will try again", zap.Stringer("address", printableAddress(listener.Addr)), zap.Error(err))
			select {
			case <-time.After(pause):
			case <-t.ctx.Done():
			}
			pause = min(2*pause, time.Second)
			continue
		}
		pause = 5 * time.Millisecond
		if err := t.track(socket, true); err != nil {
			t.stats.handshakesRefused.Add(1)
			t.report(remoteHost(socket), "refused a connection", zap.Stringer("remote", socket.RemoteAddr()), zap.Error(err))
			socket.Close()
			continue
		}
		if !t.start(func() { t.serve(socket, service) }) {
			t.discard(socket)
		}
	}
}

// serve is the goroutine of one inbound connection, from its handshake on.
func (t *Transport) serve(socket net.Conn, service *service) {
	defer t.discard(socket)
	secured, hello, err := t.receiveHello(socket, service)
	if err != nil {
		if t.ctx.Err() != nil || errors.Is(err, io.EOF) { // a port scan, a health check
			return
		}
		t.stats.handshakesRefused.Add(1)
		peer := remoteHost(socket)
		if hello != nil {
			peer = hello.From
		}
		t.report(peer, "refused a connection", zap.String("peer", peer), zap.Stringer("remote", socket.RemoteAddr()), zap.Error(err))
		return
	}
	t.stats.accepted.Add(1)
	c := newConn(t, secured, hello.Purpose, hello.Timeout)
	c.peer, c.address = hello.From, socket.RemoteAddr().String()
	service.local.Logger.Debug("accepted a connection", zap.String("peer", hello.From), zap.Stringer("remote", socket.RemoteAddr()))
	t.reportPlainText(c)
	t.endBackOff(c.peer)
	t.mu.Lock()
	t.served[c] = struct{}{}
	t.mu.Unlock()
	err = c.serve(service.handler)
	isSilent := !c.isClosedByPeer()
	t.mu.Lock()
	delete(t.served, c)
	if link := t.links[linkKey{c.peer, wire.PurposeControl}]; link != nil {
		link.fellSilent.Store(isSilent)
	}
	t.mu.Unlock()
	close(c.ended)
	t.reportBroken(c, err)
}

// remoteHost returns the host of a peer whose name is not known.
func remoteHost(conn net.Conn) string {
	address := conn.RemoteAddr().String()
	if host, _, err := net.SplitHostPort(address); err == nil {
		return host
	}
	return address
}
