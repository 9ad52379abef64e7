package rpc

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

const wireTimeout = 500 * time.Millisecond

// onWire runs a test in a bubble with two nodes that a wire connects, in plain text and with a key.
func onWire(t *testing.T, w testenv.Wire, test func(t *testing.T, a, b *node, network *testenv.PipeNetwork)) {
	for name, options := range map[string][]option{"plain": nil, "key": {withKeys(t, "x")}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				network := testenv.NewWiredNetwork(t)
				network.SetWires("a", "b:1", w)
				a, b := startPairOn(t, network, wireTimeout, wireTimeout, options...)
				test(t, a, b, network)
			})
		})
	}
}

// uploadPatiently makes a call with a timeout, and returns how often it has progressed.
func (n *node) uploadPatiently(t *testing.T, size int) (progress int32, err error) {
	var count atomic.Int32
	err = n.Call(t.Context(), Call{
		Peer: "b", Kind: kindUpload, Bulk: true, Size: size, Request: &testMessage{From: "a", Data: make([]byte, size)}, Response: new(testMessage),
		Patience: Patience{Timeout: wireTimeout, OnProgress: func() { count.Add(1) }},
	})
	return count.Load(), err
}

// Each of the round trips takes nearly a timeout.
func TestConnectingTakesItsRoundTrips(t *testing.T) {
	onWire(t, testenv.Wire{Delay: wireTimeout * 9 / 20}, func(t *testing.T, a, b *node, _ *testenv.PipeNetwork) {
		require.NoError(t, a.heartbeat(t, b))
	})
}

// Neither the size of a frame matters, nor that of a record of TLS, nor how much the buffers take at once.
func TestConnectionLivesWhileBytesMove(t *testing.T) {
	for _, buffer := range []int{0, 1 << 20} {
		onWire(t, testenv.Wire{Rate: 8 << 10, Buffer: buffer}, func(t *testing.T, a, b *node, _ *testenv.PipeNetwork) {
			a.connectBoth(t, b)
			b.handler.upload = func(_ context.Context, r *testMessage) (*testMessage, error) {
				return &testMessage{Data: r.Data[:1]}, nil
			}
			progress, err := a.uploadPatiently(t, 100<<10)
			require.NoError(t, err)
			require.Greater(t, progress, int32(20))
			b.handler.forward = func(context.Context, *testMessage) (*testMessage, error) {
				return &testMessage{Data: make([]byte, 50<<10)}, nil
			}
			_, err = a.call(t.Context(), "b", kindForward, testMessage{})
			require.NoError(t, err)
			require.EqualValues(t, 2, b.Stats().Accepted)
		})
	}
}

// The bytes of a later request are no progress for one that has arrived, and whose handler hangs.
func TestRequestThatHasArrivedTimesOut(t *testing.T) {
	onWire(t, testenv.Wire{Rate: 20 << 10, Buffer: 1 << 20}, func(t *testing.T, a, b *node, _ *testenv.PipeNetwork) {
		a.connectBoth(t, b)
		b.handler.upload = func(ctx context.Context, _ *testMessage) (*testMessage, error) { <-ctx.Done(); return nil, ctx.Err() }
		time.AfterFunc(time.Millisecond, func() { a.open("b").send(1, 200<<10) })
		began := time.Now()
		_, err := a.uploadPatiently(t, 40<<10)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.InDelta(t, 2*time.Second+wireTimeout, time.Since(began), float64(wireTimeout/2))
	})
}

// A write has no deadline, so only the silence of the peer tells that its bytes go nowhere.
func TestWriteThatGoesNowhereEnds(t *testing.T) {
	onWire(t, testenv.Wire{Rate: 20 << 10}, func(t *testing.T, a, b *node, network *testenv.PipeNetwork) {
		stream := a.open("b")
		require.True(t, stream.send(1, 1<<20))
		time.Sleep(5 * time.Second)
		network.SetWires("a", "b:1", testenv.Wire{Rate: 20 << 10, IsCut: true})
		began := time.Now()
		require.ErrorContains(t, testenv.Await(t, stream.closed, "the end of the connection"), "nothing was heard")
		require.LessOrEqual(t, time.Since(began), 2*wireTimeout)
	})
}

// The network queues more of the bulk than passes in the timeout of a heartbeat.
func TestHeartbeatOutwaitsTheQueueThatBulkHasFilled(t *testing.T) {
	onWire(t, testenv.Wire{Rate: 40 << 10, Queue: 12 << 10, Buffer: 1 << 20}, func(t *testing.T, a, b *node, _ *testenv.PipeNetwork) {
		a.connectBoth(t, b)
		require.True(t, a.open("b").send(1, 200<<10))
		time.Sleep(time.Second)
		ended, isStarted := a.start(b, kindHeartbeat, 200*time.Millisecond, testMessage{})
		require.True(t, isStarted)
		require.NoError(t, testenv.Await(t, ended, "the answer"))
	})
}

// A response that exceeds the send queue by itself costs those behind it nothing.
func TestSmallResponsesFollowAHugeOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := testenv.NewWiredNetwork(t)
		network.SetWires("a", "b:1", testenv.Wire{Rate: 1 << 20})
		a, b := startPairOn(t, network, wireTimeout, wireTimeout, func(o *Options) { o.SendQueue = 64 << 10 })
		b.handler.forward = func(context.Context, *testMessage) (*testMessage, error) {
			return &testMessage{Data: make([]byte, 1<<20)}, nil
		}
		huge := make(chan error, 1)
		go func() {
			_, err := a.call(t.Context(), "b", kindForward, testMessage{})
			huge <- err
		}()
		time.Sleep(100 * time.Millisecond)
		require.NoError(t, a.heartbeat(t, b))
		require.NoError(t, <-huge)
	})
}
