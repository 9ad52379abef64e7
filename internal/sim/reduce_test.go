package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// numbers returns 0 to n-1.
func numbers(n int) []int {
	var list []int
	for i := range n {
		list = append(list, i)
	}
	return list
}

// The needed elements remain, in their order, wherever they are.
func TestReduceLeavesWhatIsNeeded(t *testing.T) {
	for _, needed := range [][]int{{}, {0}, {99}, {41, 42}, {0, 50, 99}, {3, 4, 5, 6, 7, 60}} {
		got := Reduce(numbers(100), 1000, func(list []int) bool {
			return !slices.ContainsFunc(needed, func(n int) bool { return !slices.Contains(list, n) })
		})
		require.Equal(t, needed, got)
	}
	require.Empty(t, Reduce([]int{}, 10, func([]int) bool { panic("there is nothing to take away") }))
}

// If the failure needs either of two elements, one of them remains, and no single remaining element can be
// removed.
func TestReduceEndsWhereEachIsNeeded(t *testing.T) {
	fails := func(list []int) bool {
		return slices.Contains(list, 10) && (slices.Contains(list, 20) || slices.Contains(list, 30)) && len(list)%2 == 0
	}
	got := Reduce(numbers(64), 10_000, fails)
	require.True(t, fails(got))
	for i := range got {
		require.False(t, fails(slices.Delete(slices.Clone(got), i, i+1)), "%v without its %d.", got, i)
	}
}

// Reduce does not change its argument. When the tries run out, it returns the last list that failed.
func TestReduceStopsAfterItsTries(t *testing.T) {
	list := numbers(100)
	for tries := range 40 {
		calls := 0
		smallest := list
		got := Reduce(list, tries, func(shorter []int) bool {
			calls++
			if !slices.Contains(shorter, 77) {
				return false
			}
			smallest = shorter
			return true
		})
		require.LessOrEqual(t, calls, tries)
		require.Equal(t, smallest, got)
	}
	require.Equal(t, numbers(100), list)
}

func TestLeast(t *testing.T) {
	for want := 1; want <= 9; want++ {
		require.Equal(t, want, Least(0, 9, 1, func(n int) bool { return n >= want }))
	}
	got := Least(0, 14*time.Second, 50*time.Millisecond, func(d time.Duration) bool { return d >= 3*time.Second })
	require.GreaterOrEqual(t, got, 3*time.Second)
	require.LessOrEqual(t, got, 3*time.Second+50*time.Millisecond)
}
