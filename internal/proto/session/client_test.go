package session

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// Callers give up at the moment at which they are served. Each number must reach one of them, or the window would stand still.
func TestNoNumberIsLostToACallerThatGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, giveUp := NewClient(), make(chan struct{})
		for range Window {
			c.Begin(nil)
		}
		await := func(turn <-chan struct{}) bool {
			select {
			case <-turn:
				return true
			case <-giveUp:
				return false
			}
		}
		for range 2 * Window {
			go func() {
				if sequence, _, ok := c.Begin(await); ok {
					c.End(sequence)
				}
			}()
		}
		synctest.Wait()
		for sequence := uint64(2); sequence <= Window; sequence++ {
			c.End(sequence)
		}
		close(giveUp)
		c.End(1)
		synctest.Wait()
		sequence, firstAwaited, _ := c.Begin(nil)
		require.Equal(t, sequence, firstAwaited)
	})
}
