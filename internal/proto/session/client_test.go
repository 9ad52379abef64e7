package session

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"
)

// A caller that gives up takes no number with it.
func TestFreeNumberGoesToTheFirstInLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := NewClient()
		for range Window {
			c.Begin(nil)
		}
		var got [4][2]uint64
		giveUp := [len(got)]chan struct{}{1: make(chan struct{})}
		for i := range got {
			go func() { got[i][0], got[i][1], _ = c.Begin(giveUp[i]) }()
			synctest.Wait()
		}
		close(giveUp[1])
		c.End(2)
		synctest.Wait()
		require.Zero(t, got, "the oldest command is pending")
		c.End(1)
		synctest.Wait()
		require.Equal(t, [4][2]uint64{0: {Window + 1, 3}, 2: {Window + 2, 3}}, got)
		c.End(3)
		synctest.Wait()
		require.Equal(t, [2]uint64{Window + 3, 4}, got[3])
	})
}

// Callers give up at the moment at which they are served. Each number must reach one of them, or the window would stand still.
func TestNoNumberIsLostToACallerThatGivesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, giveUp := NewClient(), make(chan struct{})
		for range Window {
			c.Begin(nil)
		}
		for range 2 * Window {
			go func() {
				if sequence, _, ok := c.Begin(giveUp); ok {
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
