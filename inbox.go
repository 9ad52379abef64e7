package raft

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/buffer"
	"github.com/raft/raft/internal/wire"
)

// inbox holds what other goroutines leave for the event loop. Its lock is held only to swap slices,
// or to copy a bounded amount: one command below largeCommand, for which a new body may be
// allocated, or the rest of a body that is dequeued after callers have cancelled or while it is
// less than half full.
type inbox struct {
	maxPendingBytes int
	maxBatchBytes   int
	made            time.Time
	wake            chan struct{} // holds one token while there is something new

	mu     sync.Mutex // guards what follows
	events []any
	asked  []chan<- Status // callers of Node.Status
	closed error           // why the inbox accepts nothing; nil while it is open
	ended  chan struct{}   // closed when the inbox is
	readQueue
	proposalQueue
}

// readQueue holds reads that gather for the next round or question.
type readQueue struct {
	reads     []*readWait
	cancelled int        // how many of them are cancelled
	groups    readGroups // those among them that more readers may join
	soon      bool       // the loop will end these reads soon, or notify their readers that they are slow
}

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

// batch is a run of proposals that gathers in the inbox. Its body goes into the log as it is, and
// from there into every frame.
type batch struct {
	body      []byte
	proposals []proposal
	cancelled int           // bytes of cancelled proposals
	large     bool          // it holds one large command, and no others are added
	arrived   time.Duration // of the first proposal, since the inbox was made

	dequeued bool // the loop has it; guarded by the inbox's mu
	// first and term are the index and term of the first entry, once the log has it.
	first, term atomic.Uint64
}

// proposal is one command in a batch, and the caller that waits for it. Either done or wait is set,
// or neither if the caller has cancelled.
type proposal struct {
	end  int // of its entry in the batch's body
	done func(Result, error)
	wait *waiter
}

// waiter is a blocked caller of Propose. result and err are written before ready receives its
// token.
type waiter struct {
	ready  chan struct{}
	result Result
	err    error

	batch    *batch
	position int
}

func newWaiter() any { return &waiter{ready: make(chan struct{}, 1)} }

// complete ends the wait for a proposal.
func (p *proposal) complete(result Result, err error) {
	switch {
	case p.done != nil:
		p.done(result, err)
	case p.wait != nil:
		p.wait.result, p.wait.err = result, err
		p.wait.ready <- struct{}{}
	}
}

// roomWaiter is a caller that waits for room in the queue of proposals.
type roomWaiter struct {
	bytes     int
	granted   bool
	cancelled bool
	ready     chan struct{}
}

func newInbox(maxPendingBytes, maxBatchBytes int) *inbox {
	return &inbox{maxPendingBytes: maxPendingBytes, maxBatchBytes: maxBatchBytes, made: time.Now(), wake: make(chan struct{}, 1), ended: make(chan struct{})}
}

func (q *inbox) signal() {
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// post leaves an event for the loop. It reports false if the inbox is closed.
func (q *inbox) post(event any) bool {
	q.mu.Lock()
	open := q.closed == nil
	if open {
		q.events = append(q.events, event)
	}
	first := len(q.events) == 1
	q.mu.Unlock()
	if open && first {
		q.signal()
	}
	return open
}

// enqueueRead leaves a read for the loop, together with those that the next round or question will
// confirm. If the read may need neither, it goes with the events.
func (q *inbox) enqueueRead(w *readWait) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed != nil:
		return q.closed
	case w.options.Level == ReadLocal || w.options.MaxStaleness > 0:
		w.dequeued = true
		if q.events = append(q.events, w); len(q.events) == 1 {
			q.signal()
		}
		return nil
	case len(q.reads) >= maxReads:
		return errTooManyReads
	default:
		q.gatherRead(w)
		return nil
	}
}

// gatherRead adds a read to those that gather. Called with mu held.
func (q *inbox) gatherRead(w *readWait) {
	if q.reads = append(q.reads, w); len(q.reads) == 1 {
		q.signal()
	}
}

// joinRead adds a read without MinIndex to the group of its level that gathers. If soon is set, the
// readers are notified when the group is slow, and need not watch anything else before.
func (q *inbox) joinRead(level ReadLevel) (g *readGroup, soon bool, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return nil, false, q.closed
	}
	g = q.groups[level]
	if g == nil {
		g = newReadGroup(level)
		g.notified = !q.soon
		q.groups[level] = g
		q.gatherRead(&g.readWait)
	}
	if g.members >= maxReads {
		return nil, false, errTooManyReads
	}
	g.members++
	return g, !g.notified, nil
}

// cancelGroupRead removes a reader from a group. It reports false if the loop has the group.
func (q *inbox) cancelGroupRead(g *readGroup) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if g.dequeued {
		return false
	}
	g.members--
	return true
}

// notifyReaders notifies the groups that gather, and those that start before the loop next takes
// reads.
func (q *inbox) notifyReaders() {
	q.mu.Lock()
	q.soon = false
	var unnotified []*readGroup
	for _, g := range q.groups {
		if g != nil && g.markNotified() {
			unnotified = append(unnotified, g)
		}
	}
	q.mu.Unlock()
	for _, g := range unnotified { // without the lock, because a group may have many readers
		close(g.woken)
	}
}

// cancelRead cancels a read in the queue. It reports false if the loop has the read.
func (q *inbox) cancelRead(w *readWait) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if w.dequeued {
		return false
	}
	w.cancelled = true
	if q.cancelled++; 2*q.cancelled > len(q.reads) { // many may be cancelled at the same moment
		q.reads = slices.DeleteFunc(q.reads, func(w *readWait) bool { return w.cancelled })
		q.cancelled = 0
	}
	return true
}

// dequeueReads adds the reads that have gathered to events. Called with mu held.
func (q *inbox) dequeueReads(events []any) []any {
	for _, g := range q.groups {
		if g != nil {
			g.cancelled, g.others = g.members == 0, g.members-1
		}
	}
	for _, w := range q.reads {
		if w.dequeued = true; !w.cancelled {
			events = append(events, w)
		}
	}
	clear(q.reads)
	q.reads, q.cancelled, q.groups, q.soon = q.reads[:0], 0, readGroups{}, true
	return events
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

// closedBecause returns why the inbox is closed, or nil.
func (q *inbox) closedBecause() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.closed
}

// ask requests the status from the loop. It reports false if the inbox is closed.
func (q *inbox) ask(answer chan<- Status) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return false
	}
	q.asked = append(q.asked, answer)
	q.signal()
	return true
}

// largeCommand is the size from which a command gets a separate batch, which its caller encodes
// without the lock. Smaller commands are faster together.
const largeCommand = 128 << 10

// enqueue leaves a command for the loop if there is room.
func (q *inbox) enqueue(kind EntryKind, command []byte, p proposal) error {
	if len(command) >= largeCommand {
		if err := q.reserveRoom(proposalSize(len(command))); err != nil {
			return err
		}
		return q.enqueueReserved(kind, command, p)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := q.reserve(proposalSize(len(command))); err != nil {
		return err
	}
	q.add(kind, command, p)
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
func (q *inbox) enqueueReserved(kind EntryKind, command []byte, p proposal) error {
	var alone *batch
	if len(command) >= largeCommand {
		alone = &batch{arrived: time.Since(q.made), large: true}
		alone.body = buffer.Uncleared(wire.EntrySize(len(command)))
		alone.add(kind, command, p)
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	if alone == nil {
		q.add(kind, command, p)
	} else if q.batches = append(q.batches, alone); len(q.batches) == 1 {
		q.signal()
	}
	return nil
}

// proposalBytes is what a command counts in addition to its entry, for its place in the queue and
// its waiting caller. Otherwise small commands would take far more memory than the bounds say.
const proposalBytes = 64

// proposalSize returns what a command of commandBytes counts in the queue.
func proposalSize(commandBytes int) int { return wire.EntrySize(commandBytes) + proposalBytes }

// size returns what the batch counts in the queue.
func (b *batch) size() int { return len(b.body) + proposalBytes*len(b.proposals) }

// enqueueWait is like enqueue, but waits in line for room.
func (q *inbox) enqueueWait(ctx context.Context, kind EntryKind, command []byte, p proposal) error {
	if err := q.enqueue(kind, command, p); err != ErrOverloaded {
		return err
	}
	if err := q.awaitRoom(ctx, proposalSize(len(command))); err != nil {
		return err
	}
	return q.enqueueReserved(kind, command, p)
}

// awaitRoom waits until size bytes are reserved for the caller.
func (q *inbox) awaitRoom(ctx context.Context, size int) error {
	w := &roomWaiter{bytes: size, ready: make(chan struct{})}
	q.mu.Lock()
	q.waiting = append(q.waiting, w)
	q.grantRoom()
	q.unlock()
	select {
	case <-w.ready:
		return nil
	case <-ctx.Done():
	}
	q.mu.Lock()
	defer q.unlock()
	if w.granted {
		q.pending -= size
	} else {
		q.forget(w)
	}
	q.grantRoom()
	return leftQueue(ctx)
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

// leftQueue returns the error of a caller whose ctx ended before its command was in the log. The
// command is not in the queue either.
func leftQueue(ctx context.Context) error {
	return fmt.Errorf("%w: %w before the command was in the log", ErrNotAccepted, contextError(ctx))
}

// contextError returns the error of ctx, with its cause if that is another. The cause may be the
// outcome of another command, which must not pass for the outcome of this one.
func contextError(ctx context.Context) error {
	err, cause := ctx.Err(), context.Cause(ctx)
	switch {
	case cause == err:
		return err
	case unclassified(cause) == nil:
		return fmt.Errorf("%w (%v)", err, cause)
	default:
		return fmt.Errorf("%w (%w)", err, cause)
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

// unlock unlocks mu, and then wakes the callers that were granted room. They may be many.
func (q *inbox) unlock() {
	granted := q.granted
	q.granted = nil
	q.mu.Unlock()
	for _, w := range granted {
		close(w.ready)
	}
}

// add encodes a command into the last batch. Called with mu held.
func (q *inbox) add(kind EntryKind, command []byte, p proposal) {
	b := q.batchFor(wire.EntrySize(len(command)))
	b.add(kind, command, p)
	if len(q.batches) == 1 && len(b.proposals) == 1 {
		q.signal()
	}
}

// add encodes a command into the batch.
func (b *batch) add(kind EntryKind, command []byte, p proposal) {
	if p.wait != nil {
		p.wait.batch, p.wait.position = b, len(b.proposals)
	}
	b.body = appendEntry(b.body, kind, command)
	p.end = len(b.body)
	b.proposals = append(b.proposals, p)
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
	b := &batch{arrived: time.Since(q.made), body: buffer.Uncleared(max(size, min(room, q.maxBatchBytes)/size*size)), proposals: make([]proposal, 0, min(places, maxPlaces))}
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
	b.proposals[w.position].wait = nil
	b.cancelled += b.proposals[w.position].end - start
	if 2*b.cancelled > len(b.body) {
		before := b.size()
		b.compact()
		q.pending -= before - b.size()
		q.grantRoom()
	}
	return true
}

// dequeued is what the loop takes out of the inbox.
type dequeued struct {
	events  []any
	asked   []chan<- Status
	batches []*batch
	more    bool // proposals are left
	reading bool // reads are left
}

// dequeue returns all events, about room bytes of proposals, and the gathered reads if reads is
// set. The inbox reuses the given slice for new events.
func (q *inbox) dequeue(events []any, room int, reads bool) dequeued {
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
		if p.done != nil || p.wait != nil {
			body = append(body, b.body[start:p.end]...)
			start, p.end = p.end, len(body)
			if p.wait != nil {
				p.wait.position = len(kept)
			}
			kept = append(kept, p)
			continue
		}
		start = p.end
	}
	b.body, b.proposals, b.cancelled = body, kept, 0
}

// close makes the inbox refuse everything with err, and returns what is left in it.
func (q *inbox) close(err error) dequeued {
	q.mu.Lock()
	defer q.unlock()
	if q.closed != nil {
		return dequeued{}
	}
	q.closed = err
	close(q.ended)
	q.grantRoom() // callers that wait for room find out that the inbox is closed
	out := dequeued{events: q.dequeueReads(q.events), asked: q.asked, batches: q.dequeueBatches(math.MaxInt)}
	q.events, q.asked = nil, nil
	return out
}
