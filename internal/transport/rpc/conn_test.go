package rpc

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// A side with a long timeout sends often enough for one with a short timeout.
func TestTimeoutsMayDiffer(t *testing.T) {
	const ms = time.Millisecond
	for _, timeouts := range [][2]time.Duration{
		{125 * ms, 500 * ms}, {500 * ms, 125 * ms}, {5 * ms, time.Second}, {time.Second, 5 * ms}, {time.Minute, time.Second},
	} {
		t.Run(fmt.Sprint(timeouts), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				a, b, _ := startPipePair(t, timeouts[0], timeouts[1])
				a.connectBoth(t, b)
				time.Sleep(testenv.Size(2*max(timeouts[0], timeouts[1]), 2*time.Minute))
				stats := a.Stats()
				assert.EqualValues(t, 2, stats.Dialed, "idle connections stay")
				assert.Equal(t, 2, stats.Connections)
				assert.Zero(t, a.logs.Len()+b.logs.Len())
				a.connectBoth(t, b)
				assert.EqualValues(t, 2, a.Stats().Dialed)
			})
		})
	}
}

// Malformed bytes end the connection.
//
// Scenario W4.
func TestMalformedFrames(t *testing.T) {
	t.Parallel()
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
		testenv.Eventually(t, func() bool { return b.Stats().MalformedFrames == before+1 }, name)
	}
	for name, bytes := range map[string][]byte{"random": random, "zeros": make([]byte, 100), "text": []byte("GET / HTTP/1.1\r\n\r\n")} {
		before := b.Stats().HandshakesRefused
		peer := dialRaw(t, b)
		peer.Write(bytes)
		peer.awaitClose(t)
		peer.Close() // otherwise the node lingers until its timeout
		testenv.Eventually(t, func() bool { return b.Stats().HandshakesRefused == before+1 }, name)
	}
	assert.Zero(t, b.Stats().ReceivedBytes)
	assert.LessOrEqual(t, b.logs.Len(), 2, "one line a minute, for the peer with a name and for those without")
}

// One byte at a time keeps neither a handshake nor a frame open.
//
// Scenario W4.
func TestSlowLoris(t *testing.T) {
	t.Parallel()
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
