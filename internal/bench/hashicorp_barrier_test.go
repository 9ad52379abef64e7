package main

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// barrierNumber is the outcome of a fake barrier, so that a reader can tell which one it has used.
type barrierNumber int64

func (barrierNumber) Error() string { return "a fake barrier" }

func TestReadersShareOnlyBarriersThatBeganAfterTheirCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const readers, reads = 50, 20
		var begun atomic.Int64
		b := &sharedBarrier{write: func() error {
			number := barrierNumber(begun.Add(1))
			time.Sleep(time.Second)
			return number
		}}
		var group sync.WaitGroup
		for range readers {
			group.Go(func() {
				for range reads {
					time.Sleep(rand.N[time.Duration](4) * time.Second / 2) // to the middle of a barrier, or to its very end
					before, began := barrierNumber(begun.Load()), time.Now()
					used, _ := b.await().(barrierNumber)
					assert.Greater(t, used, before)
					assert.LessOrEqual(t, time.Since(began), 2*time.Second, "the barrier under way, and the next")
				}
			})
		}
		group.Wait()
		require.Less(t, begun.Load(), int64(readers*reads/10))
	})
}
