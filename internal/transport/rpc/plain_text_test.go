package rpc

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

func withPlainText(o *Options) { o.PlainText = true }

func isTLS(c *conn) bool {
	_, ok := c.socket.(*tls.Conn)
	return ok
}

// The sockets are pipes, which only claim these addresses.
func TestPlainTextIsJudgedByTheRemoteAddress(t *testing.T) {
	for remote, passes := range map[string]bool{
		"127.0.0.1:7000": true, "127.8.9.10:7000": true, "[::1]:7000": true, "[::ffff:127.0.0.1]:7000": true, "::1": true,
		"pipe": true, "@": true, "/run/raft.sock": true, "": true, "b:1": true,
		"192.0.2.1:7000": false, "192.0.2.1": false, "[2001:db8::1]:7000": false, "2001:db8::1": false,
		"[::ffff:192.0.2.1]:7000": false, "[fe80::1%eth0]:7000": false, "0.0.0.0:7000": false,
	} {
		for _, judge := range []string{"a", "b", "nobody"} {
			synctest.Test(t, func(t *testing.T) {
				network := testenv.NewPipeNetwork()
				begin := func(id string, o option) *node {
					options := testOptions(time.Second, withListener(network.Listen("elsewhere")), withDialer(network.Dialer(remote)), o)
					options.PlainText = id != judge
					return start(t, map[string]string{"b": remote}, Node{ID: id}, options)
				}
				a, b := begin("a", func(*Options) {}), begin("b", withListener(network.Listen(remote)))
				err := a.heartbeat(t, b)
				if passes || judge == "nobody" {
					require.NoError(t, err, remote)
					return
				}
				require.ErrorIs(t, err, errNotSent, "%s judges %s", judge, remote)
				require.ErrorContains(t, err, ErrBeyondLoopback.Error())
				require.Zero(t, b.Stats().Accepted)
			})
		}
	}
}

func TestPlainTextListensOnLoopbackOnly(t *testing.T) {
	for _, address := range []string{":0", "0.0.0.0:0"} {
		transport := New(nil, testOptions(time.Second))
		err := transport.Serve(Node{ID: "a", Address: address}, nil)
		assert.ErrorIs(t, err, errConfig)
		assert.ErrorIs(t, err, ErrBeyondLoopback)
		assert.Nil(t, transport.Addr())
		assert.NoError(t, transport.Close())
	}
}

// Each step of securing a cluster works with itself and its neighbours, and uses TLS if both ends can.
func TestStepsFromPlainTextToTLS(t *testing.T) {
	const plain, both, secure = 0, 1, 2
	for name, security := range map[string]option{"key": withKeys(t, "x"), "certificates": withTLS(newAuthority(t).config(t, "", "a", "b"))} {
		steps := [][]option{plain: nil, both: {security, withPlainText}, secure: {security}}
		for from := range steps {
			for to := range steps {
				a, b := startUnlike(t, steps[from], steps[to])
				err := a.heartbeat(t, b)
				if min(from, to) == plain && max(from, to) == secure {
					require.ErrorContains(t, err, "speaks TLS", "%s: step %d to %d", name, from, to)
					require.Zero(t, b.Stats().Accepted)
					continue
				}
				require.NoError(t, err, "%s: step %d to %d", name, from, to)
				require.NoError(t, a.upload(t, b, testMessage{Data: make([]byte, 100<<10)}))
				require.Equal(t, min(from, to) > plain, isTLS(a.connection(t, b, wire.PurposeControl)))
				for n, step := range map[*node]int{a: from, b: to} {
					require.Equal(t, step == both, n.logs.FilterMessage("accept plain text").Len() == 1)
					if step == both && min(from, to) == plain {
						awaitLine(t, n, "use plain text with a peer")
					} else {
						require.Zero(t, n.logs.FilterMessage("use plain text with a peer").Len())
					}
				}
			}
		}
	}
}

// countDials counts the connections that a node opens.
func countDials(count *atomic.Int64) option {
	return func(o *Options) {
		dial := o.Dial
		o.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			count.Add(1)
			return dial(ctx, address)
		}
	}
}

func TestNoPlainTextAfterARefusal(t *testing.T) {
	ca := newAuthority(t)
	for name, security := range map[string][2]option{
		"the peer has another key":       {withKeys(t, "x"), withKeys(t, "y")},
		"the peer lacks this node's key": {withKeys(t, "xy"), withKeys(t, "y")},
		"the peer has another authority": {withTLS(ca.config(t, "a")), withTLS(newAuthority(t).config(t, "b"))},
		"the peer is another node":       {withTLS(ca.config(t, "a")), withTLS(ca.config(t, "c"))},
		"this node is another":           {withTLS(ca.config(t, "c")), withTLS(ca.config(t, "b"))},
		"the peer has no config":         {withTLS(ca.config(t, "a")), withTLS(nil)},
	} {
		t.Run(name, func(t *testing.T) {
			var dials atomic.Int64
			a, b := startUnlike(t, []option{security[0], withPlainText, countDials(&dials)}, []option{security[1], withPlainText})
			require.ErrorIs(t, a.heartbeat(t, b), errNotSent)
			assert.EqualValues(t, 1, dials.Load())
			assert.Zero(t, b.Stats().Accepted)
		})
	}
}

// The second connection is refused, as if the peer's process had ended. But it has just answered.
func TestOnlyAnAnswerWithoutTLSLeadsToPlainText(t *testing.T) {
	for name, test := range map[string]struct {
		answer            string
		hangsUp, goesOver bool
	}{
		"a node":                   {answer: string(new(wire.Refusal).Append(nil)), goesOver: true},
		"HTTP on a shared port":    {answer: "HTTP/1.1 400 Bad Request\r\n\r\n", goesOver: true},
		"silence":                  {},
		"the end":                  {hangsUp: true},
		"an alert":                 {answer: "\x15\x03\x03\x00\x02\x02\x28"},
		"a record that is too big": {answer: "\x16\x03\x03\xff\xff"},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				dials := 0
				a, _, _ := startPipePair(t, time.Second, time.Second, withKeys(t, "x"), withPlainText, withDialer(func(context.Context, string) (net.Conn, error) {
					if dials++; test.goesOver && dials%2 == 0 {
						return nil, syscall.ECONNREFUSED
					}
					client, server := net.Pipe()
					go func() {
						defer server.Close()
						server.Read(make([]byte, 16<<10))
						if !test.hangsUp {
							io.WriteString(server, test.answer)
							io.Copy(io.Discard, server)
						}
					}()
					return client, nil
				}))
				_, err := a.dial(t.Context(), destination{"b", "b:1", "b:1", wire.PurposeControl})
				require.Error(t, err)
				assert.Equal(t, test.goesOver, dials == 2, "%d connections: %v", dials, err)
				a.options.HasDialer = true
				assert.False(t, a.isRefused(t.Context(), &conn{peer: "b", address: "b:1"}))
			})
		})
	}
}

func TestTLSIsUsedOnceThePeerSpeaksIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		begin := func(id string, options ...option) *node {
			options = append(options, withListener(network.Listen(id)), withDialer(network.Dialer(id)))
			return start(t, map[string]string{"b": "b"}, Node{ID: id, Incarnation: 7}, testOptions(time.Second, options...))
		}
		a := begin("a", withKeys(t, "x"), withPlainText)
		for _, options := range [][]option{nil, {withKeys(t, "x"), withPlainText}, nil} {
			b := begin("b", options...)
			time.Sleep(maxBackOff)
			require.Equal(t, options != nil, isTLS(a.connection(t, b, wire.PurposeControl)))
			time.AfterFunc(time.Second, func() { b.Close() })
			require.True(t, a.AwaitEnd(testenv.Context(t), "b", 7), "the end of the peer is still seen")
		}
	})
}
