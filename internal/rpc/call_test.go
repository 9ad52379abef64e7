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
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// A handler that never answers costs a call's timeout and breaks nothing.
func TestHungHandler(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 500 * time.Millisecond
		a, b, _ := startPipePair(t, timeout, timeout)
		a.contact(t, b)
		b.handler.ask = func(ctx context.Context, _ *note) (*note, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		start := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		_, err := a.call(ctx, b.local.ID, kindAsk, note{})
		assert.ErrorIs(t, err, context.DeadlineExceeded)
		assert.NotErrorIs(t, err, errNotSent)
		assert.Equal(t, timeout, time.Since(start))
		assert.NoError(t, a.beat(t, b))
		assert.EqualValues(t, 2, a.Stats().Dialed, "no connection broke")
	})
}

// Forwards that hang do not hold up heartbeats; too many are refused, not queued.
func TestHandlersAreBounded(t *testing.T) {
	a, b := startPair(t, 5*time.Second)
	var running atomic.Int32
	release := make(chan bool)
	b.handler.ask = func(ctx context.Context, _ *note) (*note, error) {
		running.Add(1)
		select {
		case <-release:
		case <-ctx.Done():
		}
		return new(note), nil
	}
	var overloaded atomic.Int32
	var calls sync.WaitGroup
	for range maxForwardCalls + 10 {
		calls.Go(func() {
			_, err := a.call(testenv.Context(t), b.local.ID, kindAsk, note{})
			if errors.Is(err, errOverloaded) {
				overloaded.Add(1)
			} else {
				assert.NoError(t, err)
			}
		})
	}
	eventually(t, func() bool { return running.Load() == maxForwardCalls && overloaded.Load() == 10 }, "the bound")
	assert.NoError(t, a.beat(t, b))
	close(release)
	calls.Wait()
	assert.EqualValues(t, 10, b.Stats().Overloaded)
}

// What an old connection still held is not sent again on a new one.
func TestN10NothingIsResent(t *testing.T) {
	a, b := startPair(t, time.Second)
	proxy := throughProxy(t, a, b)
	var mu sync.Mutex
	seen := make(map[uint64]int)
	b.handler.begin = func(r *note, respond func(*note, error)) {
		mu.Lock()
		seen[r.Number]++
		mu.Unlock()
		respond(&note{Number: r.Number}, nil)
	}
	stream := a.open(b.local.ID)
	stream.send(1, 1)
	testenv.Await(t, stream.responses, "a response")
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	for i := range uint64(5) {
		require.True(t, stream.send(10+i, 1))
	}
	eventually(t, func() bool { return a.Stats().FramesSent >= 6 }, "the frames to be held")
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
func TestNotSentOnlyIfNotHandedOver(t *testing.T) {
	a, b := startPair(t, 20*time.Second, func(o *Options) { o.SendQueue = 1 << 20 }) // a busy machine must not end the connection before the test does
	proxy := throughProxy(t, a, b)
	b.handler.upload = func(ctx context.Context, r *note) (*note, error) {
		if len(r.Data) > 10 {
			<-ctx.Done()
		}
		return new(note), nil
	}
	require.NoError(t, a.upload(t, b, note{}))
	proxy.each(func(link *proxyLink) { link.stalled.Store(true) })
	c := a.connection(t, b, wire.PurposeBulk)
	queue := func() (frames, bytes int) {
		c.mu.Lock()
		defer c.mu.Unlock()
		return len(c.queue), c.queued
	}
	eventually(t, func() bool { _, bytes := queue(); return bytes == 0 }, "the writer to settle")

	sent := make(chan error, 1)
	go func() { // more than the system takes at once: the writer gets stuck in it
		sent <- a.upload(t, b, note{Data: make([]byte, 32<<20)})
	}()
	eventually(t, func() bool { frames, bytes := queue(); return frames == 0 && bytes > 1<<20 }, "the writer to take it")
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
	defer cancel()
	_, err := a.call(ctx, b.local.ID, kindUpload, note{})
	assert.ErrorIs(t, err, errNotSent, "the queue is full")
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1<<20), "one always fits")
	assert.False(t, stream.send(2, 1), "the stream's queue is full")
	eventually(t, func() bool { frames, _ := queue(); return frames > 0 }, "the stream to have this connection")

	proxy.cut()
	err = testenv.Await(t, sent, "the call that was being written")
	assert.Error(t, err)
	assert.NotErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "broke after the request was sent")
	assert.Error(t, testenv.Await(t, stream.closed, "the end of the stream"))
}

// What is wrong with one request says nothing about those that share its
// connection: the peer may be working on them.
func TestCauseOfABreakIsNotTheOutcomeOfOthers(t *testing.T) {
	a, b := startPair(t, 20*time.Second)
	entered := make(chan bool, 2)
	b.handler.upload = func(ctx context.Context, _ *note) (*note, error) {
		entered <- true
		<-ctx.Done()
		return nil, ctx.Err()
	}
	b.handler.begin = func(*note, func(*note, error)) { entered <- true }
	called := make(chan error, 1)
	go func() { called <- a.upload(t, b, note{}) }()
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
	// While there is no connection nothing is handed over, whatever became of others.
	err := c.call(testenv.Context(t), kindBeat, new(note), new(note), 0)
	assert.ErrorIs(t, err, errNotSent)
	assert.ErrorContains(t, err, "a third request")
}

// A started call needs no goroutine that waits for it, once there is a connection. It ends exactly once: with its answer,
// when that does not come in time, or with the connection.
func TestCallsWithoutGoroutines(t *testing.T) {
	t.Parallel()
	for name, kind := range map[string]uint64{"urgent": kindBeat, "forwarded": kindAsk} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			a, b := startPair(t, 4*time.Second) // so long that no load breaks the connection, and so short that what is late is soon noticed
			entered := make(chan bool, 1)
			var hang atomic.Bool
			enter := func(ctx context.Context) {
				if hang.Load() {
					entered <- true
					<-ctx.Done()
				}
			}
			b.handler.beat = func(ctx context.Context, r *note) (*note, error) {
				enter(ctx)
				return &note{Number: r.Number}, nil
			}
			b.handler.ask = b.handler.beat
			_, started := a.start(b, kind, time.Second, note{Number: 7})
			require.False(t, started, "there is no connection")
			require.NoError(t, a.beat(t, b))
			ended, started := a.start(b, kind, 20*time.Second, note{Number: 7})
			require.True(t, started)
			require.NoError(t, testenv.Await(t, ended, "the answer"))

			hang.Store(true)
			later, started := a.start(b, kind, 400*time.Millisecond, note{Number: 7})
			require.True(t, started)
			testenv.Await(t, entered, "the call that hangs")
			late, started := a.start(b, kind, 100*time.Millisecond, note{Number: 7})
			require.True(t, started)
			testenv.Await(t, entered, "the other call that hangs")
			require.ErrorIs(t, testenv.Await(t, late, "the end of its time"), context.DeadlineExceeded)
			require.ErrorIs(t, testenv.Await(t, later, "the end of its time, too"), context.DeadlineExceeded)

			lost, started := a.start(b, kind, time.Hour, note{Number: 7})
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

// The end of a transport waits for those that it tells that their time is over.
func TestCloseWaitsForTheTold(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 4*time.Second)
	b.handler.beat = func(ctx context.Context, r *note) (*note, error) {
		if r.Number == 9 {
			<-ctx.Done()
		}
		return new(note), nil
	}
	require.NoError(t, a.beat(t, b))
	entered, stop := make(chan bool), make(chan bool)
	var left atomic.Bool
	require.True(t, a.Start(Call{Peer: b.local.ID, Kind: kindBeat, Request: &note{From: "a", Number: 9}, Response: new(note)}, time.Millisecond, func(error) {
		close(entered)
		<-stop
		left.Store(true)
	}))
	testenv.Await(t, entered, "the end of its time")
	closed := make(chan error, 1)
	go func() {
		err := a.Close()
		assert.True(t, left.Load())
		closed <- err
	}()
	select {
	case <-closed:
	case <-time.After(50 * time.Millisecond): // time enough for one that does not wait
	}
	close(stop)
	require.NoError(t, testenv.Await(t, closed, "the end of the transport"))
}

// A peer's error and nonsense in place of a response.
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
		"other kind":   {kindBeat + kindResponse, "\x90", errInvalid, true},
		"nil fields":   {kindBeat + kindResponse, "\x93\xc0\xc0\xc0", errInvalid, true},
	} {
		ended := make(chan error, 1)
		a.callsRaw(t, func(conn net.Conn, r *bufio.Reader) {
			conn.Write((&wire.Welcome{Version: 1}).Append(nil))
			body, _, _ := wire.ReadFrame(r, &wire.Gate{})
			_, id, _, _ := wire.ParseBody(body)
			conn.Write(rawFrame(t, kindBeat+kindResponse, id+1, []byte{0x90})) // nobody waits for this
			conn.Write(rawFrame(t, test.kind, id, []byte(test.message)))
			_, err := io.Copy(io.Discard, r)
			ended <- err
		})
		_, err := a.call(testenv.Context(t), "raw", kindBeat, note{})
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

// A peer that answers the appends of a stream out of order mixes them up: nothing
// that it says counts.
func TestAnswersOutOfOrder(t *testing.T) {
	a, _ := startPair(t, time.Second)
	a.callsRaw(t, func(conn net.Conn, r *bufio.Reader) {
		conn.Write((&wire.Welcome{Version: 1}).Append(nil))
		var ids []uint64
		for range 2 {
			body, _, _ := wire.ReadFrame(r, &wire.Gate{})
			_, id, _, _ := wire.ParseBody(body)
			ids = append(ids, id)
		}
		answer, _ := new(note).AppendBinary(nil)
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

// Answers count as received until they are decoded, and no longer.
func TestLargeAnswersGiveBackTheirRoom(t *testing.T) {
	t.Parallel()
	a, b := startPair(t, 20*time.Second)
	b.handler.ask = func(context.Context, *note) (*note, error) {
		return &note{Data: make([]byte, 2*smallFrame)}, nil
	}
	for range 10 {
		response, err := a.call(testenv.Context(t), b.local.ID, kindAsk, note{})
		require.NoError(t, err)
		require.Len(t, response.Data, 2*smallFrame)
	}
	eventually(t, func() bool { return a.budget.Used() == 0 }, "all to be given back")
}

// What a closed stream has left in the queue of a connection takes no room there.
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
	eventually(t, func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		return c.queued == 0
	}, "the queue to be empty")
}
