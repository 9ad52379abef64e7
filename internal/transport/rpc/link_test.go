package rpc

import (
	"context"
	"net"
	"os"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

// Scenario N2.
func TestHalfOpenConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	const timeout = 400 * time.Millisecond
	a, b := startPair(t, timeout)
	proxy := throughProxy(t, a, b)
	stream := a.open(b.local.ID)
	require.True(t, stream.send(1, 1))
	testenv.Await(t, stream.responses, "a response")
	testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")

	start := time.Now()
	proxy.each(func(link *proxyLink) { link.dropping.Store(true) })
	stream.send(2, 1)
	err := testenv.Await(t, stream.closed, "the end of the stream")
	assert.NotErrorIs(t, err, errNotSent, "it was written")
	testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact on a new connection")
	a.sendUntilAnswered(t, b, 3)
	assert.Less(t, time.Since(start), 3*time.Second)
}

// Scenario N4.
func TestContactSoonAfterHealing(t *testing.T) {
	t.Parallel()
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
	testenv.Eventually(t, func() bool { return a.heartbeat(t, b) != nil && a.Stats().DialsFailed >= 2 }, "failed attempts")
	proxy.silent.Store(false)
	start := time.Now()
	testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
	assert.Less(t, time.Since(start), time.Second+timeout+maxBackOff)

	// The back-off is forgotten: after the connection breaks, the next call connects.
	proxy.cut()
	link, err := a.link(b.local.ID, wire.PurposeControl)
	require.NoError(t, err)
	testenv.Eventually(t, func() bool {
		link.mu.Lock()
		defer link.mu.Unlock()
		return link.conn == nil
	}, "the connection to break")
	assert.NoError(t, a.heartbeat(t, b))
}

// A peer that accepts and never answers costs a timeout, no more.
//
// Scenario N6.
func TestPeerThatNeverAnswers(t *testing.T) {
	t.Parallel()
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

// Scenario N8.
func TestFlappingLeavesNothingBehind(t *testing.T) {
	t.Run("the first sockets of a process open files of the runtime", func(t *testing.T) { startPair(t, time.Second) })
	goroutines, files := runtime.NumGoroutine(), openFiles(t)
	t.Run("flap", func(t *testing.T) {
		a, b := startPair(t, time.Second)
		proxy := throughProxy(t, a, b)
		flaps := testenv.Size(30, 300)
		for range flaps {
			testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
			stream := a.open(b.local.ID)
			stream.send(1, 1)
			proxy.cut()
			stream.Close()
		}
		assert.GreaterOrEqual(t, a.Stats().Dialed, uint64(flaps))
		testenv.Eventually(t, func() bool { return b.Stats().Connections <= 4 }, "old connections to end")
	})
	testenv.Eventually(t, func() bool { return runtime.NumGoroutine() <= goroutines }, "goroutines to end")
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
//
// Scenario N8.
func TestFlappingInVirtualTime(t *testing.T) {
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
		flaps := testenv.Size(50, 1000)
		for range flaps {
			testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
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
		assert.EqualValues(t, 2*flaps, a.Stats().Dialed)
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

func TestPeerThatConnectsEndsTheBackOff(t *testing.T) {
	a, b := startPair(t, time.Minute)
	l, err := a.link("b", wire.PurposeControl)
	require.NoError(t, err)
	l.mu.Lock()
	l.failure, l.retryAt = syscall.ECONNREFUSED, time.Now().Add(time.Hour)
	l.mu.Unlock()
	require.Error(t, a.heartbeat(t, b))
	require.NoError(t, b.heartbeat(t, a))
	require.NoError(t, a.heartbeat(t, b))
}

func TestBackOffErrorIsThatOfACallDuringTheBackOff(t *testing.T) {
	a, b := startPair(t, time.Minute)
	call := Call{Peer: "b"}
	require.NoError(t, a.BackOffError(call), "no attempt has failed")
	l, err := a.link("b", wire.PurposeControl)
	require.NoError(t, err)
	backOff := func(d time.Duration) {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.failure, l.retryAt = syscall.ECONNREFUSED, time.Now().Add(d)
	}
	backOff(time.Hour)
	err = a.BackOffError(call)
	require.ErrorIs(t, err, errNotSent)
	require.EqualError(t, a.heartbeat(t, b), err.Error())
	require.NoError(t, a.BackOffError(Call{Peer: "b", Bulk: true}), "each connection has its own back-off")
	require.NoError(t, a.BackOffError(Call{Peer: "stranger"}), "the call reports that")

	backOff(0)
	require.NoError(t, a.BackOffError(call), "the next attempt is due")
	require.NoError(t, a.heartbeat(t, b))
	backOff(time.Hour)
	require.NoError(t, a.BackOffError(call), "a connection exists")
}
