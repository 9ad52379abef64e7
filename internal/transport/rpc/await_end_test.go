package rpc

import (
	"context"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

func TestAwaitEndRequiresTheIncarnation(t *testing.T) {
	for _, expected := range []uint64{7, 9} {
		synctest.Test(t, func(t *testing.T) {
			a, b, _ := startPipePair(t, time.Second, time.Second)
			b.SetIncarnation(7)
			time.AfterFunc(time.Second, func() { b.Close() })
			for _, isThere := range []bool{true, false} {
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				require.Equal(t, isThere && expected == 7, a.AwaitEnd(ctx, "b", expected))
				cancel()
			}
		})
	}
}

func TestAwaitEndOnSockets(t *testing.T) {
	a, b := startPair(t, time.Minute)
	b.SetIncarnation(7)
	ended := make(chan bool, 1)
	go func() { ended <- a.AwaitEnd(testenv.Context(t), "b", 7) }()
	testenv.Eventually(t, func() bool { return a.Stats().FramesReceived > 0 }, "b answers")
	b.connectBoth(t, a)
	require.NoError(t, b.Close())
	require.True(t, <-ended)
}

// A listener that closes after the connections resets the first new one.
func TestRefusalIsFoundAfterAReset(t *testing.T) {
	failures := []error{syscall.ECONNRESET, syscall.ECONNREFUSED}
	a, _ := startPair(t, time.Minute, withDialer(func(context.Context, string) (_ net.Conn, err error) {
		err, failures = failures[0], failures[1:]
		return nil, err
	}))
	require.True(t, a.isRefused(t.Context(), "b", "address"))
}
