package raft_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/raft/raft/internal/test/testenv"
)

// The default run is a fixed sample of the full run, which RAFT_TEST_FULL=1 selects.

// sample returns the cases with these keys, or all cases in the full run.
func sample[K comparable, V any](cases map[K]V, keys ...K) map[K]V {
	chosen := map[K]V{}
	for _, key := range keys {
		value, ok := cases[key]
		if !ok {
			panic(fmt.Sprintf("no case %v", key))
		}
		chosen[key] = value
	}
	return testenv.Size(chosen, cases)
}

// firstOf returns the first n cases, or all cases in the full run.
func firstOf[T any](n int, cases []T) []T { return testenv.Size(cases[:n], cases) }

// idle lets a cluster run for much longer than any of its timeouts. Heartbeats make virtual time
// expensive, so the default run stops after 20 election timeouts.
func idle(d time.Duration) { time.Sleep(testenv.Size(min(d, 20*electionTimeout), d)) }

// measureInFullRun leaves a measurement of a large state to the full run, unless its flag is set. The hosted
// run chooses its own tests.
func measureInFullRun(t *testing.T, flag string) {
	if !isHosted() {
		testenv.FullOnly(t, "measures the whole process in real time", flag)
	}
}
