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

// The followers may be faster than the leader's own disk.
func TestStages(t *testing.T) {
	const us = time.Microsecond
	var s Stages
	s.Append(1*us, 0, 10, 10)
	s.Advance(3*us, 0, 10, 0)
	require.EqualValues(t, 10, s.Pending.Load())
	s.Advance(7*us, 0, 10, 10)
	s.Advance(9*us, 10, 10, 10)
	for want, h := range map[uint64]*Histogram{10: &s.Queue, 20: &s.Network, 40: &s.Apply, 70: &s.Total, 80: &s.Disk} {
		_, sum := h.Read()
		require.Equal(t, want, sum)
	}
	require.Zero(t, s.Pending.Load())
	require.Empty(t, s.batches)
}

func TestCounter(t *testing.T) {
	var c Counter
	var group sync.WaitGroup
	for range 500 {
		group.Go(c.Increment)
	}
	group.Wait()
	require.EqualValues(t, 500, c.Load())
	require.Zero(t, testing.AllocsPerRun(100, c.Increment))
}

func TestAges(t *testing.T) {
	var a Ages
	for i := range 5000 {
		require.EqualValues(t, i, a.Oldest(time.Duration(i), 1, uint64(i+1)))
	}
	require.LessOrEqual(t, len(a.samples), maxSamples)
	require.InDelta(t, 1000, int(a.Oldest(5000, 4000, 5000)), 10)
	require.Zero(t, a.Oldest(5001, 5001, 5000))
}

func BenchmarkObservation(b *testing.B) {
	var h Histogram
	for b.Loop() {
		h.Time(time.Millisecond, 1)
	}
}
