package rafttest

import (
	"math/rand/v2"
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
