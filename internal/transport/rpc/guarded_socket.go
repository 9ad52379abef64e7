package rpc

import (
	"errors"
	"io"
	"net"
	"time"

	"github.com/raft/raft/internal/guard"
)

// openSocket calls a dialer or a listener of the application. A panic in it, or later in its connection, becomes an error.
func openSocket(callee string, open func() (net.Conn, error)) (net.Conn, error) {
	socket, err := guard.Get(callee, open)
	if err != nil {
		return nil, err
	}
	switch socket.(type) {
	case nil:
		return nil, errors.New(callee + " returned neither a connection nor an error")
	case *net.TCPConn, *net.UnixConn: // their types allow direct writes
		return socket, nil
	default:
		return &guardedSocket{socket}, nil
	}
}

// guardedSocket is a connection whose type is the application's.
type guardedSocket struct{ socket net.Conn }

// callSocket keeps an error as it is if it can, because readers compare it with io.EOF, and TLS asserts its type.
func callSocket(call func() error) (err error) {
	if panicked := guard.Do("the connection", func() { err = call() }); panicked != nil {
		return panicked
	}
	if err != nil && !guard.Survives(func() { _, _ = err.Error(), errors.Is(err, io.EOF) }) {
		return guard.Error(err)
	}
	return err
}

func (s *guardedSocket) Read(p []byte) (n int, err error) {
	err = callSocket(func() (err error) {
		n, err = s.socket.Read(p)
		return err
	})
	return n, err
}

func (s *guardedSocket) Write(p []byte) (n int, err error) {
	err = callSocket(func() (err error) {
		n, err = s.socket.Write(p)
		return err
	})
	return n, err
}

func (s *guardedSocket) Close() error { return callSocket(s.socket.Close) }

func (s *guardedSocket) SetDeadline(t time.Time) error {
	return callSocket(func() error { return s.socket.SetDeadline(t) })
}

func (s *guardedSocket) SetReadDeadline(t time.Time) error {
	return callSocket(func() error { return s.socket.SetReadDeadline(t) })
}

func (s *guardedSocket) SetWriteDeadline(t time.Time) error {
	return callSocket(func() error { return s.socket.SetWriteDeadline(t) })
}

func (s *guardedSocket) LocalAddr() net.Addr  { return printableAddress(s.socket.LocalAddr) }
func (s *guardedSocket) RemoteAddr() net.Addr { return printableAddress(s.socket.RemoteAddr) }

// printableAddress returns an empty address in place of one that has no text.
func printableAddress(get func() net.Addr) (address net.Addr) {
	if !guard.Survives(func() { address = get(); _ = address.String() }) {
		return new(net.TCPAddr)
	}
	return address
}
