package raft

import (
	"context"
	"crypto/tls"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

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
	certificate := func(*tls.ClientHelloInfo) (*tls.Certificate, error) { panic("a bug") }
	for name, options := range map[string]func(*testenv.PipeNetwork) (caller, callee TCPOption){
		"dialer": func(*testenv.PipeNetwork) (_, _ TCPOption) {
			return WithDialer(func(context.Context, string) (net.Conn, error) { panic("a bug") }), WithoutCertificateNames()
		},
		"listener": func(network *testenv.PipeNetwork) (_, _ TCPOption) {
			return WithoutCertificateNames(), WithListener(brokenListener{network.Listen("elsewhere")})
		},
		"no connection": func(*testenv.PipeNetwork) (_, _ TCPOption) {
			return WithDialer(func(context.Context, string) (conn net.Conn, err error) { return conn, err }), WithoutCertificateNames()
		},
		"dialed connection": func(network *testenv.PipeNetwork) (_, _ TCPOption) {
			return WithDialer(func(ctx context.Context, address string) (net.Conn, error) {
				conn, err := network.Dialer("a")(ctx, address)
				return brokenConn{Conn: conn}, err
			}), WithoutCertificateNames()
		},
		"accepted connection": func(network *testenv.PipeNetwork) (_, _ TCPOption) {
			listener := listenerOfBroken{network.Listen("elsewhere")}
			return WithDialer(func(ctx context.Context, _ string) (net.Conn, error) { return network.Dialer("a")(ctx, "elsewhere") }), WithListener(listener)
		},
		"current config": func(*testenv.PipeNetwork) (_, _ TCPOption) {
			return WithTLS(new(tls.Config)), WithCurrentTLS(func() *tls.Config { panic("a bug") })
		},
		"certificate": func(*testenv.PipeNetwork) (_, _ TCPOption) {
			return WithTLS(&tls.Config{ServerName: "b"}), WithTLS(&tls.Config{GetCertificate: certificate})
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := testenv.NewPipeNetwork()
				serve := func(id string, option TCPOption) *TCPTransport {
					transport := NewTCPTransport(map[NodeID]string{"b": "b"}, time.Second, WithListener(network.Listen(id)), WithDialer(network.Dialer(id)), option)
					require.NoError(t, transport.Serve(Local{ID: NodeID(id), Address: id}, nil))
					t.Cleanup(func() { require.NoError(t, transport.Close()) })
					return transport
				}
				caller, callee := options(network)
				serve("b", callee)
				_, err := serve("a", caller).CallVote(t.Context(), "b", &VoteRequest{Header: Header{From: "a", To: "b"}})
				require.ErrorIs(t, err, ErrUnreachable)
			})
		})
	}
}
