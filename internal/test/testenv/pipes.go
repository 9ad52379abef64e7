package testenv

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// PipeNetwork provides connections as in-process pipes, because sockets cannot run in a
// bubble of virtual time.
type PipeNetwork struct {
	wires *wires // nil: bytes arrive at once

	mu        sync.Mutex // guards listeners
	listeners map[string]*pipeListener
}

// NewPipeNetwork returns a network without listeners.
func NewPipeNetwork() *PipeNetwork { return &PipeNetwork{listeners: map[string]*pipeListener{}} }

// Listen listens at an address, replacing any earlier listener.
func (n *PipeNetwork) Listen(address string) net.Listener {
	l := &pipeListener{address: address, accept: make(chan net.Conn), closed: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[address] = l
	return l
}

// Dialer returns a dial function for the node whose listen address is, or last was, from.
func (n *PipeNetwork) Dialer(from string) func(context.Context, string) (net.Conn, error) {
	return func(ctx context.Context, address string) (net.Conn, error) {
		client, server, err := n.connect(ctx, from, address)
		if err != nil {
			return nil, err
		}
		if err := n.offer(ctx, address, server); err != nil {
			client.Close()
			server.Close()
			return nil, err
		}
		return client, nil
	}
}

func (n *PipeNetwork) connect(ctx context.Context, from, to string) (client, server net.Conn, err error) {
	if n.wires != nil {
		return n.wires.connect(ctx, from, to)
	}
	client, server = Pipe(from, to)
	return client, server, nil
}

// offer has the listener at an address accept a connection.
func (n *PipeNetwork) offer(ctx context.Context, address string, server net.Conn) error {
	n.mu.Lock()
	l := n.listeners[address]
	n.mu.Unlock()
	if l == nil {
		return fmt.Errorf("nobody listens at %s: %w", address, syscall.ECONNREFUSED)
	}
	select {
	case l.accept <- server:
		return nil
	case <-l.closed:
		return fmt.Errorf("nobody listens at %s any more: %w", address, syscall.ECONNREFUSED)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Pipe returns the two ends of a connection from one address to another.
func Pipe(from, to string) (client, server net.Conn) {
	client, server = net.Pipe()
	return pipeConn{client, pipeAddress(to)}, pipeConn{server, pipeAddress(from)}
}

type pipeAddress string

func (pipeAddress) Network() string  { return "pipe" }
func (a pipeAddress) String() string { return string(a) }

type pipeConn struct {
	net.Conn
	remote pipeAddress
}

func (c pipeConn) RemoteAddr() net.Addr { return c.remote }

// Write fails on a closed pipe as it does on a socket.
func (c pipeConn) Write(data []byte) (int, error) {
	n, err := c.Conn.Write(data)
	return n, socketError(err)
}

func (c pipeConn) SetReadDeadline(t time.Time) error  { return socketError(c.Conn.SetReadDeadline(t)) }
func (c pipeConn) SetWriteDeadline(t time.Time) error { return socketError(c.Conn.SetWriteDeadline(t)) }

func socketError(err error) error {
	if err == io.ErrClosedPipe {
		return syscall.EPIPE
	}
	return err
}

type pipeListener struct {
	address string
	accept  chan net.Conn
	once    sync.Once
	closed  chan struct{}
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accept:
		return conn, nil
	case <-l.closed:
		return nil, errors.New("the listener is closed")
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() { close(l.closed) })
	return nil
}

func (l *pipeListener) Addr() net.Addr { return pipeAddress(l.address) }
