package main

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
	"github.com/stretchr/testify/require"
)

// withFailures gives l an operation that fails every third time.
func withFailures(l *load) (l2 *load, failed *atomic.Int64) {
	var calls atomic.Int64
	failed = new(atomic.Int64)
	l.do = func(context.Context, int, []byte) error {
		if calls.Add(1)%3 == 0 {
			failed.Add(1)
			return errors.New("no")
		}
		return nil
	}
	l.start = func(command []byte) (future, error) { return nothing{l.do(context.Background(), 0, command)}, nil }
	l.retry = func(context.Context) {}
	return l, failed
}

type nothing struct{ err error }

func (n nothing) Wait() error { return n.err }

// A counted load begins exactly that many operations, with callers and with submitters. Failed ones do not
// count as done.
func TestLoadOfANumberOfOperations(t *testing.T) {
	for _, l := range []*load{{callers: 7, count: 100}, {window: 16, count: 100}} {
		l, failed := withFailures(l)
		s := samples{}
		require.NoError(t, l.run(s))
		require.EqualValues(t, 33, failed.Load())
		require.Equal(t, []float64{33}, s[failures])
		require.EqualValues(t, 67, hdrhistogram.Import(l.outcome().Latencies).TotalCount())
	}
}

// The load itself must not distort the allocation counts. Callers allocate nothing for an operation, and
// submitters almost nothing, because their futures are values here.
func TestLoadAllocatesNothing(t *testing.T) {
	const operations = 20_000
	idle := func(context.Context, int, []byte) error { return nil }
	for _, l := range []*load{{callers: 4, count: operations}, {window: 16, count: operations}} {
		l.do, l.start = idle, func([]byte) (future, error) { return nothing{}, nil }
		s := samples{}
		require.NoError(t, l.run(s))
		require.Less(t, s[allocations][0], 0.1)
	}
}

// A load that never succeeds is an error.
func TestLoadWithoutSuccess(t *testing.T) {
	l := &load{callers: 2, count: 10, retry: func(context.Context) {}}
	l.do = func(context.Context, int, []byte) error { return errNoLeader }
	require.ErrorContains(t, l.run(samples{}), errNoLeader.Error())
}

// A load in which nothing fails and nothing ends in time is an error too.
func TestLoadThatStalls(t *testing.T) {
	l := &load{callers: 1, duration: time.Millisecond}
	l.do = func(context.Context, int, []byte) error {
		for l.stage.Load() < stopping {
			time.Sleep(time.Millisecond)
		}
		return nil
	}
	s := samples{}
	require.ErrorIs(t, l.run(s), errNothingDone)
	require.Empty(t, s)
}
