package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// A proposer that is slowed down goes on when callbacks have caught up, or after a while.
func TestSlowedDownUntilCallbacksHaveCaughtUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(callbacks)
		for _, took := range []time.Duration{3 * time.Millisecond, 10 * time.Millisecond} {
			c.pending.Store(maxPendingCallbacks + 1)
			began := time.Now()
			caughtUp := time.AfterFunc(3*time.Millisecond, c.begun)
			if took > 3*time.Millisecond {
				caughtUp.Stop()
			}
			c.slowDown()
			require.Equal(t, took, time.Since(began))
		}
		c.begun()
		began := time.Now()
		c.slowDown()
		require.Zero(t, time.Since(began), "they have caught up meanwhile")
	})
}
