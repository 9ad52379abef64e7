//go:build !unix

package sockets

import "net"

// DirectWriter is not supported on this system, so the writer goroutine of a connection writes everything.
type DirectWriter struct{}

func NewDirectWriter(net.Conn) *DirectWriter { return nil }

func (*DirectWriter) TryWrite([]byte) (int, error) { return 0, nil }
