package prefetch

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnyValueIsTakenWithoutAllocating(t *testing.T) {
	require.Zero(t, testing.AllocsPerRun(10, func() {
		var lines [1000]byte
		Value(&lines)
		Value(&lines[999])
		Value(&struct{}{})
		Value((*int)(nil))
		First(lines[:0])
		First(lines[1000:])
		First([]int(nil))
	}))
}

// The race detector fails this test if Value reads the memory.
func TestValueMayBeWrittenMeanwhile(t *testing.T) {
	var count int
	var writer sync.WaitGroup
	writer.Go(func() { count++ })
	Value(&count)
	writer.Wait()
	require.Equal(t, 1, count)
}
