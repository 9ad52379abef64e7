package rpc

import (
	"os"
	"runtime"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/internal/wire"
)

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
		flaps := testenv.Size(30, 1000)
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
