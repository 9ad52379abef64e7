package sockets

import (
	"net"
	"testing"

	"github.com/stretchr/testify/require"
)

// meteredConn is a connection that overrides Write.
type meteredConn struct {
	*net.TCPConn
	sent *int
}

func (c meteredConn) Write(b []byte) (int, error) {
	*c.sent += len(b)
	return c.TCPConn.Write(b)
}

// A wrapper from a dialer or listener is not bypassed.
func TestWrappedConnectionsAreWrittenThroughTheirWrite(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer listener.Close()
	conn, err := net.Dial("tcp", listener.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	require.Nil(t, NewDirectWriter(meteredConn{conn.(*net.TCPConn), new(int)}))
}
