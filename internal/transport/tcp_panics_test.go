package transport_test

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// brokenListener panics in Accept.
type brokenListener struct{ net.Listener }

func (brokenListener) Accept() (net.Conn, error) { panic("a bug") }

// brokenConn panics in Read and Write. It cannot be the key of a map.
type brokenConn struct {
	net.Conn
	_ func()
}

func (brokenConn) Read([]byte) (int, error)  { panic("a bug") }
func (brokenConn) Write([]byte) (int, error) { panic("a bug") }

type listenerOfBroken struct{ net.Listener }

func (l listenerOfBroken) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return &brokenConn{Conn: conn}, err
}

func TestPanicInAnOptionOfTCPFailsOnlyItsConnection(t *testing.T) {
	t.Parallel()
	trusting := testenv.TLSConfig(t)
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { panic("a bug") }
	for name, options := range map[string]func(*testenv.PipeNetwork) (caller, callee raft.TCPOption){
		"dialer": func(*testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithDialer(func(context.Context, string) (net.Conn, error) { panic("a bug") }), raft.WithoutCertificateNames()
		},
		"listener": func(network *testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithoutCertificateNames(), raft.WithListener(brokenListener{network.Listen("elsewhere")})
		},
		"no connection": func(*testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithDialer(func(context.Context, string) (conn net.Conn, err error) { return conn, err }), raft.WithoutCertificateNames()
		},
		"dialed connection": func(network *testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := network.Dialer("a")(ctx, address)
				return brokenConn{Conn: conn}, err
			}), raft.WithoutCertificateNames()
		},
		"accepted connection": func(network *testenv.PipeNetwork) (_, _ raft.TCPOption) {
			listener := listenerOfBroken{network.Listen("elsewhere")}
			return raft.WithDialer(func(ctx context.Context, _ string) (net.Conn, error) { return network.Dialer("a")(ctx, "elsewhere") }), raft.WithListener(listener)
		},
		"current config": func(*testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithTLS(trusting), raft.WithCurrentTLS(func() *tls.Config { panic("a bug") })
		},
		"certificate": func(*testenv.PipeNetwork) (_, _ raft.TCPOption) {
			return raft.WithTLS(trusting), raft.WithTLS(&tls.Config{GetCertificate: certificate, ClientCAs: trusting.ClientCAs})
		},
		"config for a client": func(*testenv.PipeNetwork) (_, _ raft.TCPOption) {
			config := trusting.Clone()
			config.GetConfigForClient = func(*tls.ClientHelloInfo) (*tls.Config, error) { panic("a bug") }
			return raft.WithTLS(trusting), raft.WithTLS(config)
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := testenv.NewPipeNetwork()
				serve := func(id string, option raft.TCPOption) *raft.TCPTransport {
					transport := raft.NewTCPTransport(map[raft.NodeID]string{"b": "b"}, time.Second, raft.WithListener(network.Listen(id)), raft.WithDialer(network.Dialer(id)), option)
					require.NoError(t, transport.Serve(raft.Local{ID: raft.NodeID(id), Address: id}, nil))
					t.Cleanup(func() { require.NoError(t, transport.Close()) })
					return transport
				}
				caller, callee := options(network)
				serve("b", callee)
				_, err := serve("a", caller).CallVote(t.Context(), "b", &raft.VoteRequest{From: "a", To: "b"})
				require.ErrorIs(t, err, raft.ErrUnreachable)
			})
		})
	}
}
