package replica

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// proposalQueue holds commands until the loop appends them to the log, and callers that wait for capacity.
type proposalQueue struct {
	batches        []*batch // in order
	pending        int      // bytes of batches, and of reserved capacity
	waiting        []*capacityWaiter
	cancelledWaits int               // how many of those waiting are cancelled
	granted        []*capacityWaiter // to be woken once mu is unlocked
	lastBytes      int               // of the last proposals dequeued, without large ones, as a guess for the next
	lastCount      int               // how many these were
}

// batch is a run of proposals that gathers in the inbox.
type batch struct {
	driver.CommandBatch
	cancelled int           // bytes of cancelled proposals
	large     bool          // it holds one large command, and no others are added
	arrived   time.Duration // when the first proposal did
	head      *Waiter       // of its last party

	only [1]driver.Proposal // the array of Proposals, if only one is expected

	dequeued bool // the loop has it; guarded by the inbox's mu
	// first and term publish Appended to callers that cancel.
	first, term atomic.Uint64
}

// publish makes the batch's position in the log visible to callers, if it was appended.
func (b *batch) publish() {
	b.term.Store(uint64(b.Appended.Term))
	b.first.Store(uint64(b.Appended.Index)) // stored last, so that term is set wherever first is
}

// Callback is a caller of ProposeAsync.
type Callback func(proto.Result, error)

func (f Callback) Complete(result proto.Result, err error) { f(result, err) }

// capacityWaiter is a caller that waits for capacity in the queue of proposals.
type capacityWaiter struct {
	bytes     int
	granted   bool
	cancelled bool
	ready     chan struct{} // closed once the bytes are reserved
}

// Queued returns how many proposals wait for the loop, or for capacity.
func (q *Inbox) Queued() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.waiting) - q.cancelledWaits
	for _, b := range q.batches {
		n += len(b.Proposals)
	}
	return n
}

// LargeCommand is the size from which a command gets a separate batch, which its caller encodes
// without the lock. Smaller commands are faster together.
const LargeCommand = 128 << 10

// Enqueue leaves a command for the loop if the queue has capacity.
func (q *Inbox) Enqueue(kind proto.EntryKind, command []byte, c driver.Caller) error {
	if len(command) >= LargeCommand {
		if err := q.reserveCapacity(ProposalSize(len(command))); err != nil {
			return err
		}
		return q.EnqueueReserved(kind, command, c)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.reserve(ProposalSize(len(command))); err != nil {
		return err
	}
	q.add(kind, command, c)
	return nil
}

// enqueueAtOnce leaves a small entry for the loop, even if the queue is full. Its caller has one at a time.
func (q *Inbox) enqueueAtOnce(kind proto.EntryKind, data []byte, c driver.Caller) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed == nil {
		q.addPending(ProposalSize(len(data)))
		q.add(kind, data, c)
	}
	return q.closed
}

// reserveCapacity reserves capacity for a command that is not encoded yet.
func (q *Inbox) reserveCapacity(size int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.reserve(size)
}

// reserve reserves capacity in the queue, unless it is full or others wait for capacity. Called with mu held.
func (q *Inbox) reserve(size int) error {
	switch {
	case q.closed != nil:
		return q.closed
	case len(q.waiting) > 0 || !q.hasCapacity(size):
		return proto.ErrOverloaded
	}
	q.addPending(size)
	return nil
}

// hasCapacity reports whether the queue, and the host, have capacity for size more bytes. Called with mu held.
func (q *Inbox) hasCapacity(size int) bool {
	return q.pending+size <= q.maxPendingBytes && q.proposed.Fits(size)
}

// addPending counts bytes that enter the queue. Called with mu held.
func (q *Inbox) addPending(size int) {
	q.pending += size
	q.proposed.Add(size)
}

// EnqueueReserved leaves a command for the loop, in capacity that is already reserved.
func (q *Inbox) EnqueueReserved(kind proto.EntryKind, command []byte, c driver.Caller) error {
	var alone *batch
	if len(command) >= LargeCommand {
		alone = &batch{arrived: q.scheduler.Now(), large: true}
		alone.Term = termOf(c)
		alone.Body = make([]byte, 0, wire.EntrySize(len(command)))
		alone.add(kind, command, c)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if alone == nil {
		q.add(kind, command, c)
	} else {
		q.batches = append(q.batches, alone)
		q.gather(len(q.batches) == 1)
	}
	return nil
}

// ProposalSize returns what a command of commandBytes counts in the queue.
func ProposalSize(commandBytes int) int { return wire.EntrySize(commandBytes) + driver.ProposalBytes }

// EnqueueWait is like Enqueue, but waits in line for capacity.
func (q *Inbox) EnqueueWait(ctx context.Context, kind proto.EntryKind, command []byte, c driver.Caller) error {
	if err := q.Enqueue(kind, command, c); err != proto.ErrOverloaded {
		return err
	}
	if err := q.awaitCapacity(ctx, ProposalSize(len(command))); err != nil {
		return err
	}
	return q.EnqueueReserved(kind, command, c)
}

// awaitCapacity waits until size bytes are reserved for the caller.
func (q *Inbox) awaitCapacity(ctx context.Context, size int) error {
	w := &capacityWaiter{bytes: size, ready: make(chan struct{})}
	q.mu.Lock()
	q.waiting = append(q.waiting, w)
	q.grantCapacity()
	q.unlock()
	if arrives(ctx, q.scheduler, w.ready) {
		return nil
	}
	q.endWaitForCapacity(w)
	return CancelledInQueue(ctx)
}

// endWaitForCapacity ends a wait for capacity, and gives it back if it was granted meanwhile.
func (q *Inbox) endWaitForCapacity(w *capacityWaiter) {
	q.mu.Lock()
	defer q.unlock()
	if w.granted {
		q.pending -= w.bytes
	} else {
		q.cancelWait(w)
	}
	q.grantCapacity()
}

// cancelWait cancels a wait for capacity. Cancelled waits are removed together, because many may be
// cancelled at the same moment and the loop needs the lock. Called with mu held.
func (q *Inbox) cancelWait(w *capacityWaiter) {
	w.cancelled = true
	q.cancelledWaits++
	if 2*q.cancelledWaits > len(q.waiting) {
		q.waiting = slices.DeleteFunc(q.waiting, func(w *capacityWaiter) bool { return w.cancelled })
		q.cancelledWaits = 0
	}
}

// grantCapacity reserves capacity for waiting callers, in order. Called with mu held.
func (q *Inbox) grantCapacity() {
	q.proposed.Set(q.pending + q.unfinished)
	for len(q.waiting) > 0 {
		w := q.waiting[0]
		if w.cancelled {
			q.waiting = q.waiting[1:]
			q.cancelledWaits--
			continue
		}
		if q.closed == nil && (q.pending > 0 && q.pending+w.bytes > q.maxPendingBytes || !q.proposed.Fits(w.bytes)) {
			return
		}
		q.waiting = q.waiting[1:]
		q.addPending(w.bytes)
		w.granted = true
		q.granted = append(q.granted, w)
	}
}

// add encodes a command into the last batch. Called with mu held.
func (q *Inbox) add(kind proto.EntryKind, command []byte, c driver.Caller) {
	b := q.batchFor(wire.EntrySize(len(command)), termOf(c), 1+int(q.returning.Load()))
	b.add(kind, command, c)
	q.gather(len(q.batches) == 1 && len(b.Proposals) == 1)
}

// termOf returns the term to which a caller's command is bound, or 0.
func termOf(c driver.Caller) proto.Term {
	if w, ok := c.(*Waiter); ok {
		return w.Term
	}
	return 0
}

// add encodes a command into the batch.
func (b *batch) add(kind proto.EntryKind, command []byte, c driver.Caller) {
	if w, ok := c.(*Waiter); ok {
		b.seat(w)
	}
	b.Body = proto.AppendEntry(b.Body, kind, command)
	b.Proposals = append(b.Proposals, driver.Proposal{End: len(b.Body), Caller: c})
}

// What a batch may allocate for commands that do not come: places for their proposals, and unused
// bytes of its body once it is dequeued.
const (
	maxPreallocatedProposals = 4096
	slack                    = 4 << 10
)

// batchFor returns the batch for an entry of a size. A full body is not grown, because that would
// copy it again and again. The next batch is twice as large instead, or as large as the expected
// commands need, with capacity for a whole number of such entries. After a large command a batch starts
// small, because another large command may close it soon. So may a command that is bound to another
// term. Called with mu held.
func (q *Inbox) batchFor(size int, term proto.Term, expected int) *batch {
	room, places := q.lastBytes+q.lastBytes/4, q.lastCount+q.lastCount/4
	if n := len(q.batches); n > 0 {
		last := q.batches[n-1]
		switch {
		case last.large || last.Term != term:
			room, places = min(room, slack), min(places, slack/size)
		case len(last.Body)+size <= cap(last.Body):
			return last
		default:
			places = max(2*len(last.Proposals), expected)
			room = max(2*cap(last.Body), min(expected, maxGathered/size)*size)
		}
	}
	b := &batch{arrived: q.scheduler.Now()}
	b.Term = term
	b.Body = make([]byte, 0, max(size, min(room, q.maxBatchBytes)/size*size))
	b.Proposals = b.only[:0]
	if places > 1 {
		b.Proposals = make([]driver.Proposal, 0, min(places, maxPreallocatedProposals))
	}
	q.batches = append(q.batches, b)
	return b
}

// cancel cancels a command in the queue. It reports false if the loop has the command.
func (q *Inbox) cancel(w *Waiter) bool {
	q.mu.Lock()
	defer q.unlock()
	b := w.batch
	if b.dequeued {
		return false
	}
	if b.head == w {
		b.head = nil
	}
	b.cancel(w.position)
	q.freeCancelled(b)
	return true
}

func (b *batch) cancel(position int) {
	start := 0
	if position > 0 {
		start = b.Proposals[position-1].End
	}
	b.Proposals[position].Caller = nil
	b.cancelled += b.Proposals[position].End - start
}

// freeCancelled gives back the capacity of the cancelled commands, once they are most of a batch. Called with mu held.
func (q *Inbox) freeCancelled(b *batch) {
	if 2*b.cancelled > len(b.Body) {
		before := b.Size()
		b.compact()
		q.pending -= before - b.Size()
		q.grantCapacity()
	}
}

// dequeueBatches appends batches to dst until they hold at least room bytes. Called with mu held.
func (q *Inbox) dequeueBatches(dst []*batch, room, diskSpace int) []*batch {
	n, small, count := 0, 0, 0
	for n < len(q.batches) && room > 0 && q.batches[n].LogBytes() <= diskSpace {
		b := q.batches[n]
		diskSpace -= b.LogBytes()
		room -= b.Size()
		q.pending -= b.Size()
		if q.proposed.Pool != nil {
			q.unfinished += b.Size()
		}
		if !b.large {
			small += len(b.Body)
			count += len(b.Proposals)
		}
		b.dequeued = true
		b.compact()
		n++
	}
	if count > 0 {
		q.lastBytes, q.lastCount = min(small, q.maxBatchBytes), min(count, maxPreallocatedProposals)
	}
	dst = append(dst, q.batches[:n]...)
	q.batches = slices.Delete(q.batches, 0, n)
	return dst
}

// compact removes the entries of cancelled callers and the unused capacity, because the log may keep
// the body for long.
func (b *batch) compact() {
	if b.cancelled == 0 {
		if cap(b.Body) > 2*len(b.Body)+slack {
			b.Body = bytes.Clone(b.Body)
		}
		return
	}
	var body []byte
	var kept []driver.Proposal
	start := 0
	for _, p := range b.Proposals {
		if p.Caller != nil {
			body = append(body, b.Body[start:p.End]...)
			start, p.End = p.End, len(body)
			if w, ok := p.Caller.(*Waiter); ok {
				w.position = len(kept)
			}
			kept = append(kept, p)
			continue
		}
		start = p.End
	}
	b.Body, b.Proposals, b.cancelled = body, kept, 0
}
