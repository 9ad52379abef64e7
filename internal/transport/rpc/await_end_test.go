package rpc

import (
	"context"
	"net"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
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

// A name may have further addresses, which drop packets or refuse them. Only the one at which the peer has answered tells of its end.
func TestAwaitEndAsksTheAddressThatHasAnswered(t *testing.T) {
	for _, hasEnded := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			a, b, network := startPipePair(t, time.Second, time.Second)
			var isOver atomic.Bool
			a.options.Dial = func(ctx context.Context, address string) (net.Conn, error) {
				switch {
				case !isOver.Load():
					return network.Dialer("a")(ctx, "b:1")
				case (address == "b:1") != hasEnded:
					<-ctx.Done()
					return nil, ctx.Err()
				default:
					return nil, syscall.ECONNREFUSED
				}
			}
			a.UpdatePeers(map[string]string{"b": "name:1"})
			time.AfterFunc(time.Second, func() { isOver.Store(true); b.Close() })
			ctx, cancel := context.WithTimeout(t.Context(), 1100*time.Millisecond)
			defer cancel()
			require.Equal(t, hasEnded, a.AwaitEnd(ctx, "b", AnyIncarnation))
		})
	}
}
