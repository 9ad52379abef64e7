package rpc

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// Requests queued on a broken connection are not sent again on a new one.
//
// Scenario N10.
func TestNothingIsResent(t *testing.T) {
	a, b := startPair(t, time.Second)
	proxy := throughProxy(t, a, b)
	var mu sync.Mutex
	seen := make(map[uint64]int)
	b.handler.begin = func(r *testMessage, respond func(*testMessage, error)) {
		mu.Lock()
		seen[r.Number]++
		mu.Unlock()
		respond(&testMessage{Number: r.Number}, nil)
	}
	stream := a.open(b.local.ID)
	stream.send(1, 1)
	testenv.Await(t, stream.responses, "a response")
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	for i := range uint64(5) {
		require.True(t, stream.send(10+i, 1))
	}
	testenv.Eventually(t, func() bool { return a.Stats().FramesSent >= 6 }, "the frames to be held")
	proxy.cut()
	assert.NotErrorIs(t, testenv.Await(t, stream.closed, "the end of the stream"), errNotSent)
	a.sendUntilAnswered(t, b, 20)
	mu.Lock()
	defer mu.Unlock()
	for index, times := range seen {
		if index != 20 {
			assert.Equal(t, 1, times, "append %d", index)
		}
	}
}

// A request counts as not sent only if it certainly was not.
func TestNotSentOnlyIfNeverWritten(t *testing.T) {
	a, b := startPair(t, 20*time.Second, func(o *Options) { o.SendQueue = 1 << 20 }) // so that a busy machine does not end the connection
	proxy := throughProxy(t, a, b)
	b.handler.upload = func(ctx context.Context, r *testMessage) (*testMessage, error) {
		if len(r.Data) > 10 {
			<-ctx.Done()
		}
		return new(testMessage), nil
	}
	require.NoError(t, a.upload(t, b, testMessage{}))
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	c := a.connection(t, b, wire.PurposeBulk)
	queue := func() (frames, bytes int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.queue), c.queued
	}
	testenv.Eventually(t, func() bool { _, bytes := queue(); return bytes == 0 }, "the writer to become idle")

	sent := make(chan error, 1)
	go func() { // more than the socket buffers hold, so the writer blocks
		sent <- a.upload(t, b, testMessage{Data: make([]byte, 32<<20)})
	}()
	testenv.Eventually(t, func() bool { frames, bytes := queue(); return frames == 0 && bytes > 1<<20 }, "the writer to take it")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := a.call(ctx, b.local.ID, kindUpload, testMessage{})
	assert.ErrorIs(t, err, errNotSent, "the queue is full")
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1<<20), "one always fits")
	assert.False(t, stream.send(2, 1), "the stream's queue is full")
	testenv.Eventually(t, func() bool { frames, _ := queue(); return frames > 0 }, "the stream to have this connection")

	proxy.cut()
	err = testenv.Await(t, sent, "the call that was being written")
	assert.Error(t, err)
	assert.NotErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "broke after the request was sent")
	assert.Error(t, testenv.Await(t, stream.closed, "the end of the stream"))
}

// The error that breaks a connection says nothing about the other requests on it. The peer may be working
// on them.
func TestCauseOfABreakIsNotTheOutcomeOfOthers(t *testing.T) {
	a, b := startPair(t, 20*time.Second)
	entered := make(chan bool, 2)
	b.handler.upload = func(ctx context.Context, _ *testMessage) (*testMessage, error) {
		entered <- true
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b.handler.begin = func(*testMessage, func(*testMessage, error)) { entered <- true }
	called := make(chan error, 1)
	go func() { called <- a.upload(t, b, testMessage{}) }()
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1))
	testenv.Await(t, entered, "the first request")
	testenv.Await(t, entered, "the second request")
	c := a.connection(t, b, wire.PurposeBulk)
	c.fail(errors.New("a third request"))
	for _, err := range []error{testenv.Await(t, called, "the end of the call"), testenv.Await(t, stream.closed, "the end of the stream")} {
		assert.ErrorIs(t, err, errLost)
		assert.NotErrorIs(t, err, errNotSent)
		assert.ErrorContains(t, err, "a third request")
	}
	// A request on the broken connection is certainly not sent.
	err := c.call(testenv.Context(t), &Call{Kind: kindHeartbeat, Request: new(testMessage), Response: new(testMessage)})
	assert.ErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "a third request")
}

// Start needs an existing connection, and no waiting goroutine. The call ends exactly once: with its
// answer, at its timeout, or with the connection.
func TestCallsWithoutGoroutines(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]uint64{"urgent": kindHeartbeat, "forwarded": kindForward} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t, 4*time.Second) // long enough that load breaks no connection
			entered := make(chan bool, 1)
			var hang atomic.Bool
			enter := func(ctx context.Context) {
				if hang.Load() {
					entered <- true
					<-ctx.Done()
				}
			}
			b.handler.heartbeat = func(ctx context.Context, r *testMessage) (*testMessage, error) {
				enter(ctx)
				return &testMessage{Number: r.Number}, nil
			}
			b.handler.forward = b.handler.heartbeat
			_, started := a.start(b, kind, time.Second, testMessage{Number: 7})
			require.False(t, started, "there is no connection")
			require.NoError(t, a.heartbeat(t, b))
			ended, started := a.start(b, kind, 20*time.Second, testMessage{Number: 7})
			require.True(t, started)
			require.NoError(t, testenv.Await(t, ended, "the answer"))

			hang.Store(true)
			later, started := a.start(b, kind, 400*time.Millisecond, testMessage{Number: 7})
			require.True(t, started)
			testenv.Await(t, entered, "the call that hangs")
			late, started := a.start(b, kind, 100*time.Millisecond, testMessage{Number: 7})
			require.True(t, started)
			testenv.Await(t, entered, "the other call that hangs")
			require.ErrorIs(t, testenv.Await(t, late, "the timeout"), context.DeadlineExceeded)
			require.ErrorIs(t, testenv.Await(t, later, "the second timeout"), context.DeadlineExceeded)

			lost, started := a.start(b, kind, time.Hour, testMessage{Number: 7})
			require.True(t, started)
			testenv.Await(t, entered, "the call that hangs, too")
			a.connection(t, b, wire.PurposeControl).fail(errQueueFull)
			err := testenv.Await(t, lost, "the end of the connection")
			require.ErrorContains(t, err, "broke after the request was sent")
			require.NotErrorIs(t, err, errNotSent)
			require.Empty(t, late)
			require.Empty(t, later)
			require.Empty(t, lost)
		})
	}
}

// Close waits for the callbacks of calls that have timed out.
func TestCloseWaitsForTimeoutCallbacks(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 4*time.Second)
	b.handler.heartbeat = func(ctx context.Context, r *testMessage) (*testMessage, error) {
		if r.Number == 9 {
			<-ctx.Done()
		}
		return new(testMessage), nil
	}
	require.NoError(t, a.heartbeat(t, b))
	entered, stop := make(chan bool), make(chan bool)
	var left atomic.Bool
	call := Call{Peer: b.local.ID, Kind: kindHeartbeat, Request: &testMessage{From: "a", Number: 9}, Response: new(testMessage)}
	call.Patience.Timeout = time.Millisecond
	require.True(t, a.Start(call, func(error) {
		close(entered)
		<-stop
		left.Store(true)
	}))
	testenv.Await(t, entered, "the timeout")
	closed := make(chan error, 1)
	go func() {
		err := a.Close()
		assert.True(t, left.Load())
		closed <- err
	}()
	select {
	case <-closed:
	case <-time.After(50 * time.Millisecond): // enough for a Close that does not wait
	}
	close(stop)
	require.NoError(t, testenv.Await(t, closed, "the end of the transport"))
}

// The peer answers with an error, or with an invalid response.
func TestBadResponses(t *testing.T) {
	a, _ := startPair(t, time.Second)
	for name, test := range map[string]struct {
		kind    uint64
		message string
		is      error
		breaks  bool
	}{
		"unsupported":  {kindError, "\x92\x0a\xa2no", errUnsupported, false},
		"later error":  {kindError, "\x93\x0a\xa2no\xc0", errUnsupported, false},
		"unknown code": {kindError, "\x92\xcd\x10\x10\xa2no", nil, false},
		"huge code":    {kindError, "\x92\xce\x00\x01\x00\x02\xa2no", nil, false},
		"no error":     {kindError, "\x90", errInvalid, true},
		"other kind":   {kindHeartbeat + kindResponse, "\x90", errInvalid, true},
		"nil fields":   {kindHeartbeat + kindResponse, "\x93\xc0\xc0\xc0", errInvalid, true},
	} {
		ended := make(chan error, 1)
		a.serveRaw(t, func(conn net.Conn, r *bufio.Reader) {
			conn.Write((&wire.Welcome{Version: 1}).Append(nil))
			body, _, _ := wire.ReadFrame(r, &wire.Gate{})
			_, id, _, _ := wire.ParseBody(body)
			conn.Write(rawFrame(t, kindHeartbeat+kindResponse, id+1, []byte{0x90})) // no call has this id
			conn.Write(rawFrame(t, test.kind, id, []byte(test.message)))
			_, err := io.Copy(io.Discard, r)
			ended <- err
		})
		_, err := a.call(testenv.Context(t), "raw", kindHeartbeat, testMessage{})
		require.Error(t, err, name)
		if test.is != nil {
			assert.ErrorIs(t, err, test.is, name)
		}
		assert.NotErrorIs(t, err, errNotSent, name)
		if test.breaks {
			testenv.Await(t, ended, "the end of the connection: "+name)
		} else {
			assert.Empty(t, ended, name)
		}
	}
}

// Answers out of order break the stream, and none is delivered.
func TestAnswersOutOfOrder(t *testing.T) {
	a, _ := startPair(t, time.Second)
	a.serveRaw(t, func(conn net.Conn, r *bufio.Reader) {
		conn.Write((&wire.Welcome{Version: 1}).Append(nil))
		var ids []uint64
		for range 2 {
			body, _, _ := wire.ReadFrame(r, &wire.Gate{})
			_, id, _, _ := wire.ParseBody(body)
			ids = append(ids, id)
		}
		answer, _ := new(testMessage).AppendBinary(nil)
		for _, id := range []uint64{ids[1], ids[0]} {
			conn.Write(rawFrame(t, kindStream+kindResponse, id, answer))
		}
		io.Copy(io.Discard, r)
	})
	stream := a.open("raw")
	defer stream.Close()
	for i := range uint64(2) {
		require.True(t, stream.send(i+1, 1))
	}
	assert.ErrorIs(t, testenv.Await(t, stream.closed, "the end of the stream"), errInvalid)
	assert.Empty(t, stream.responses)
}

// Responses take from the receive budget only until they are decoded.
func TestLargeResponsesReleaseTheBudget(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 20*time.Second)
	b.handler.forward = func(context.Context, *testMessage) (*testMessage, error) {
		return &testMessage{Data: make([]byte, 2*smallFrame)}, nil
	}
	for range 10 {
		response, err := a.call(testenv.Context(t), b.local.ID, kindForward, testMessage{})
		require.NoError(t, err)
		require.Len(t, response.Data, 2*smallFrame)
	}
	testenv.Eventually(t, func() bool { return a.budget.Used() == 0 }, "all to be given back")
}

// The queued requests of a closed stream free their room in the queue of the connection.
func TestClosedStreamsLeaveTheQueue(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 20*time.Second)
	proxy := throughProxy(t, a, b)
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1<<20))
	testenv.Await(t, stream.responses, "the first answer")
	c := a.connection(t, b, wire.PurposeBulk)
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	for stream.send(2, 1<<20) {
	}
	stream.Close()
	proxy.each(func(link *proxyLink) { link.stalled.Store(false) })
	testenv.Eventually(t, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.queued == 0
	}, "the queue to be empty")
}
