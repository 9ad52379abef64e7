// Package meter counts and times without locks. A meter allocates once, when it is used, because a host has
// thousands of replicas that use few of theirs. The package reads no clock: the caller passes times that it has anyway.
package meter

import (
	"math/bits"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/raft/raft/internal/prefetch"
)

// allocated returns what p points to, and allocates it for the first that asks.
func allocated[T any](p *atomic.Pointer[T]) *T {
	if p.Load() == nil {
		p.CompareAndSwap(nil, new(T))
	}
	return p.Load()
}

// Histogram counts whole numbers in buckets whose bounds are 1, 2, 4 and so on. Its methods may be
// called from any goroutine.
type Histogram struct{ buckets atomic.Pointer[buckets] }

type buckets struct {
	sum    atomic.Uint64
	counts [33]atomic.Uint64 // the last has no bound
}

// Add counts a value n times.
func (h *Histogram) Add(value uint64, n int) {
	b := allocated(&h.buckets)
	b.counts[min(bits.Len64(max(value, 1)-1), len(b.counts)-1)].Add(uint64(n))
	b.sum.Add(value * uint64(n))
}

// Prefetch begins to load the buckets into the processor's caches.
func (h *Histogram) Prefetch() { prefetch.Value(h.buckets.Load()) }

// Merge counts the values of another histogram.
func (h *Histogram) Merge(other *Histogram) {
	from := other.buckets.Load()
	if from == nil {
		return
	}
	b := allocated(&h.buckets)
	for i := range from.counts {
		if n := from.counts[i].Load(); n > 0 {
			b.counts[i].Add(n)
		}
	}
	b.sum.Add(from.sum.Load())
}

// Time counts a duration n times, in microseconds.
func (h *Histogram) Time(d time.Duration, n int) { h.Add(uint64(max(d, 0)/time.Microsecond), n) }

// Read returns how many values are at most 1<<i, for each i, and their sum. The last count is that of all.
func (h *Histogram) Read() (upTo [33]uint64, sum uint64) {
	b, all := h.buckets.Load(), uint64(0)
	if b == nil {
		return upTo, 0
	}
	for i := range b.counts {
		all += b.counts[i].Load()
		upTo[i] = all
	}
	return upTo, b.sum.Load()
}

// Counter is a striped counter, for many goroutines that count millions of times a second. With a single
// number their processors would spend half the time passing its cache line around.
type Counter struct {
	plain   atomic.Uint64
	stripes atomic.Pointer[stripes]
}

type stripes [64]struct {
	atomic.Uint64
	_ [56]byte
}

// stripedFrom is the count at which a Counter is worth the 4 KiB of its stripes.
const stripedFrom = 1 << 12

// Add adds to the count, without the stripes.
func (c *Counter) Add(n uint64) { c.plain.Add(n) }

// Increment adds one, to a stripe that the address of the goroutine's stack chooses.
func (c *Counter) Increment() {
	s := c.stripes.Load()
	if s == nil {
		if c.plain.Add(1) >= stripedFrom {
			allocated(&c.stripes)
		}
		return
	}
	var local byte
	s[uint64(uintptr(unsafe.Pointer(&local)))*0x9e3779b97f4a7c15>>58].Add(1)
}

// Load returns the count.
func (c *Counter) Load() (sum uint64) {
	if s := c.stripes.Load(); s != nil {
		for i := range s {
			sum += s[i].Load()
		}
	}
	return sum + c.plain.Load()
}

// Span times a sequence of tasks, of which one runs at a time.
type Span struct {
	into  *Histogram
	since time.Duration
}

// Begin ends the current task, and begins one that counts into a histogram, if that is not nil.
func (s *Span) Begin(now time.Duration, into *Histogram) {
	s.End(now)
	s.into, s.since = into, now
}

// End ends the current task, if there is one.
func (s *Span) End(now time.Duration) {
	if s.into != nil {
		s.into.Time(now-s.since, 1)
		s.into = nil
	}
}

// Stages follows batches of commands through a leader. One goroutine calls its methods.
type Stages struct {
	Queue, Disk, Network, Apply, Total Histogram
	Pending                            atomic.Int64 // commands that are appended and not applied

	batches                     []batch
	durable, committed, applied int // how many of the batches have reached each stage
}

type batch struct {
	last                         uint64
	commands                     int
	arrived, appended, committed time.Duration
}

// Append begins to follow commands that end at the index last.
func (s *Stages) Append(now, arrived time.Duration, last uint64, commands int) {
	s.Queue.Time(now-arrived, commands)
	s.Pending.Add(int64(commands))
	s.batches = append(s.batches, batch{last: last, commands: commands, arrived: arrived, appended: now})
}

// Advance counts the stages that end at these indexes.
func (s *Stages) Advance(now time.Duration, durable, committed, applied uint64) {
	for ; s.durable < len(s.batches) && s.batches[s.durable].last <= durable; s.durable++ {
		b := &s.batches[s.durable]
		s.Disk.Time(now-b.appended, b.commands)
	}
	for ; s.committed < len(s.batches) && s.batches[s.committed].last <= committed; s.committed++ {
		b := &s.batches[s.committed]
		b.committed = now
		s.Network.Time(now-b.appended, b.commands)
	}
	for ; s.applied < s.committed && s.batches[s.applied].last <= applied; s.applied++ {
		b := &s.batches[s.applied]
		s.Apply.Time(now-b.committed, b.commands)
		s.Total.Time(now-b.arrived, b.commands)
		s.Pending.Add(-int64(b.commands))
	}
	if done := min(s.durable, s.applied); 2*done > len(s.batches) {
		s.batches = append(s.batches[:0], s.batches[done:]...)
		s.durable, s.committed, s.applied = s.durable-done, s.committed-done, s.applied-done
	}
}

// Prefetch begins to load what Append and Advance use.
func (s *Stages) Prefetch() {
	prefetch.First(s.batches)
	for _, h := range [...]*Histogram{&s.Queue, &s.Disk, &s.Network, &s.Apply, &s.Total} {
		h.Prefetch()
	}
}

// Reset forgets all batches, because the leadership has ended.
func (s *Stages) Reset() {
	s.batches, s.durable, s.committed, s.applied = nil, 0, 0, 0
	s.Pending.Store(0)
}

// Ages estimates since when a log has held its entries. It is not safe for concurrent use.
type Ages struct{ samples []sample }

// sample says that the entries up to last have come at about that time, unless an earlier sample has them.
type sample struct {
	last uint64
	at   time.Duration
}

const (
	maxSamples = 1024
	sampleSpan = time.Second // entries that come within it share a sample
)

// Oldest records that the log has the entries from first to last, and returns when the first has come. ok is false
// if there is none.
func (a *Ages) Oldest(now time.Duration, first, last uint64) (at time.Duration, ok bool) {
	if len(a.samples) == maxSamples { // keep every second one
		for i := range maxSamples / 2 {
			a.samples[i] = a.samples[2*i]
		}
		a.samples = a.samples[:maxSamples/2]
	}
	switch n := len(a.samples); {
	case n > 0 && last <= a.samples[n-1].last:
	case n > 0 && now < a.samples[n-1].at+sampleSpan:
		a.samples[n-1].last = last
	default:
		a.samples = append(a.samples, sample{last, now})
	}
	for len(a.samples) > 0 && a.samples[0].last < first {
		a.samples = a.samples[1:]
	}
	if len(a.samples) == 0 {
		return 0, false
	}
	return a.samples[0].at, true
}
