package rpc

import (
	"bufio"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/binary"
	"net"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// Malformed bytes end the connection.
func TestW4MalformedFrames(t *testing.T) {
	_, b := startPair(t, 250*time.Millisecond)
	random := make([]byte, 4096)
	rand.Read(random)
	random[0] |= 0x80 // otherwise one in 64 starts with a valid length, and the reader waits for the rest
	heartbeat, err := (&testMessage{From: "raw"}).AppendBinary(nil)
	require.NoError(t, err)
	damaged := rawFrame(t, kindHeartbeat, 1, heartbeat)
	damaged[len(damaged)-1] ^= 1
	nils := append(wire.AppendArrayLen(nil, 12), []byte(strings.Repeat("\xc0", 12))...)
	for name, bytes := range map[string][]byte{
		"random":          random,
		"length 2^31":     append(binary.BigEndian.AppendUint32(nil, 1<<31), random...),
		"length 0":        make([]byte, 100),
		"damaged":         damaged,
		"not an array":    rawFrame(t, kindHeartbeat, 1, []byte{0xc0}),
		"nil fields":      rawFrame(t, kindHeartbeat, 1, nils),
		"nil on a stream": rawFrame(t, kindStream, 1, nils),
	} {
		before := b.Stats().MalformedFrames
		peer := dialRawPeer(t, b, helloFor(b, wire.PurposeBulk))
		peer.Write(bytes)
		peer.awaitClose(t)
		eventually(t, func() bool { return b.Stats().MalformedFrames == before+1 }, name)
	}
	for name, bytes := range map[string][]byte{"random": random, "zeros": make([]byte, 100), "text": []byte("GET / HTTP/1.1\r\n\r\n")} {
		before := b.Stats().HandshakesRefused
		peer := dialRaw(t, b)
		peer.Write(bytes)
		peer.awaitClose(t)
		eventually(t, func() bool { return b.Stats().HandshakesRefused == before+1 }, name)
	}
	assert.Zero(t, b.Stats().ReceivedBytes)
	assert.LessOrEqual(t, b.logs.Len(), 2, "one line a minute, for the peer with a name and for those without")
}

// A frame that is announced but never sent allocates 4 MiB, and times out.
func TestW4ClaimedLengthsTakeLittleMemory(t *testing.T) {
	const peers = 8
	_, b := startPair(t, 300*time.Millisecond)
	var before, after runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&before)
	var raw []*rawPeer
	for range peers {
		peer := dialRawPeer(t, b, helloFor(b, wire.PurposeBulk))
		peer.Write(append(binary.BigEndian.AppendUint32(nil, wire.MaxFrame), "abcdef"...))
		raw = append(raw, peer)
	}
	for _, peer := range raw {
		peer.awaitClose(t)
	}
	runtime.ReadMemStats(&after)
	assert.Less(t, (after.TotalAlloc-before.TotalAlloc)/peers, uint64(16<<20))
	eventually(t, func() bool { return b.Stats().ReceivedBytes == 0 }, "the budget to be free")
}

// One byte at a time keeps neither a handshake nor a frame open.
func TestW4SlowLoris(t *testing.T) {
	const timeout = 200 * time.Millisecond
	_, b := startPair(t, timeout)
	hello := helloFor(b, wire.PurposeControl)
	for name, peer := range map[string]*rawPeer{
		"handshake": dialRaw(t, b),
		"frame":     dialRawPeer(t, b, hello),
	} {
		start := time.Now()
		go func() {
			for _, c := range hello.Append(nil) {
				if _, err := peer.Write([]byte{c}); err != nil {
					return
				}
				time.Sleep(timeout / 4)
			}
		}()
		peer.awaitClose(t)
		assert.Less(t, time.Since(start), 5*time.Second, name)
	}
	peer := dialRaw(t, b)
	peer.Write(hello.Append(nil)[:10])
	_, err := wire.ReadWelcome(peer.r)
	var refusal *wire.Refusal
	require.ErrorAs(t, err, &refusal, "a peer that stalls gets a refusal")
	assert.Equal(t, testErrors.Code(errInvalid), refusal.Code)
}

func TestW3ClustersRefuseEachOther(t *testing.T) {
	a, b := startPairOf(t, [16]byte{1}, [16]byte{9}, 500*time.Millisecond)
	for range 3 {
		err := a.heartbeat(t, b)
		require.ErrorIs(t, err, errNotSent)
		require.ErrorIs(t, err, errWrongCluster)
		err = b.heartbeat(t, a)
		require.ErrorIs(t, err, errNotSent)
		stream := a.open(b.local.ID)
		require.ErrorIs(t, testenv.Await(t, stream.closed, "the end of the stream"), errNotSent)
		stream.Close()
	}
	for _, n := range []*node{a, b} {
		eventually(t, func() bool { return n.Stats().HandshakesRefused > 1 && n.logs.Len() > 0 }, "refusals, and a line about them")
		require.Equal(t, 1, n.logs.Len(), "lines in a minute: %v", n.logs.All())
		assert.Contains(t, n.logs.All()[0].ContextMap()["error"], "fingerprint")
	}
	assert.Zero(t, a.Stats().Accepted+b.Stats().Accepted)
	eventually(t, func() bool { return a.Stats().Connections+b.Stats().Connections == 0 }, "the end of all connections")

	// A node at another node's address, and a peer that uses this node's id.
	a.UpdatePeers(map[string]string{"c": b.local.Address})
	_, err := a.call(testenv.Context(t), "c", kindHeartbeat, testMessage{})
	assert.ErrorIs(t, err, errWrongNode)
	assert.ErrorContains(t, err, "looks for node c")
	self := helloFor(b, wire.PurposeControl)
	self.From = "b"
	for hello, class := range map[wire.Hello]error{
		self: errWrongNode,
		{MinVersion: 1, MaxVersion: 1, From: "x", To: "b", Purpose: 9}: errUnsupported,
	} {
		peer := dialRaw(t, b)
		peer.Write(hello.Append(nil))
		_, err = wire.ReadWelcome(peer.r)
		var refusal *wire.Refusal
		require.ErrorAs(t, err, &refusal)
		assert.Equal(t, testErrors.Code(class), refusal.Code)
	}
}

func TestJoinerWithoutFingerprint(t *testing.T) {
	a, b := startPairOf(t, [16]byte{1}, [16]byte{}, time.Second)
	assert.NoError(t, a.heartbeat(t, b))
	assert.NoError(t, b.heartbeat(t, a))
}

// A later release negotiates a common version. Unknown kinds are refused. Without a common version the
// connection ends.
func TestV1Versions(t *testing.T) {
	_, b := startPair(t, time.Second)
	hello := helloFor(b, wire.PurposeControl)
	hello.MaxVersion = 7
	peer := dialRawPeer(t, b, hello)
	heartbeat, err := (&testMessage{From: "raw"}).AppendBinary(nil)
	require.NoError(t, err)
	for _, kind := range []uint64{31, 1000, kindUpload, kindHeartbeat} { // unknown, unknown, not on this connection, served
		peer.Write(rawFrame(t, kind, 5, heartbeat))
		body, _, err := wire.ReadFrame(peer.r, &wire.Gate{})
		require.NoError(t, err)
		got, id, message, err := wire.ParseBody(body)
		require.NoError(t, err)
		assert.EqualValues(t, 5, id)
		if kind == kindHeartbeat {
			assert.EqualValues(t, kindHeartbeat+kindResponse, got)
			continue
		}
		assert.EqualValues(t, kindError, got)
		r := wire.NewReader(message)
		r.ArrayLen()
		assert.Equal(t, testErrors.Code(errUnsupported), r.Uint())
	}

	hello.MinVersion = 2
	refused := dialRaw(t, b)
	refused.Write(hello.Append(nil))
	_, err = wire.ReadWelcome(refused.r)
	assert.ErrorContains(t, err, "versions 2 to 7")
	refused.awaitClose(t)
}

func TestW4TLSAgainstPlain(t *testing.T) {
	listeners := [2]net.Listener{listen(t), listen(t)}
	peers := map[string]string{"a": listeners[0].Addr().String(), "b": listeners[1].Addr().String()}
	plain := start(t, peers, Node{ID: "a"}, testOptions(2*time.Second, withListener(listeners[0])))
	secure := start(t, peers, Node{ID: "b"}, testOptions(2*time.Second, withListener(listeners[1]), withTLS(newAuthority(t).config(t, "", "a", "b"))))

	err := plain.heartbeat(t, secure)
	assert.ErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "speaks TLS")
	eventually(t, func() bool { return secure.logs.Len() == 1 }, "a line in the log")
	assert.Contains(t, secure.logs.All()[0].ContextMap()["error"], "peer does not speak TLS, this node does")

	err = secure.heartbeat(t, plain)
	assert.ErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "this node speaks TLS, the peer does not")
	eventually(t, func() bool {
		for _, line := range plain.logs.All() {
			if text, _ := line.ContextMap()["error"].(string); strings.Contains(text, "peer speaks TLS, this node does not") {
				return true
			}
		}
		return false
	}, "a line in the log")
}

// Mutual TLS refuses a peer with no certificate or an untrusted one, whichever side dials. Both sides
// report why.
func TestTLSRefusesUntrustedPeers(t *testing.T) {
	good, foreign := newAuthority(t).config(t, "", "a", "b"), newAuthority(t).config(t, "", "a", "b")
	bare := good.Clone()
	bare.Certificates = nil
	outsider := good.Clone() // trusts the members, but presents a certificate that they do not trust
	outsider.Certificates = foreign.Certificates
	for name, test := range map[string]struct {
		config             *tls.Config
		dialing, accepting string // the error when the outsider dials, and what the member logs
		asked, askedBy     string // the error when a member dials the outsider, and what the outsider logs
	}{
		"no certificate": {
			bare, "the peer broke off TLS", "client didn't provide a certificate",
			"the peer broke off TLS", "no certificates configured",
		},
		"foreign": {
			outsider, "the peer broke off TLS", "certificate signed by unknown authority",
			"certificate signed by unknown authority", "bad certificate",
		},
	} {
		t.Run(name, func(t *testing.T) {
			listenA, listenB := listen(t), listen(t)
			peers := map[string]string{"a": listenA.Addr().String(), "b": listenB.Addr().String()}
			a := start(t, peers, Node{ID: "a", Address: peers["a"]}, testOptions(5*time.Second, withListener(listenA), withTLS(test.config)))
			b := start(t, peers, Node{ID: "b", Address: peers["b"]}, testOptions(5*time.Second, withListener(listenB), withTLS(good)))
			for _, test := range []struct {
				from, to        *node
				dialer, accepts string
			}{
				{a, b, test.dialing, test.accepting},
				{b, a, test.asked, test.askedBy},
			} {
				err := test.from.heartbeat(t, test.to)
				assert.ErrorIs(t, err, errNotSent)
				assert.ErrorContains(t, err, test.dialer)
				eventually(t, func() bool { return test.to.logs.FilterMessage("refused a connection").Len() == 1 }, "a line in the log")
				assert.Contains(t, test.to.logs.FilterMessage("refused a connection").All()[0].ContextMap()["error"], test.accepts)
			}
			assert.Zero(t, a.Stats().Accepted+b.Stats().Accepted)
		})
	}
}

// A request that names another sender than the handshake breaks the connection, and reaches no handler.
func TestRequestsUnderAnotherName(t *testing.T) {
	_, b := startPair(t, time.Second)
	var reached atomic.Int64
	b.handler.heartbeat = func(context.Context, *testMessage) (*testMessage, error) {
		reached.Add(1)
		return new(testMessage), nil
	}
	b.handler.begin = func(*testMessage, func(*testMessage, error)) { reached.Add(1) }
	for _, kind := range []uint64{kindHeartbeat, kindStream} {
		before := b.Stats().MalformedFrames
		peer := dialRawPeer(t, b, helloFor(b, wire.PurposeBulk)) // it calls itself raw
		data, err := (&testMessage{From: "a"}).AppendBinary(nil)
		require.NoError(t, err)
		peer.Write(rawFrame(t, kind, 1, data))
		peer.awaitClose(t)
		eventually(t, func() bool { return b.Stats().MalformedFrames == before+1 }, "the connection to be broken")
	}
	assert.Zero(t, reached.Load())
	eventually(t, func() bool { return b.logs.Len() > 0 }, "a line of the log")
	assert.Contains(t, b.logs.All()[0].ContextMap()["error"], `it says that it is from "a", on a connection of "raw"`)
}

// A refusal's code is not cut to its low bits.
func TestRefusalWithAHugeCode(t *testing.T) {
	a, _ := startPair(t, time.Second)
	a.serveRaw(t, func(conn net.Conn, _ *bufio.Reader) {
		conn.Write((&wire.Refusal{Code: 1<<16 + 8, Reason: "no"}).Append(nil))
	})
	_, err := a.call(testenv.Context(t), "raw", kindHeartbeat, testMessage{})
	assert.ErrorIs(t, err, errNotSent)
	var refused *refusedError
	require.ErrorAs(t, err, &refused)
	assert.Equal(t, &refusedError{"raw", 1<<16 + 8, "no"}, refused)
}
