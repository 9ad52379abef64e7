// Package testenv knows how the tests of a process are run. Only tests and package rafttest import it.
package testenv

import (
	"context"
	"flag"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

// Begin is called by a TestMain before its tests run. Tests make many small things
// in a small heap: collecting it less often halves their time. Benchmarks measure
// what users get.
func Begin() {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
	}
}

// Race tells whether the race detector, which makes everything ten times slower, is
// at work.
const Race = raceEnabled

// Brief tells whether tests are to do a part only of what takes long.
func Brief() bool { return testing.Short() || Race }

// HeapBytes returns how much of the heap is in use. What a pool holds is free once it
// was collected twice.
func HeapBytes() int {
	runtime.GC()
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int(m.HeapAlloc)
}

// patience is how long anything in a test with real time may take.
const patience = 10 * time.Second

// Context returns a context that ends long after anything in a test should have.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	t.Cleanup(cancel)
	return ctx
}

// Await receives from c, or fails the test if nothing comes.
func Await[T any](t testing.TB, c <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(patience):
		t.Fatalf("timed out waiting for %s", what)
	}
	return value
}
