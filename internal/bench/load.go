package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// load is work for a cluster: blocking callers, or submitters that keep a window of
// commands outstanding, for a time or for a number of operations.
type load struct {
	bytes    int
	callers  int
	window   int           // instead of callers
	duration time.Duration // measured, after a warm-up
	count    int           // a number of operations, all measured, instead of duration

	do    operation                            // of a caller
	start func(command []byte) (future, error) // one of a submitter
	retry func(ctx context.Context)            // before the next one, after an error
	await func(caller int)                     // blocks while the caller must not begin an operation; may be nil

	stage     atomic.Int32
	issued    atomic.Int64
	failed    atomic.Uint64
	firstErr  atomic.Pointer[error]
	latencies [16]latencies // several, to reduce contention between callers
}

type operation func(ctx context.Context, caller int, command []byte) error

// The stages of a load that lasts for a time. A load of a number of operations
// stays in the first one.
const (
	warming = iota
	measuring
	stopping
)

// proposals is a load of commands for a cluster.
func proposals(c *cluster, r row) *load {
	return &load{
		bytes: r.Bytes, callers: r.Callers, window: r.Outstanding,
		do: func(ctx context.Context, _ int, command []byte) error {
			return (*c.leader.Load()).Propose(ctx, command)
		},
		start: func(command []byte) (future, error) { return (*c.leader.Load()).ProposeAsync(command) },
		retry: func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, time.Second)
			defer cancel()
			_ = c.awaitLeader(ctx)
		},
	}
}

// run applies the load, and adds its measurements to s. A failed operation is counted, and its caller tries again.
func (l *load) run(s samples) error {
	group, finish := l.begin()
	from, to := l.measure(group)
	if err := finish(); err != nil {
		return err
	}
	return s.addLoad(l.outcome(), from, to)
}

// begin starts the callers or submitters. finish waits for them, once the load has no more operations.
func (l *load) begin() (group *sync.WaitGroup, finish func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	group = new(sync.WaitGroup)
	if l.window > 0 {
		l.submit(ctx, group)
	} else {
		l.call(ctx, group)
	}
	return group, func() error {
		defer cancel()
		return wait(group, 15*time.Second)
	}
}

// outcome is what the operations of a load have come to.
type outcome struct {
	Latencies  *hdrhistogram.Snapshot // of those that were measured
	Failed     uint64                 // including the warm-up
	FirstError string
}

func (l *load) outcome() outcome {
	all := newHistogram()
	for i := range l.latencies {
		l.latencies[i].addTo(all)
	}
	o := outcome{Latencies: all.Export(), Failed: l.failed.Load()}
	if err := l.firstErr.Load(); err != nil {
		o.FirstError = (*err).Error()
	}
	return o
}

// addLoad adds the figures of a finished load.
func (s samples) addLoad(o outcome, from, to usage) error {
	all := hdrhistogram.Import(o.Latencies)
	switch {
	case all.TotalCount() == 0 && o.Failed > 0:
		return fmt.Errorf("no operation succeeded; the first error: %s", o.FirstError)
	case all.TotalCount() == 0:
		return errNothingDone
	}
	s.addFailures(o.Failed)
	s.usage(from, to, all.TotalCount())
	s.add(p50, all.ValueAtPercentile(50))
	s.add(p99, all.ValueAtPercentile(99))
	return nil
}

// addFailures adds nothing for none, so that benchstat shows a table of failures only if there were some.
func (s samples) addFailures(n uint64) {
	if n > 0 {
		s.add(failures, n)
	}
}

// errNothingDone means that no operation ended during the measurement, and none failed. A stalled load has
// no rate and no latency.
var errNothingDone = errors.New("no operation ended while it was measured")

// measure returns the counters at the start and at the end of the measurement.
func (l *load) measure(group *sync.WaitGroup) (from, to usage) {
	if l.count > 0 {
		from = usageNow()
		group.Wait()
		return from, usageNow()
	}
	time.Sleep(warmUpFor(l.duration))
	runtime.GC()
	from = usageNow()
	l.stage.Store(measuring)
	time.Sleep(l.duration)
	l.stage.Store(stopping)
	return from, usageNow()
}

// warmUpFor returns how long a load runs before it is measured for a duration.
func warmUpFor(duration time.Duration) time.Duration { return min(2*time.Second, duration) }

// more reports whether there is one more operation to begin.
func (l *load) more() bool {
	return l.stage.Load() < stopping && (l.count == 0 || l.issued.Add(1) <= int64(l.count))
}

func (l *load) callerHasMore(caller int) bool {
	if l.await != nil {
		l.await(caller)
	}
	return l.more()
}

// done counts an operation.
func (l *load) done(ctx context.Context, h *latencies, began time.Time, err error) {
	switch {
	case err != nil:
		l.fail(ctx, err)
	case l.count > 0 || l.stage.Load() == measuring:
		h.add(time.Since(began))
	}
}

// fail is separate from done, because err escapes to the heap here. In done that would allocate for every operation.
func (l *load) fail(ctx context.Context, err error) {
	l.failed.Add(1)
	l.firstErr.CompareAndSwap(nil, &err)
	_ = pause(ctx, time.Millisecond)
	l.retry(ctx)
}

// call starts the callers. Most send zeros, because generating random bytes takes time.
func (l *load) call(ctx context.Context, group *sync.WaitGroup) {
	for i := range l.callers {
		command := make([]byte, l.bytes)
		if i < 64 {
			rand.Read(command)
		}
		group.Go(func() {
			for l.callerHasMore(i) {
				began := time.Now()
				err := l.do(ctx, i, command)
				l.done(ctx, &l.latencies[i%len(l.latencies)], began, err)
			}
		})
	}
}

// submit starts the submitters, and for each a goroutine that waits for its futures.
func (l *load) submit(ctx context.Context, group *sync.WaitGroup) {
	type begun struct {
		future future
		at     time.Time
	}
	const submitters = 4
	for i := range submitters {
		outstanding := make(chan begun, max(l.window/submitters-1, 1))
		command := make([]byte, l.bytes)
		rand.Read(command)
		group.Go(func() {
			defer close(outstanding)
			for l.more() {
				at := time.Now()
				future, err := l.start(command)
				if err != nil {
					l.done(ctx, nil, at, err)
					continue
				}
				outstanding <- begun{future, at}
			}
		})
		group.Go(func() {
			for b := range outstanding {
				l.done(ctx, &l.latencies[i], b.at, b.future.Wait())
			}
		})
	}
}

// wait waits for group, at most for limit.
func wait(group *sync.WaitGroup, limit time.Duration) error {
	ended := make(chan struct{})
	go func() {
		group.Wait()
		close(ended)
	}()
	select {
	case <-ended:
		return nil
	case <-time.After(limit):
		return fmt.Errorf("operations do not end within %v", limit)
	}
}
