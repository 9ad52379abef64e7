package rpc

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
	"github.com/raft/raft/internal/wire/crc32c"
)

// The numbers on the wire never change.
func TestFrameKinds(t *testing.T) {
	assert.Equal(t, []int{0, 32, 64}, []int{kindAlive, kindResponse, kindError})
}

// The bytes of error frames and keep-alives are part of the protocol.
//
// Scenario V1.
func TestGoldenBytesOfFrames(t *testing.T) {
	const file = "testdata/frames.txt"
	frames := []struct {
		name string
		outgoing
	}{
		{"alive", outgoing{kind: kindAlive}},
		{"error", outgoing{kind: kindError, id: 1000, code: 3, text: "raft: not the leader"}},
		{"error, later code", outgoing{kind: kindError, id: 1 << 40, code: math.MaxUint16, text: strings.Repeat("t", 300)}},
		{"error, zero", outgoing{kind: kindError}},
	}
	var lines []string
	for _, f := range frames {
		var w frameWriter
		require.NoError(t, w.encode(&f.outgoing))
		lines = append(lines, fmt.Sprintf("%s: %x", f.name, w.buffer))
	}
	text, err := os.ReadFile(file)
	require.NoError(t, err)
	want := strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")
	require.Equal(t, want, lines)

	for i, f := range frames[1:] {
		_, digits, _ := strings.Cut(want[i+1], ": ")
		data, err := hex.DecodeString(digits)
		require.NoError(t, err)
		body, _, err := wire.ReadFrame(bufio.NewReader(bytes.NewReader(data)), &wire.Gate{})
		require.NoError(t, err)
		kind, id, message, err := wire.ParseBody(body)
		require.NoError(t, err)
		assert.EqualValues(t, kindError, kind)
		assert.Equal(t, f.id, id)
		c := &conn{peer: "b", transport: &Transport{errs: &testErrors}}
		answer, malformed := c.decodeResponse(&pendingCall{kind: kindHeartbeat}, kind, message)
		require.NoError(t, malformed)
		assert.Equal(t, &refusedError{"b", f.code, f.text}, answer)
	}
}

// A sender of small requests never waits for the socket. The rest is written later, in order, and all of
// it arrives. A queued call still times out.
func TestSendersDoNotWaitForTheSocket(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 20*time.Second)
	proxy := throughProxy(t, a, b)
	b.handler.forward = func(_ context.Context, r *testMessage) (*testMessage, error) {
		return &testMessage{Number: uint64(len(r.Data))}, nil
	}
	require.NoError(t, a.heartbeat(t, b))
	c := a.connection(t, b, wire.PurposeControl)
	if runtime.GOOS != "windows" {
		require.NotNil(t, c.frames.direct)
	}
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	const requests, size = 450, 32 << 10 // more than the socket buffers hold
	responses := make([]testMessage, requests)
	ends := make(chan error, requests)
	for i := range requests {
		call := &pendingCall{kind: kindForward, response: &responses[i], notify: func(err error) { ends <- err }}
		_, err := c.request(call, &testMessage{From: "a", Data: make([]byte, size-i)}, size)
		require.NoError(t, err)
	}
	c.mu.Lock()
	queued := c.queued
	c.mu.Unlock()
	require.Positive(t, queued, "the sockets have taken everything: the test shows nothing")
	late, started := a.start(b, kindForward, 10*time.Millisecond, testMessage{})
	require.True(t, started)
	require.ErrorIs(t, testenv.Await(t, late, "the timeout"), context.DeadlineExceeded)
	proxy.each(func(link *proxyLink) { link.stalled.Store(false) })
	for range requests {
		require.NoError(t, testenv.Await(t, ends, "an answer"))
	}
	for i := range requests {
		require.Equal(t, uint64(size-i), responses[i].Number)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	require.Zero(t, c.queued)
}

// summedMessage is a testMessage whose data is in pieces and has a known checksum. A field of a later
// release follows the data.
type summedMessage struct {
	testMessage
	pieces [][]byte
}

func newSummedMessage(r *rand.Rand, sizes ...int) *summedMessage {
	m := new(summedMessage)
	for _, size := range sizes {
		piece := make([]byte, 0, size+8)
		for len(piece) < size {
			piece = binary.LittleEndian.AppendUint64(piece, r.Uint64())
		}
		m.pieces = append(m.pieces, piece[:size])
	}
	return m
}

func (m *summedMessage) AppendSummed(dst []byte, mayLeaveOut bool) ([]byte, wire.Part, error) {
	data := bytes.Join(m.pieces, nil)
	dst = wire.AppendUint(wire.AppendString(wire.AppendArrayLen(dst, 4), m.From), m.Number)
	dst = wire.AppendBytesLen(dst, len(data))
	part := wire.Part{At: len(dst), Size: len(data), Sum: crc32c.Checksum(data), Apart: mayLeaveOut}
	if !mayLeaveOut {
		dst = append(dst, data...)
	}
	return wire.AppendString(dst, "more"), part, nil
}

func (m *summedMessage) AppendLeftOut(pieces [][]byte) [][]byte { return append(pieces, m.pieces...) }

// framed returns what a frame writer writes for a keep-alive and a message.
func framed(t *testing.T, w *frameWriter, m Message) []byte {
	t.Helper()
	require.NoError(t, w.encode(&outgoing{kind: kindAlive}))
	require.NoError(t, w.encode(&outgoing{kind: kindStream, id: 1 << 40, body: m}))
	w.gather()
	return bytes.Join(w.pieces, nil)
}

// A frame is the same whether its large part is copied or written in place. The receiver derives the
// checksum of that part without reading it.
func TestFramesWithExternalParts(t *testing.T) {
	m := newSummedMessage(rand.New(rand.NewPCG(1, 2)), 70_000, 1, 5000)
	copied := framed(t, new(frameWriter), m)
	w := &frameWriter{mayWait: true, isSocket: true}
	require.True(t, bytes.Equal(copied, framed(t, w, m)))
	require.Same(t, &m.pieces[0][0], &w.pieces[1][0], "it was copied")

	r := bufio.NewReader(bytes.NewReader(copied))
	_, _, err := wire.ReadFrame(r, &wire.Gate{})
	require.NoError(t, err)
	var f Frame
	f.Body, f.Sum, err = wire.ReadFrame(r, &wire.Gate{})
	require.NoError(t, err, "the frame has a wrong checksum")
	_, _, f.Message, err = wire.ParseBody(f.Body)
	require.NoError(t, err)
	var got testMessage
	require.NoError(t, got.UnmarshalBinary(f.Message))
	const behind = len("more") + 1
	sum, ok := f.Checksum(got.Data, behind)
	require.True(t, ok)
	require.Equal(t, crc32c.Checksum(got.Data), sum)
	for _, elsewhere := range [][]byte{bytes.Clone(got.Data), got.Data[1:], nil} {
		_, ok = f.Checksum(elsewhere, behind+1)
		require.False(t, ok)
	}
}
