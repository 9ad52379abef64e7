package rpc

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// Stalled bulk traffic delays no heartbeat.
//
// Scenario N1.
func TestHeartbeatsPassStuckBulk(t *testing.T) {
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
	testenv.Eventually(t, func() bool { return a.heartbeat(t, b) == nil }, "contact")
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
	testenv.Eventually(t, func() bool { return count() == 2 }, "two of them, with their headers")
	require.NoError(t, a.heartbeat(t, b), "urgent requests pass")
	assert.Equal(t, 2, count())
	assert.LessOrEqual(t, b.Stats().ReceivedBytes, 3<<20)
	for i := range uint64(6) {
		testenv.Eventually(t, func() bool { return count() > 0 }, "the next")
		mu.Lock()
		respond := waiting[0]
		waiting = waiting[1:]
		mu.Unlock()
		respond()
		require.Equal(t, i+1, testenv.Await(t, stream.responses, "a response").Number)
	}
	testenv.Eventually(t, func() bool { return b.Stats().ReceivedBytes == 0 }, "the budget to be free")
}
