package rpc

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// Scenario W3.
func TestClustersRefuseEachOther(t *testing.T) {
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
		testenv.Eventually(t, func() bool { return n.Stats().HandshakesRefused > 1 && n.logs.Len() > 0 }, "refusals, and a line about them")
		require.Equal(t, 1, n.logs.Len(), "lines in a minute: %v", n.logs.All())
		assert.Contains(t, n.logs.All()[0].ContextMap()["error"], "fingerprint")
	}
	assert.Zero(t, a.Stats().Accepted+b.Stats().Accepted)
	testenv.Eventually(t, func() bool { return a.Stats().Connections+b.Stats().Connections == 0 }, "the end of all connections")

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

// A later release negotiates a common version. Unknown kinds are refused. Without a common version the
// connection ends.
//
// Scenario V1.
func TestVersions(t *testing.T) {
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
		testenv.Eventually(t, func() bool { return b.Stats().MalformedFrames == before+1 }, "the connection to be broken")
	}
	assert.Zero(t, reached.Load())
	testenv.Eventually(t, func() bool { return b.logs.Len() > 0 }, "a line of the log")
	assert.Contains(t, b.logs.All()[0].ContextMap()["error"], `it says that it is from "a", on a connection of "raw"`)
}
