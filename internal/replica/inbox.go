package replica

import (
	"math"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// Inbox holds what other goroutines leave for the event loop. Its lock is held only to swap slices,
// or to copy a bounded amount: one command below LargeCommand, for which a new body may be
// allocated, or the rest of a body that is dequeued after callers have cancelled or while it is
// less than half full.
type Inbox struct {
	maxPendingBytes int
	scheduler       scheduler

	gathering

	mu            sync.Mutex // guards what follows
	maxBatchBytes int
	eventQueue
	hasUrgent      atomic.Bool // an event has woken the loop since the last dequeue
	deferral       deferral
	statusRequests []*outcome[proto.Status] // callers of Node.Status
	closed         error                    // why the inbox accepts nothing; nil while it is open
	Ended          chan struct{}            // closed when the inbox is
	readQueue
	proposalQueue
	loans
}

// eventQueue holds events in order, and the memory of those that every command causes.
type eventQueue struct {
	events    []core.Event
	requests  []core.RequestReceived
	responses []core.ResponseReceived
	applied   []state.EntriesApplied
}

// reusable is the memory of what was dequeued. The inbox fills it again after the next dequeue.
type reusable struct {
	eventQueue
	batches []*batch
}

func (m *reusable) empty() {
	m.events, m.requests, m.responses = emptied(m.events), emptied(m.requests), emptied(m.responses)
	m.applied, m.batches = emptied(m.applied), emptied(m.batches)
}

func emptied[T any](s []T) []T {
	clear(s)
	return s[:0]
}

func (q *Inbox) init(maxPendingBytes, maxBatchBytes int, s scheduler) {
	q.maxPendingBytes, q.maxBatchBytes, q.scheduler, q.Ended = maxPendingBytes, maxBatchBytes, s, make(chan struct{})
}

// post leaves an event for the loop. It reports false if the inbox is closed.
func (q *Inbox) post(event core.Event) bool {
	q.mu.Lock()
	return q.postAndUnlock(event)
}

// postCopy is post without an allocation. It keeps the event in slots, a field of the inbox's eventQueue.
func postCopy[E any, P interface {
	*E
	core.Event
}](q *Inbox, slots *[]E, event E) bool {
	q.mu.Lock()
	if q.closed != nil {
		q.mu.Unlock()
		return false
	}
	*slots = append(*slots, event) // if the array moves, earlier events stay in the old one
	return q.postAndUnlock(P(&(*slots)[len(*slots)-1]))
}

func (q *Inbox) postAndUnlock(event core.Event) bool {
	open := q.closed == nil
	mustWake := open && q.addEvent(event)
	q.mu.Unlock()
	if mustWake {
		q.scheduler.Wake()
	}
	return open
}

// addEvent queues an event, and reports whether the loop must be woken for it. Called with mu held.
func (q *Inbox) addEvent(event core.Event) (mustWake bool) {
	q.events = append(q.events, event)
	if q.hasUrgent.Load() || q.deferral.defers(event, q.scheduler) {
		return false
	}
	q.hasUrgent.Store(true)
	return true
}

// ClosedBecause returns why the inbox is closed, or nil.
func (q *Inbox) ClosedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// requestStatus requests the status from the loop. It reports false if the inbox is closed.
func (q *Inbox) requestStatus(answer *outcome[proto.Status]) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return false
	}
	q.statusRequests = append(q.statusRequests, answer)
	q.scheduler.Wake()
	return true
}

// unlock unlocks mu, and then wakes the callers that were granted capacity. They may be many.
func (q *Inbox) unlock() {
	granted := q.granted
	q.granted = nil
	q.mu.Unlock()
	for _, w := range granted {
		close(w.ready)
	}
}

// dequeued is what the loop takes out of the inbox.
type dequeued struct {
	reusable
	statusRequests []*outcome[proto.Status]
	deferral       deferral
	hasProposals   bool // proposals are left
	nextBytes      int  // the LogBytes of their first batch
	hasReads       bool // reads are left
}

// advance passes the events and the batches to the driver.
func (in *dequeued) advance(d *driver.Driver, now time.Duration, w *driver.Work) {
	commands := make([]*driver.CommandBatch, 0, 8) // on the stack, unless there are more
	for _, b := range in.batches {
		commands = append(commands, &b.CommandBatch)
	}
	d.NoteWaiting(in.nextBytes)
	d.Advance(now, in.events, commands, w)
	for _, b := range in.batches {
		b.publish()
	}
}

// hasMoreFor reports whether the driver has a use for what dequeue left in the inbox. The loop must
// then continue at once, because nothing else wakes it.
func (in *dequeued) hasMoreFor(d *driver.Driver) bool {
	return in.hasProposals && d.ProposalCapacity() > 0 && in.nextBytes <= d.DiskSpace() || in.hasReads && d.WantsReads()
}

// dequeue returns all events, about room bytes of proposals, and the gathered reads if reads is
// set. The inbox takes over spare, which must be empty.
func (q *Inbox) dequeue(spare reusable, room int, reads bool) dequeued {
	return q.dequeueWithin(spare, room, func() int { return math.MaxInt }, reads)
}

// dequeueWithin is dequeue for proposals that take at most as many bytes of the log as takeSpace returns, which is called with mu held.
func (q *Inbox) dequeueWithin(spare reusable, room int, takeSpace func() int, reads bool) dequeued {
	q.mu.Lock()
	defer q.unlock()
	diskSpace := takeSpace()
	out := dequeued{eventQueue: q.eventQueue, statusRequests: q.statusRequests, deferral: q.deferral}
	q.eventQueue, q.statusRequests, q.deferral = spare.eventQueue, nil, deferral{}
	q.hasUrgent.Store(false)
	q.arrived, q.unsaved = 0, q.unsaved+q.arrived
	if !q.gathersReads() {
		if reads {
			out.events = q.dequeueReads(out.events)
		}
		out.hasReads = len(q.reads) > 0
	}
	out.batches = spare.batches
	if q.isGathering.Load() {
		return out
	}
	out.batches = q.dequeueBatches(out.batches, room, diskSpace)
	if out.hasProposals = len(q.batches) > 0; out.hasProposals {
		out.nextBytes = q.batches[0].LogBytes()
	}
	if len(out.batches) > 0 {
		q.grantCapacity()
	}
	return out
}

// close makes the inbox refuse everything with err, and returns what is left in it.
func (q *Inbox) close(err error) dequeued {
	q.mu.Lock()
	defer q.unlock()
	if q.closed != nil {
		return dequeued{}
	}
	q.closed = err
	close(q.Ended)
	q.proposed.End()
	q.received.End()
	q.grantCapacity() // callers that wait for capacity find out that the inbox is closed
	out := dequeued{statusRequests: q.statusRequests}
	out.events, out.batches = q.dequeueReads(q.events), q.dequeueBatches(nil, math.MaxInt, math.MaxInt)
	q.eventQueue, q.statusRequests = eventQueue{}, nil
	return out
}
