package rpc

import (
	"context"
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
