// Package testenv holds the settings and utilities that tests share. Only tests, package rafttest and
// command mutants import it.
package testenv

import (
	"context"
	"flag"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"slices"
	"strconv"
	"testing"
	"time"
)

// Begin is called by a TestMain before its tests run. Tests allocate many small objects
// in a small heap, so less frequent garbage collection halves their time. Benchmarks keep
// the default, as users do. The default run lets at least four parallel tests run at a time,
// because many of them wait for a clock or a disk.
func Begin() {
	flag.Parse()
	if flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
	}
	if !Full() && !Race && !isAnySet("test.parallel") {
		flag.Set("test.parallel", strconv.Itoa(max(4, runtime.GOMAXPROCS(0))))
	}
}

// isAnySet reports whether the command line sets one of these flags.
func isAnySet(flags ...string) (isSet bool) {
	flag.Visit(func(f *flag.Flag) { isSet = isSet || slices.Contains(flags, f.Name) })
	return isSet
}

// Race reports whether the race detector is enabled. It changes what allocates.
const Race = raceEnabled

// FullVariable is the environment variable that selects the full run, with the value 1.
const FullVariable = "RAFT_TEST_FULL"

// Full reports whether this is the full run. It reads the variable at each call, because
// the cache of go test records only variables that are read while tests run.
func Full() bool { return os.Getenv(FullVariable) == "1" }

// FullOnly leaves a test to the full run, unless the command line sets one of its flags. It is for tests
// that have no small size.
func FullOnly(t testing.TB, reason string, flags ...string) {
	t.Helper()
	if !Full() && !isAnySet(flags...) {
		t.Skipf("%s; set %s=1 to run it", reason, FullVariable)
	}
}

// Size returns full in the full run, and small otherwise.
func Size[T any](small, full T) T {
	if Full() {
		return full
	}
	return small
}

// PollInterval is the pause between two checks of a condition in virtual time. It is uneven, because a check at the very
// instant of a host's timer may see the work of that instant half done.
const PollInterval = 10*time.Millisecond + time.Nanosecond

// HeapBytes returns how much of the heap a collection finds in use. Garbage that other goroutines make
// afterwards does not count. It collects twice, because a sync.Pool releases its contents only then.
func HeapBytes() int {
	runtime.GC()
	runtime.GC()
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	return int(live[0].Value.Uint64())
}

// timeout is how long anything in a test with real time may take.
const timeout = 10 * time.Second

// Context returns a context whose timeout is far longer than any step of a test should take.
func Context(t testing.TB) context.Context {
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	t.Cleanup(cancel)
	return ctx
}

// Await receives from c, or fails the test after a timeout.
func Await[T any](t testing.TB, c <-chan T, what string) (value T) {
	t.Helper()
	select {
	case value = <-c:
	case <-time.After(timeout):
		t.Fatalf("timed out waiting for %s", what)
	}
	return value
}

// Eventually polls a condition in real time, or fails the test after a timeout.
func Eventually(t testing.TB, condition func() bool, what string) {
	t.Helper()
	for deadline := time.Now().Add(timeout); !condition(); time.Sleep(time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
	}
}
