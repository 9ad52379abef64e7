package replica

import (
	"math"
	"sync"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// Inbox holds what other goroutines leave for the event loop. Its lock is held only to swap slices,
// or to copy a bounded amount: one command below LargeCommand, for which a new body may be
// allocated, or the rest of a body that is dequeued after callers have cancelled or while it is
// less than half full.
type Inbox struct {
	maxPendingBytes int
	maxBatchBytes   int
	scheduler       scheduler

	mu             sync.Mutex // guards what follows
	events         []core.Event
	statusRequests []chan<- proto.Status // callers of Node.Status
	closed         error                 // why the inbox accepts nothing; nil while it is open
	Ended          chan struct{}         // closed when the inbox is
	readQueue
	proposalQueue
}

func newInbox(maxPendingBytes, maxBatchBytes int, s scheduler) *Inbox {
	return &Inbox{maxPendingBytes: maxPendingBytes, maxBatchBytes: maxBatchBytes, scheduler: s, Ended: make(chan struct{})}
}

// post leaves an event for the loop. It reports false if the inbox is closed.
func (q *Inbox) post(event core.Event) bool {
	q.mu.Lock()
	open := q.closed == nil
	if open {
		q.events = append(q.events, event)
	}
	first := len(q.events) == 1
	q.mu.Unlock()
	if open && first {
		q.scheduler.Wake()
	}
	return open
}

// ClosedBecause returns why the inbox is closed, or nil.
func (q *Inbox) ClosedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// RequestStatus requests the status from the loop. It reports false if the inbox is closed.
func (q *Inbox) RequestStatus(answer chan<- proto.Status) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return false
	}
	q.statusRequests = append(q.statusRequests, answer)
	q.scheduler.Wake()
	return true
}

// unlock unlocks mu, and then wakes the callers that were granted room. They may be many.
func (q *Inbox) unlock() {
	granted := q.granted
	q.granted = nil
	q.mu.Unlock()
	for _, w := range granted {
		close(w.Ready)
	}
}

// dequeued is what the loop takes out of the inbox.
type dequeued struct {
	events         []core.Event
	statusRequests []chan<- proto.Status
	batches        []*batch
	hasProposals   bool // proposals are left
	hasReads       bool // reads are left
}

// advance passes the events and the batches to the driver.
func (in *dequeued) advance(d *core.Driver, now time.Duration) core.Work {
	commands := make([]*core.CommandBatch, 0, 8) // on the stack, unless there are more
	for _, b := range in.batches {
		commands = append(commands, &b.CommandBatch)
	}
	w := d.Advance(now, in.events, commands)
	for _, b := range in.batches {
		b.publish()
	}
	return w
}

// hasMoreFor reports whether the driver has a use for what dequeue left in the inbox. The loop must
// then continue at once, because nothing else wakes it.
func (in *dequeued) hasMoreFor(d *core.Driver) bool {
	return in.hasProposals && d.ProposalRoom() > 0 || in.hasReads && d.WantsReads()
}

// dequeue returns all events, about room bytes of proposals, and the gathered reads if reads is
// set. The inbox reuses the given slice for new events.
func (q *Inbox) dequeue(events []core.Event, room int, reads bool) dequeued {
	q.mu.Lock()
	defer q.unlock()
	out := dequeued{events: q.events, statusRequests: q.statusRequests}
	q.events, q.statusRequests = events[:0], nil
	if reads {
		out.events = q.dequeueReads(out.events)
	}
	out.hasReads = len(q.reads) > 0
	out.batches = q.dequeueBatches(room)
	out.hasProposals = len(q.batches) > 0
	if len(out.batches) > 0 {
		q.grantRoom()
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
	q.grantRoom() // callers that wait for room find out that the inbox is closed
	out := dequeued{events: q.dequeueReads(q.events), statusRequests: q.statusRequests, batches: q.dequeueBatches(math.MaxInt)}
	q.events, q.statusRequests = nil, nil
	return out
}
