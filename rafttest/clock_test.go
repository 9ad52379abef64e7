package rafttest

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// timesOf returns a function that draws commands, and appends the time of each.
func timesOf(times *[]time.Duration) func(*rand.Rand) []byte {
	return func(r *rand.Rand) []byte {
		*times = append(*times, Elapsed(r))
		return draw(r)
	}
}

func TestCommandsOfARunKnowTheTimeOfTheirCall(t *testing.T) {
	var times, calls []time.Duration
	Simulate(t, rightMachines["plain"], timesOf(&times), Simulation{Lives: 1, Judge: func(h History) error {
		for _, op := range h.Operations {
			calls = append(calls, op.Call)
		}
		return nil
	}})
	require.Equal(t, calls, times)
}

func TestTimePassesInASequence(t *testing.T) {
	var times, again []time.Duration
	drawCase(0, timesOf(&times))
	drawCase(0, timesOf(&again))
	require.Equal(t, times, again)
	require.Zero(t, times[0])
	require.True(t, slices.IsSorted(times))
	require.Greater(t, slices.Max(times), 5*time.Second)
}

func TestNoTimePassesOutsideATest(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	drawAt(time.Second, draw, r)
	require.Zero(t, Elapsed(r))
}
