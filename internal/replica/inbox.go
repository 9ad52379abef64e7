package replica

import (
	"math"
	"sync"
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// inbox holds what other goroutines leave for the event loop. Its lock is held only to swap slices,
// or to copy a bounded amount: one command below LargeCommand, for which a new body may be
// allocated, or the rest of a body that is dequeued after callers have cancelled or while it is
// less than half full.
type inbox struct {
	maxPendingBytes int
	maxBatchBytes   int
	scheduler       scheduler

	mu     sync.Mutex // guards what follows
	events []core.Event
	asked  []chan<- proto.Status // callers of Node.Status
	closed error                 // why the inbox accepts nothing; nil while it is open
	Ended  chan struct{}         // closed when the inbox is
	readQueue
	proposalQueue
}

func newInbox(maxPendingBytes, maxBatchBytes int, s scheduler) *inbox {
	return &inbox{maxPendingBytes: maxPendingBytes, maxBatchBytes: maxBatchBytes, scheduler: s, Ended: make(chan struct{})}
}

// post leaves an event for the loop. It reports false if the inbox is closed.
func (q *inbox) post(event core.Event) bool {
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
func (q *inbox) ClosedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// Ask requests the status from the loop. It reports false if the inbox is closed.
func (q *inbox) Ask(answer chan<- proto.Status) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return false
	}
	q.asked = append(q.asked, answer)
	q.scheduler.Wake()
	return true
}

// unlock unlocks mu, and then wakes the callers that were granted room. They may be many.
func (q *inbox) unlock() {
	granted := q.granted
	q.granted = nil
	q.mu.Unlock()
	for _, w := range granted {
		close(w.Ready)
	}
}

// dequeued is what the loop takes out of the inbox.
type dequeued struct {
	events  []core.Event
	asked   []chan<- proto.Status
	batches []*batch
	more    bool // proposals are left
	reading bool // reads are left
}

// advance passes it to the driver.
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
	return in.more && d.ProposalRoom() > 0 || in.reading && d.WantsReads()
}

// dequeue returns all events, about room bytes of proposals, and the gathered reads if reads is
// set. The inbox reuses the given slice for new events.
func (q *inbox) dequeue(events []core.Event, room int, reads bool) dequeued {
	q.mu.Lock()
	defer q.unlock()
	out := dequeued{events: q.events, asked: q.asked}
	q.events, q.asked = events[:0], nil
	if reads {
		out.events = q.dequeueReads(out.events)
	}
	out.reading = len(q.reads) > 0
	out.batches = q.dequeueBatches(room)
	out.more = len(q.batches) > 0
	if len(out.batches) > 0 {
		q.grantRoom()
	}
	return out
}

// close makes the inbox refuse everything with err, and returns what is left in it.
func (q *inbox) close(err error) dequeued {
	q.mu.Lock()
	defer q.unlock()
	if q.closed != nil {
		return dequeued{}
	}
	q.closed = err
	close(q.Ended)
	q.grantRoom() // callers that wait for room find out that the inbox is closed
	out := dequeued{events: q.dequeueReads(q.events), asked: q.asked, batches: q.dequeueBatches(math.MaxInt)}
	q.events, q.asked = nil, nil
	return out
}
