// Package sim is a deterministic world for a cluster: virtual time, a network, clocks, faults and checks. One seed
// decides everything, so the same seed gives the same run, bit for bit. The package knows only bytes and integers,
// and its users plug in the nodes.
//
// A run has two phases. In the first, faults come and go, and [Judge] and [Oracle] check safety. In the second,
// all faults have ended, and the cluster must soon make progress.
//
// A [Trace] records a run as a page for a browser. [Reduce] and [Least] shrink a failing run.
//
// Everything runs on one goroutine. Events happen in the order of their times, and at equal times in the order in
// which they were scheduled.
package sim

import (
	"container/heap"
	"encoding/binary"
	"fmt"
	"hash/fnv"
	"math/rand/v2"
	"time"
)

// World is virtual time, and a queue of events.
type World struct {
	seed      uint64
	now       time.Duration
	queue     eventQueue
	scheduled uint64 // events so far
	done      int    // events that have happened
	digest    uint64 // of all lines so far

	// OnLine, if set, is called with each line of the timeline.
	OnLine func(at time.Duration, line Line)

	counts map[string]int
	polls  []func() bool
}

// Line is a line of a run's timeline.
type Line struct {
	Kind string // constant
	Node int    // -1: none
	Peer int    // the other node; -1: none
	Text string
}

// NewWorld returns a world at time 0, without events.
func NewWorld(seed uint64) *World {
	h := fnv.New64a()
	return &World{seed: seed, digest: h.Sum64(), counts: map[string]int{}}
}

// Random returns a separate source of random numbers for a purpose, so that more use of one does not change the
// others.
func (w *World) Random(purpose string) *rand.Rand {
	h := fnv.New64a()
	h.Write([]byte(purpose))
	return rand.New(rand.NewPCG(w.seed, h.Sum64()))
}

// Now returns the time since the beginning.
func (w *World) Now() time.Duration { return w.now }

// Events returns how many events have happened.
func (w *World) Events() int { return w.done }

// Event is a scheduled call.
type Event struct {
	world  *World
	at     time.Duration
	number uint64
	index  int // in the queue; -1: it has happened, or never will
	happen func()
}

// Cancel keeps the event from happening, if it has not happened yet.
func (e *Event) Cancel() {
	if e.index >= 0 {
		heap.Remove(&e.world.queue, e.index)
	}
}

// Reset schedules the event again, d from now, even if it has already happened.
func (e *Event) Reset(d time.Duration) {
	w := e.world
	w.scheduled++
	e.at, e.number = w.now+max(0, d), w.scheduled
	if e.index < 0 {
		heap.Push(&w.queue, e)
	} else {
		heap.Fix(&w.queue, e.index)
	}
}

// After schedules a call of happen, d from now.
func (w *World) After(d time.Duration, happen func()) *Event {
	w.scheduled++
	e := &Event{world: w, at: w.now + max(0, d), number: w.scheduled, happen: happen}
	heap.Push(&w.queue, e)
	return e
}

// Poll calls ended after every event until it returns true. It stands for a goroutine that is
// blocked. Polls are called in the order in which they began.
func (w *World) Poll(ended func() bool) { w.polls = append(w.polls, ended) }

func (w *World) poll() {
	kept := 0
	for i := 0; i < len(w.polls); i++ { // a poll may begin others
		if ended := w.polls[i]; !ended() {
			w.polls[kept] = ended
			kept++
		}
	}
	clear(w.polls[kept:])
	w.polls = w.polls[:kept]
}

// RunUntil runs the events up to a time, or until stop returns true after one.
func (w *World) RunUntil(end time.Duration, stop func() bool) {
	for len(w.queue) > 0 && w.queue[0].at <= end {
		e := heap.Pop(&w.queue).(*Event)
		w.now = e.at
		w.done++
		e.happen()
		w.poll()
		if stop() {
			return
		}
	}
	w.now = max(w.now, end)
}

// Count counts an event of a kind, so that a test can check which cases it has reached.
func (w *World) Count(kind string) { w.counts[kind]++ }

// Counts returns how often things happened.
func (w *World) Counts() map[string]int { return w.counts }

// Log adds a line to the timeline. The digest depends on every line and its time.
func (w *World) Log(line Line) {
	var b [24]byte
	binary.BigEndian.PutUint64(b[:], w.digest)
	binary.BigEndian.PutUint64(b[8:], uint64(w.now))
	binary.BigEndian.PutUint32(b[16:], uint32(line.Node))
	binary.BigEndian.PutUint32(b[20:], uint32(line.Peer))
	h := fnv.New64a()
	h.Write(b[:])
	h.Write([]byte(line.Kind))
	h.Write([]byte(line.Text))
	w.digest = h.Sum64()
	if w.OnLine != nil {
		w.OnLine(w.now, line)
	}
}

// Digest returns a hash of the timeline so far.
func (w *World) Digest() string { return fmt.Sprintf("%016x", w.digest) }

// eventQueue is a heap by time and number.
type eventQueue []*Event

func (q eventQueue) Len() int { return len(q) }
func (q eventQueue) Less(i, j int) bool {
	return q[i].at < q[j].at || q[i].at == q[j].at && q[i].number < q[j].number
}
func (q eventQueue) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].index, q[j].index = i, j
}
func (q *eventQueue) Push(e any) {
	e.(*Event).index = len(*q)
	*q = append(*q, e.(*Event))
}
func (q *eventQueue) Pop() any {
	old := *q
	e := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	e.index = -1
	return e
}
