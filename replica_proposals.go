package raft

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/buffer"
	"github.com/raft/raft/internal/wire"
)

// proposalQueue holds commands until the loop appends them to the log, and callers that wait for
// room.
type proposalQueue struct {
	batches        []*batch // in order
	pending        int      // bytes of batches, and of reserved room
	waiting        []*roomWaiter
	cancelledWaits int           // how many of those waiting are cancelled
	granted        []*roomWaiter // to be woken once mu is unlocked
	lastBytes      int           // of the last proposals dequeued, without large ones, as a guess for the next
	lastCount      int           // how many these were
}

// batch is a run of proposals that gathers in the inbox.
type batch struct {
	commandBatch
	cancelled int           // bytes of cancelled proposals
	large     bool          // it holds one large command, and no others are added
	arrived   time.Duration // when the first proposal did

	dequeued bool // the loop has it; guarded by the inbox's mu
	// first and term show appended to callers that cancel.
	first, term atomic.Uint64
}

// publish shows callers where the log has the batch, if it does.
func (b *batch) publish() {
	b.term.Store(uint64(b.appended.Term))
	b.first.Store(uint64(b.appended.Index)) // stored last, so that term is set wherever first is
}

// callback is a caller of ProposeAsync.
type callback func(Result, error)

func (f callback) complete(result Result, err error) { f(result, err) }

// waiter is a blocked caller of Propose. result and err are written before ready receives its
// token.
type waiter struct {
	ready  chan struct{}
	result Result
	err    error

	batch    *batch
	position int
}

// newWaiter returns a waiter, which may be used for one proposal after another.
func newWaiter() *waiter { return &waiter{ready: make(chan struct{}, 1)} }

// takeOutcome returns the outcome, and makes the waiter ready for the next proposal.
func (w *waiter) takeOutcome() (Result, error) {
	result, err := w.result, w.err
	w.result, w.err, w.batch = Result{}, nil, nil
	return result, err
}

func (w *waiter) complete(result Result, err error) {
	w.result, w.err = result, err
	w.ready <- struct{}{}
}

// roomWaiter is a caller that waits for room in the queue of proposals.
type roomWaiter struct {
	bytes     int
	granted   bool
	cancelled bool
	ready     chan struct{}
}

// queued returns how many proposals wait for the loop, or for room.
func (q *inbox) queued() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	n := len(q.waiting) - q.cancelledWaits
	for _, b := range q.batches {
		n += len(b.proposals)
	}
	return n
}

// largeCommand is the size from which a command gets a separate batch, which its caller encodes
// without the lock. Smaller commands are faster together.
const largeCommand = 128 << 10

// enqueue leaves a command for the loop if there is room.
func (q *inbox) enqueue(kind EntryKind, command []byte, c caller) error {
	if len(command) >= largeCommand {
		if err := q.reserveRoom(proposalSize(len(command))); err != nil {
			return err
		}
		return q.enqueueReserved(kind, command, c)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.reserve(proposalSize(len(command))); err != nil {
		return err
	}
	q.add(kind, command, c)
	return nil
}

// reserveRoom reserves room for a command that is not encoded yet.
func (q *inbox) reserveRoom(size int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.reserve(size)
}

// reserve reserves room in the queue, unless it is full or others wait for room. Called with mu
// held.
func (q *inbox) reserve(size int) error {
	switch {
	case q.closed != nil:
		return q.closed
	case len(q.waiting) > 0 || q.pending+size > q.maxPendingBytes:
		return ErrOverloaded
	}
	q.pending += size
	return nil
}

// enqueueReserved leaves a command for the loop whose room is reserved.
func (q *inbox) enqueueReserved(kind EntryKind, command []byte, c caller) error {
	var alone *batch
	if len(command) >= largeCommand {
		alone = &batch{arrived: q.scheduler.now(), large: true}
		alone.body = buffer.Uncleared(wire.EntrySize(len(command)))
		alone.add(kind, command, c)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if alone == nil {
		q.add(kind, command, c)
	} else if q.batches = append(q.batches, alone); len(q.batches) == 1 {
		q.scheduler.wake()
	}
	return nil
}

// proposalSize returns what a command of commandBytes counts in the queue.
func proposalSize(commandBytes int) int { return wire.EntrySize(commandBytes) + proposalBytes }

// enqueueWait is like enqueue, but waits in line for room.
func (q *inbox) enqueueWait(ctx context.Context, kind EntryKind, command []byte, c caller) error {
	if err := q.enqueue(kind, command, c); err != ErrOverloaded {
		return err
	}
	if err := q.awaitRoom(ctx, proposalSize(len(command))); err != nil {
		return err
	}
	return q.enqueueReserved(kind, command, c)
}

// awaitRoom waits until size bytes are reserved for the caller.
func (q *inbox) awaitRoom(ctx context.Context, size int) error {
	w := q.joinLine(size)
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
		q.leaveLine(w)
		return leftQueue(ctx)
	}
}

// joinLine begins a wait for size bytes of room. They are reserved when ready is closed.
func (q *inbox) joinLine(size int) *roomWaiter {
	w := &roomWaiter{bytes: size, ready: make(chan struct{})}
	q.mu.Lock()
	defer q.unlock()
	q.waiting = append(q.waiting, w)
	q.grantRoom()
	return w
}

// leaveLine ends a wait for room, and gives back the room if it was granted meanwhile.
func (q *inbox) leaveLine(w *roomWaiter) {
	q.mu.Lock()
	defer q.unlock()
	if w.granted {
		q.pending -= w.bytes
	} else {
		q.forget(w)
	}
	q.grantRoom()
}

// forget cancels a wait for room. Cancelled waits are removed together, because many may be
// cancelled at the same moment and the loop needs the lock. Called with mu held.
func (q *inbox) forget(w *roomWaiter) {
	w.cancelled = true
	q.cancelledWaits++
	if 2*q.cancelledWaits > len(q.waiting) {
		q.waiting = slices.DeleteFunc(q.waiting, func(w *roomWaiter) bool { return w.cancelled })
		q.cancelledWaits = 0
	}
}

// grantRoom reserves room for waiting callers, in order. Called with mu held.
func (q *inbox) grantRoom() {
	for len(q.waiting) > 0 {
		w := q.waiting[0]
		if w.cancelled {
			q.waiting = q.waiting[1:]
			q.cancelledWaits--
			continue
		}
		if q.closed == nil && q.pending > 0 && q.pending+w.bytes > q.maxPendingBytes {
			return
		}
		q.waiting = q.waiting[1:]
		q.pending += w.bytes
		w.granted = true
		q.granted = append(q.granted, w)
	}
}

// add encodes a command into the last batch. Called with mu held.
func (q *inbox) add(kind EntryKind, command []byte, c caller) {
	b := q.batchFor(wire.EntrySize(len(command)))
	b.add(kind, command, c)
	if len(q.batches) == 1 && len(b.proposals) == 1 {
		q.scheduler.wake()
	}
}

// add encodes a command into the batch.
func (b *batch) add(kind EntryKind, command []byte, c caller) {
	if w, ok := c.(*waiter); ok {
		w.batch, w.position = b, len(b.proposals)
	}
	b.body = appendEntry(b.body, kind, command)
	b.proposals = append(b.proposals, proposal{end: len(b.body), caller: c})
}

// What a batch may allocate for commands that do not come: places for their proposals, and unused
// bytes of its body once it is dequeued.
const (
	maxPlaces = 4096
	slack     = 4 << 10
)

// batchFor returns the batch for an entry of a size. A full body is not grown, because that would
// copy it again and again. The next batch is twice as large instead, with room for a whole number
// of such entries. After a large command a batch starts small, because another large command may
// close it soon. Called with mu held.
func (q *inbox) batchFor(size int) *batch {
	room, places := q.lastBytes+q.lastBytes/4, q.lastCount+q.lastCount/4
	if n := len(q.batches); n > 0 {
		last := q.batches[n-1]
		switch {
		case last.large:
			room, places = min(room, slack), min(places, slack/size)
		case len(last.body)+size <= cap(last.body):
			return last
		default:
			room, places = 2*cap(last.body), 2*len(last.proposals)
		}
	}
	b := &batch{arrived: q.scheduler.now()}
	b.body = buffer.Uncleared(max(size, min(room, q.maxBatchBytes)/size*size))
	b.proposals = make([]proposal, 0, min(places, maxPlaces))
	q.batches = append(q.batches, b)
	return b
}

// cancel cancels a command in the queue. It reports false if the loop has the command.
func (q *inbox) cancel(w *waiter) bool {
	q.mu.Lock()
	defer q.unlock()
	b := w.batch
	if b.dequeued {
		return false
	}
	start := 0
	if w.position > 0 {
		start = b.proposals[w.position-1].end
	}
	b.proposals[w.position].caller = nil
	b.cancelled += b.proposals[w.position].end - start
	if 2*b.cancelled > len(b.body) {
		before := b.size()
		b.compact()
		q.pending -= before - b.size()
		q.grantRoom()
	}
	return true
}

// dequeueBatches returns batches until they fill the room. Called with mu held.
func (q *inbox) dequeueBatches(room int) []*batch {
	n, small, count := 0, 0, 0
	for n < len(q.batches) && room > 0 {
		b := q.batches[n]
		room -= b.size()
		q.pending -= b.size()
		if !b.large {
			small += len(b.body)
			count += len(b.proposals)
		}
		b.dequeued = true
		b.compact()
		n++
	}
	if n == 0 {
		return nil
	}
	if count > 0 {
		q.lastBytes, q.lastCount = min(small, q.maxBatchBytes), min(count, maxPlaces)
	}
	batches := q.batches[:n:n]
	q.batches = append([]*batch(nil), q.batches[n:]...) // a new array, so that the dequeued batches can be freed
	return batches
}

// compact removes the entries of cancelled callers and the unused room, because the log may keep
// the body for long.
func (b *batch) compact() {
	if b.cancelled == 0 {
		if cap(b.body) > 2*len(b.body)+slack {
			b.body = bytes.Clone(b.body)
		}
		return
	}
	var body []byte
	var kept []proposal
	start := 0
	for _, p := range b.proposals {
		if p.caller != nil {
			body = append(body, b.body[start:p.end]...)
			start, p.end = p.end, len(body)
			if w, ok := p.caller.(*waiter); ok {
				w.position = len(kept)
			}
			kept = append(kept, p)
			continue
		}
		start = p.end
	}
	b.body, b.proposals, b.cancelled = body, kept, 0
}

// abandon stops waiting for a result because ctx has ended. If the result has already arrived, it returns nil.
func (q *inbox) abandon(ctx context.Context, w *waiter) error {
	if q.cancel(w) {
		return leftQueue(ctx)
	}
	select {
	case <-w.ready:
		return nil
	default:
	}
	unknown := &OutcomeUnknownError{Cause: contextError(ctx)}
	if first := w.batch.first.Load(); first > 0 {
		unknown.Index = Index(first) + Index(w.position)
		unknown.Term = Term(w.batch.term.Load())
	}
	return unknown
}
