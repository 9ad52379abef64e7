package rpc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strconv"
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

// Stalled bulk traffic delays no heartbeat.
func TestN1HeartbeatsPassStuckBulk(t *testing.T) {
	a, b := startPair(t, 2*time.Second)
	throughProxy(t, a, b).rate.Store(1 << 20)
	stream := a.open(b.local.ID)
	defer stream.Close()
	for i := range uint64(16) {
		require.True(t, stream.send(i+1, 1<<20))
	}
	require.NoError(t, a.heartbeat(t, b))
	for range 20 { // with Call, and with Start as nodes do
		start := time.Now()
		require.NoError(t, a.heartbeat(t, b))
		assert.Less(t, time.Since(start), time.Second)

		start = time.Now()
		ended, started := a.start(b, kindHeartbeat, time.Second, testMessage{})
		require.True(t, started)
		require.NoError(t, testenv.Await(t, ended, "the answer"))
		assert.Less(t, time.Since(start), time.Second)
	}
	assert.Less(t, len(stream.responses), 16, "the bulk went through before the heartbeats did")
	assert.Empty(t, stream.closed)
}

func TestN2HalfOpenConnectionIsReplaced(t *testing.T) {
	const timeout = 400 * time.Millisecond
	a, b := startPair(t, timeout)
	proxy := throughProxy(t, a, b)
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1))
	testenv.Await(t, stream.responses, "a response")
	eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")

	start := time.Now()
	proxy.each(func(link *proxyLink) { link.dropping.Store(true) })
	stream.send(2, 1)
	err := testenv.Await(t, stream.closed, "the end of the stream")
	assert.NotErrorIs(t, err, errNotSent, "it was written")
	eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact on a new connection")
	a.sendUntilAnswered(t, b, 3)
	assert.Less(t, time.Since(start), 3*time.Second)
}

// An idle connection is kept.
func TestIdleConnectionStays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 500 * time.Millisecond
		a, b, _ := startPipePair(t, timeout, timeout)
		a.connectBoth(t, b)
		sent := b.Stats().FramesSent
		time.Sleep(10 * timeout)
		assert.Greater(t, b.Stats().FramesSent, sent+5, "frames of an idle side")
		require.NoError(t, a.heartbeat(t, b))
		assert.EqualValues(t, 2, a.Stats().Dialed, "one for heartbeats and one for entries")
	})
}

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
				time.Sleep(2 * time.Minute)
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

// The timeout that a peer announces sets the keep-alive interval of this side, within bounds.
func TestPeerSetsTheKeepAliveInterval(t *testing.T) {
	for announced, frames := range map[time.Duration]int{
		0:                      20, // none announced: half of this side's timeout of a second
		time.Hour:              20,
		200 * time.Millisecond: 100,
		time.Microsecond:       400, // half of minTimeout, so a peer cannot cause a flood
	} {
		t.Run(announced.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				_, b, network := startPipePair(t, time.Second, time.Second)
				conn, err := network.Dialer("raw")(t.Context(), b.local.Address)
				require.NoError(t, err)
				defer conn.Close()
				peer := &rawPeer{conn, bufio.NewReader(conn)}
				hello := helloFor(b, wire.PurposeControl)
				hello.Timeout = uint64(announced.Microseconds())
				_, err = peer.Write(hello.Append(nil))
				require.NoError(t, err)
				welcome, err := wire.ReadWelcome(peer.r)
				require.NoError(t, err)
				assert.EqualValues(t, 1_000_000, welcome.Timeout)

				var beats sync.WaitGroup
				defer beats.Wait()
				beats.Go(func() {
					alive := rawFrame(t, kindAlive, 0, []byte{0x90})
					for _, err := peer.Write(alive); err == nil; _, err = peer.Write(alive) {
						time.Sleep(time.Second)
					}
				})
				defer conn.Close()
				got := 0
				for end := time.Now().Add(10 * time.Second); time.Now().Before(end); got++ {
					_, _, err := wire.ReadFrame(peer.r, &wire.Gate{})
					require.NoError(t, err)
				}
				assert.InDelta(t, frames, got, 2)
			})
		})
	}
}

func TestN4ContactSoonAfterHealing(t *testing.T) {
	const timeout = 300 * time.Millisecond
	a, b := startPair(t, timeout)
	proxy := throughProxy(t, a, b)
	proxy.silent.Store(true)
	for range 3 { // each attempt takes a timeout, calls do not
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		start := time.Now()
		_, err := a.call(ctx, b.local.ID, kindHeartbeat, testMessage{})
		cancel()
		assert.ErrorIs(t, err, errNotSent)
		assert.Less(t, time.Since(start), time.Second)
	}
	eventually(t, func() bool { return a.heartbeat(t, b) != nil && a.Stats().DialsFailed >= 2 }, "failed attempts")
	proxy.silent.Store(false)
	start := time.Now()
	eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
	assert.Less(t, time.Since(start), time.Second+timeout+maxBackOff)

	// The back-off is forgotten: after the connection breaks, the next call connects.
	proxy.cut()
	link, err := a.link(b.local.ID, wire.PurposeControl)
	require.NoError(t, err)
	eventually(t, func() bool {
		link.mu.Lock()
		defer link.mu.Unlock()
		return link.conn == nil
	}, "the connection to break")
	assert.NoError(t, a.heartbeat(t, b))
}

// A peer that accepts and never answers costs a timeout, no more.
func TestN6PeerThatNeverAnswers(t *testing.T) {
	const timeout = 200 * time.Millisecond
	a, b := startPair(t, timeout)
	proxy := throughProxy(t, a, b)
	proxy.silent.Store(true)
	start := time.Now()
	err := a.heartbeat(t, b)
	assert.ErrorIs(t, err, errNotSent)
	stream := a.open(b.local.ID)
	stream.send(1, 1)
	assert.ErrorIs(t, testenv.Await(t, stream.closed, "the end of the stream"), errNotSent)
	go a.heartbeat(t, b)
	a.UpdatePeers(nil) // does not wait for the attempt
	require.NoError(t, a.Close())
	assert.Less(t, time.Since(start), 3*time.Second)
}

// A peer that sends keep-alives but reads nothing does not block the writer forever, because each write
// has a deadline.
func TestPeerThatSendsAndDoesNotRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		unread, ended := network.Listen("b:1"), make(chan struct{})
		go func() {
			defer close(ended)
			conn, err := unread.Accept()
			if err != nil {
				return
			}
			defer conn.Close()
			wire.ReadHello(bufio.NewReader(conn))
			conn.Write((&wire.Welcome{Version: 1}).Append(nil))
			for err == nil {
				_, err = conn.Write(rawFrame(t, kindAlive, 0, []byte{0x90}))
				time.Sleep(200 * time.Millisecond)
			}
		}()
		options := testOptions(time.Second, withListener(network.Listen("a:1")), withDialer(network.Dialer("a")))
		a := start(t, map[string]string{"a": "a:1", "b": "b:1"}, Node{ID: "a", Address: "a:1", Fingerprint: [16]byte{1}, Incarnation: 7}, options)
		stream := a.open("b")
		defer stream.Close()
		began := time.Now()
		require.True(t, stream.send(1, 1))
		require.ErrorContains(t, testenv.Await(t, stream.closed, "the end of the connection"), "took nothing")
		require.LessOrEqual(t, time.Since(began), 2*time.Second)
		unread.Close() // a further dial is refused
		<-ended
	})
}

func TestN8FlappingLeavesNothingBehind(t *testing.T) {
	t.Run("the first sockets of a process open files of the runtime", func(t *testing.T) { startPair(t, time.Second) })
	goroutines, files := runtime.NumGoroutine(), openFiles(t)
	t.Run("flap", func(t *testing.T) {
		a, b := startPair(t, time.Second)
		proxy := throughProxy(t, a, b)
		for range 300 {
			eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
			stream := a.open(b.local.ID)
			stream.send(1, 1)
			proxy.cut()
			stream.Close()
		}
		assert.GreaterOrEqual(t, a.Stats().Dialed, uint64(300))
		eventually(t, func() bool { return b.Stats().Connections <= 4 }, "old connections to end")
	})
	eventually(t, func() bool { return runtime.NumGoroutine() <= goroutines }, "goroutines to end")
	assert.LessOrEqual(t, openFiles(t), files)
}

func openFiles(t *testing.T) int {
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Log("cannot count open files here: ", err)
	}
	return len(entries)
}

// A link that breaks over and over leaves nothing behind.
func TestN8ThousandFlaps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewPipeNetwork()
		var mu sync.Mutex
		var open []net.Conn
		dial := network.Dialer("a")
		flaky := func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				open = append(open, conn)
			}
			return conn, err
		}
		peers := map[string]string{"a": "a:1", "b": "b:1"}
		a := start(t, peers, Node{ID: "a"}, testOptions(time.Second, withListener(network.Listen("a:1")), withDialer(flaky)))
		b := start(t, peers, Node{ID: "b"}, testOptions(time.Second, withListener(network.Listen("b:1"))))
		synctest.Wait()
		goroutines := runtime.NumGoroutine()
		for range 1000 {
			eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
			stream := a.open(b.local.ID)
			require.True(t, stream.send(1, 1))
			testenv.Await(t, stream.responses, "a response")
			mu.Lock()
			for _, conn := range open {
				conn.Close()
			}
			open = nil
			mu.Unlock()
			testenv.Await(t, stream.closed, "the end of the stream")
		}
		synctest.Wait()
		assert.EqualValues(t, 2000, a.Stats().Dialed)
		assert.Zero(t, a.Stats().Connections+b.Stats().Connections)
		assert.LessOrEqual(t, runtime.NumGoroutine(), goroutines+5) // other tests of the process may have some
	})
}

func TestAddressChange(t *testing.T) {
	a, b := startPair(t, time.Second)
	proxy := throughProxy(t, a, b)
	stream := a.open(b.local.ID)
	stream.send(1, 1)
	testenv.Await(t, stream.responses, "a response")
	a.UpdatePeers(map[string]string{b.local.ID: b.local.Address})
	assert.ErrorContains(t, testenv.Await(t, stream.closed, "the end of the stream"), "address has changed")
	accepted := proxy.accepted.Load()
	require.NoError(t, a.heartbeat(t, b))
	assert.Equal(t, accepted, proxy.accepted.Load())
	a.UpdatePeers(nil)
	assert.ErrorIs(t, a.heartbeat(t, b), errNotSent)
}

// flakyListener fails a few times, as one does without file descriptors left.
type flakyListener struct {
	net.Listener
	failures atomic.Int32
}

func (l *flakyListener) Accept() (net.Conn, error) {
	if l.failures.Add(-1) >= 0 {
		return nil, errors.New("too many open files")
	}
	return l.Listener.Accept()
}

func TestAcceptSurvivesErrors(t *testing.T) {
	listener := &flakyListener{Listener: listen(t)}
	listener.failures.Store(3)
	peers := map[string]string{"b": listener.Addr().String()}
	a := start(t, peers, Node{ID: "a"}, testOptions(time.Second, withListener(listen(t))))
	b := start(t, nil, Node{ID: "b"}, testOptions(time.Second, withListener(listener)))
	eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
	assert.Equal(t, 1, b.logs.FilterMessageSnippet("cannot accept").Len())
}

func TestMaxConnections(t *testing.T) {
	a, b := startPair(t, time.Second, func(o *Options) { o.MaxConnections = 1 })
	require.NoError(t, a.heartbeat(t, b))
	assert.ErrorIs(t, a.upload(t, b, testMessage{}), errNotSent)
	assert.NoError(t, a.heartbeat(t, b))
}

// A receiver stops reading while its budget is used up, and continues when there is room.
func TestReceiveBudget(t *testing.T) {
	a, b := startPair(t, 5*time.Second, func(o *Options) { o.ReceiveBudget = 3 << 20 })
	var mu sync.Mutex
	var waiting []func()
	b.handler.begin = func(r *testMessage, respond func(*testMessage, error)) {
		mu.Lock()
		defer mu.Unlock()
		waiting = append(waiting, func() { respond(&testMessage{Number: r.Number}, nil) })
	}
	stream := a.open(b.local.ID)
	defer stream.Close()
	for i := range uint64(6) {
		require.True(t, stream.send(i+1, 1<<20))
	}
	count := func() int {
		mu.Lock()
		defer mu.Unlock()
		return len(waiting)
	}
	eventually(t, func() bool { return count() == 2 }, "two of them, with their headers")
	require.NoError(t, a.heartbeat(t, b), "urgent requests pass")
	assert.Equal(t, 2, count())
	assert.LessOrEqual(t, b.Stats().ReceivedBytes, 3<<20)
	for i := range uint64(6) {
		eventually(t, func() bool { return count() > 0 }, "the next")
		mu.Lock()
		respond := waiting[0]
		waiting = waiting[1:]
		mu.Unlock()
		respond()
		require.Equal(t, i+1, testenv.Await(t, stream.responses, "a response").Number)
	}
	eventually(t, func() bool { return b.Stats().ReceivedBytes == 0 }, "the budget to be free")
}

func TestReportLimiter(t *testing.T) {
	var r reportLimiter
	start := time.Now()
	assert.True(t, r.allow("a", start))
	assert.False(t, r.allow("a", start.Add(reportInterval-1)))
	assert.True(t, r.allow("b", start))
	assert.True(t, r.allow("a", start.Add(reportInterval)))
	for i := range 3 * reportedPeers {
		r.allow(strconv.Itoa(i), start.Add(reportInterval))
	}
	assert.LessOrEqual(t, len(r.last), reportedPeers)
	assert.True(t, r.allow("new", start.Add(2*reportInterval)))
}
