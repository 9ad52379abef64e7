//go:build unix

package sockets

import (
	"net"
	"syscall"
)

// DirectWriter writes as much to a socket as it accepts without blocking. So even a goroutine that must
// never block may use it. It is not safe for concurrent use.
type DirectWriter struct {
	socket syscall.RawConn
	write  func(fd uintptr) bool // allocated once, because it is on the hot path
	piece  []byte
	n      int
	err    error
}

// NewDirectWriter returns nil unless conn is a plain socket. A wrapper, such as TLS or a type that embeds
// a socket, may have its own Write, which must not be bypassed.
func NewDirectWriter(conn net.Conn) *DirectWriter {
	var c syscall.Conn
	switch s := conn.(type) {
	case *net.TCPConn:
		c = s
	case *net.UnixConn:
		c = s
	default:
		return nil
	}
	socket, err := c.SyscallConn()
	if err != nil {
		return nil
	}
	w := &DirectWriter{socket: socket}
	w.write = func(fd uintptr) bool {
		for {
			w.n, w.err = syscall.Write(int(fd), w.piece)
			if w.err != syscall.EINTR {
				return true // even after an error, because false would block
			}
		}
	}
	return w
}

// TryWrite returns how much of piece was written. Less than all of it is no error.
func (w *DirectWriter) TryWrite(piece []byte) (int, error) {
	w.piece = piece
	err := w.socket.Write(w.write)
	w.piece = nil
	switch {
	case err != nil:
		return 0, err
	case w.err == syscall.EAGAIN:
		return 0, nil
	case w.err != nil:
		return 0, w.err
	default:
		return w.n, nil
	}
}
