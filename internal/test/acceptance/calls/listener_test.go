package calls_test

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// sharedPort is a listener whose Accept does not end with Close.
type sharedPort struct {
	conns  chan net.Conn
	closed chan struct{} // Close waits for it
}

func (l sharedPort) Accept() (net.Conn, error) { return <-l.conns, nil }
func (l sharedPort) Close() error              { <-l.closed; return nil }
func (sharedPort) Addr() net.Addr              { return &net.TCPAddr{Port: 1} }

func startAloneAt(t *testing.T, address string, transport raft.Transport) *raft.Node {
	config := raft.Config{ID: "a", Address: address, Peers: map[raft.NodeID]string{"a": address}, Storage: raft.NewMemoryStorage()}
	node, err := raft.NewNode(config, new(fixture.Counter), transport)
	require.NoError(t, err)
	require.NoError(t, node.Start(t.Context()))
	return node
}

func TestStopEndsWhateverTheListenerDoes(t *testing.T) {
	t.Parallel()
	for _, closeTakes := range []time.Duration{0, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			l := sharedPort{make(chan net.Conn), make(chan struct{})}
			time.AfterFunc(closeTakes, func() { close(l.closed) })
			node := startAloneAt(t, "a:1", raft.NewTCPTransport(nil, 0, raft.WithListener(l)))
			require.NoError(t, node.Stop(fixture.TimeoutContext(t)))
			require.NoError(t, node.Err())
			client, late := net.Pipe()
			l.conns <- late
			_, err := client.Read(make([]byte, 1))
			require.Equal(t, io.EOF, err)
			<-l.closed
		})
	}
}

func TestNodeListensBeforeItsNameResolves(t *testing.T) {
	t.Parallel()
	transport := raft.NewTCPTransport(nil, 0, raft.WithListenAddress("127.0.0.1:0"))
	node := startAloneAt(t, "kv-0.invalid:7000", transport)
	require.Contains(t, transport.Addr().String(), "127.0.0.1:")
	require.NoError(t, node.Err())
	require.NoError(t, node.Stop(t.Context()))
}
