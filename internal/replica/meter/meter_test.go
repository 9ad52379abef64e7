package meter

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestBoundsBelongToTheirBuckets(t *testing.T) {
	var h Histogram
	for _, value := range []uint64{0, 1, 2, 3, 4, 5, 1 << 40} {
		h.Add(value, 2)
	}
	upTo, sum := h.Read()
	require.Equal(t, []uint64{4, 6, 10, 12}, upTo[:4])
	require.Equal(t, []uint64{12, 14}, upTo[31:])
	require.Equal(t, uint64(30+1<<41), sum)
}

func TestCounter(t *testing.T) {
	var c Counter
	var group sync.WaitGroup
	for range 500 {
		group.Go(func() {
			for range stripedFrom / 64 {
				c.Increment()
			}
		})
	}
	group.Wait()
	require.EqualValues(t, 500*stripedFrom/64, c.Load())
	require.NotNil(t, c.stripes.Load())
	require.Zero(t, testing.AllocsPerRun(100, c.Increment))
}

func TestAges(t *testing.T) {
	var a Ages
	for i := range 5000 {
		at, ok := a.Oldest(time.Duration(i)*time.Second, 1, uint64(i+1))
		require.True(t, ok)
		require.Zero(t, at)
	}
	require.LessOrEqual(t, len(a.samples), maxSamples)
	at, _ := a.Oldest(5000*time.Second, 4000, 5000)
	require.InDelta(t, 4000, at.Seconds(), 10)
	_, ok := a.Oldest(5001*time.Second, 5001, 5000)
	require.False(t, ok)
}

func TestEntriesOfOneSecondShareASample(t *testing.T) {
	var a Ages
	for i := range 1000 {
		a.Oldest(time.Minute+time.Duration(i)*time.Millisecond, 1, uint64(i+1))
	}
	require.Len(t, a.samples, 1)
	at, _ := a.Oldest(time.Hour, 1000, 1000)
	require.Equal(t, time.Minute, at)
}

func BenchmarkObservation(b *testing.B) {
	var h Histogram
	for b.Loop() {
		h.Time(time.Millisecond, 1)
	}
}
