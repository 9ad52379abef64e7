package raft_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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

// memoryRoot is a directory in memory with plenty of room, or empty if the system has none.
var memoryRoot string

// tempDir is t.TempDir for small data directories. The default run keeps them in memory if it can,
// because these tests spend much of their time in fsync and do not simulate power failures.
func tempDir(t *testing.T) string {
	if testenv.Full() || memoryRoot == "" {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memoryRoot, "raft-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}
