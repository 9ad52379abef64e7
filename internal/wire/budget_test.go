package wire

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestBudget(t *testing.T) {
	b := NewBudget(100)
	done := make(chan struct{})
	require.True(t, b.Acquire(done, 1000), "more than all there is, when nothing is taken")
	admitted := make(chan int, 10)
	var waiters [3]chan struct{}
	for i, bytes := range []int{90, 20, 5} {
		waiters[i] = make(chan struct{})
		go func() {
			if b.Acquire(waiters[i], bytes) {
				admitted <- i
			} else {
				admitted <- -1 - i
			}
		}()
		require.Eventually(t, func() bool {
			b.mu.Lock()
			defer b.mu.Unlock()
			return len(b.waiters) == i+1
		}, 5*time.Second, time.Millisecond)
	}
	b.Release(1000)
	assert.Equal(t, 0, <-admitted, "the first in line")
	assert.Equal(t, 90, b.Used())
	close(waiters[1])
	assert.ElementsMatch(t, []int{-2, 2}, []int{<-admitted, <-admitted}, "the second gives up, the third fits")
	assert.Equal(t, 95, b.Used())
	b.Release(95)
	assert.Zero(t, b.Used())
}
