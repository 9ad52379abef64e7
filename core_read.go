package raft

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Reads: the driver's part. It tracks the callers that wait for them. On the leader many reads
// share one round of heartbeats, and on other members one question to the leader. While one is
// under way, the next batch gathers.

// readWait is a caller that waits for a read, or a group of them. It is also the event that starts
// the read.
type readWait struct {
	done
	options   ReadOptions
	notify    func() // called if the read is slow; may be nil
	remote    bool   // from another member, which itself waits until it has applied the index
	forwarded bool   // a leader has said that MinIndex is committed
	others    int    // how many more readers it stands for; only the loop uses it once it has the read

	// Guarded by the inbox's mu.
	dequeued  bool // the loop has it
	cancelled bool // before the loop had it
}

// readCancelled: a caller has stopped waiting for a read.
type readCancelled struct{ wait *readWait }

// readBatch holds reads that the same round or question confirms.
type readBatch struct {
	round   uint64        // on a leader: the first round that confirms them
	index   Index         // on a leader: what they must see; 0: the commit index, once the leader knows it
	since   time.Duration // they see all that was committed then: when the first one came, or the question left
	level   ReadLevel     // the strictest one among them
	waiting []*readWait
}

// freshness says how recent this member's state is, by the last confirmed read. Once the member has
// applied index, it has everything that was committed at that time.
type freshness struct {
	known bool
	at    time.Duration
	index Index
}

func (f *freshness) renew(at time.Duration, index Index) {
	if !f.known || at > f.at {
		*f = freshness{true, at, index}
	}
}

// renew records what a confirmed read of a level has established. This holds for weaker levels too.
// What rests on a clock does not count for reads that must not rely on one.
func (r *reads) renew(level ReadLevel, at time.Duration, index Index) {
	for weaker := range min(level, ReadConfirmed) + 1 {
		r.fresh[weaker].renew(at, index)
	}
}

// appliedWait is a read that waits until this node has applied an entry.
type appliedWait struct {
	index    Index
	wait     *readWait
	promised Index // a leader has said that this entry is committed, and has to deliver it
}

// reads holds the reads that wait in a driver.
type reads struct {
	term       Term            // in which the batches are to be confirmed
	leader     NodeID          // which is to confirm them
	batches    []readBatch     // in order; all but the last have begun
	call       *ForwardRequest // the question about the first batch, if another node leads
	applies    []appliedWait
	delivery   delivery
	count      int                  // of all readers that wait
	unnotified bool                 // some of them may not know that their reads are slow
	notifyAt   time.Duration        // when they are notified; 0: not set yet
	lastSize   int                  // of the last confirmed batch, as a guess for the next
	cancelled  map[*readWait]int    // how many callers of each have stopped waiting
	fresh      [ReadLocal]freshness // by level, from reads of that level or a stricter one
}

// maxReads is how many reads may wait before the driver refuses more. It also bounds the reads that
// gather in the inbox, and the readers of each group there.
const maxReads = 1 << 16

// readDelay is how long reads wait before their callers are notified that they are slow. A round of
// heartbeats takes far less.
const readDelay = 5 * time.Millisecond

var errTooManyReads = fmt.Errorf("%w: %d reads wait", ErrOverloaded, maxReads)

// handleRead starts a read.
func (d *driver) handleRead(now time.Duration, w *readWait) {
	c, r, o := d.core, &d.reads, w.options
	d.endStaleReads()
	fresh := r.fresh[min(o.Level, ReadConfirmed)]
	switch {
	case r.count >= maxReads:
		d.endWait(w.done, 0, errTooManyReads)
	case o.Level == ReadLocal:
		d.awaitApplied(w, 0)
	case fresh.known && o.MaxStaleness > 0 && now-fresh.at <= o.MaxStaleness:
		d.awaitApplied(w, fresh.index)
	case c.leader == "" && !d.holdsCalls:
		d.endWait(w.done, 0, d.notLeader())
	case o.Level == ReadLinearizable && c.holdsLease(now):
		r.renew(ReadLinearizable, now, c.commitIndex)
		d.awaitApplied(w, c.commitIndex)
	default:
		d.gather(now, w)
	}
}

// gather adds a read to the batch that has not begun, or to a new one.
func (d *driver) gather(now time.Duration, w *readWait) {
	c, r := d.core, &d.reads
	index, known := c.readIndex()
	if !known || d.holdsCalls {
		index = 0
	}
	if d.lastHasBegun() {
		r.term, r.leader = c.currentTerm, c.leader
		r.batches = append(r.batches, readBatch{round: c.round + 1, since: now, waiting: make([]*readWait, 0, r.lastSize)})
	}
	b := &r.batches[len(r.batches)-1]
	b.index = index // later than the first ones need, which does no harm
	b.level = max(b.level, w.options.Level)
	b.waiting = append(b.waiting, w)
	r.count += 1 + w.others
	r.unnotified = true
}

// wantsReads reports whether a read that comes now would share a round or a question that has not
// begun, or needs neither. Otherwise reads stay in the inbox while a round or a question is under
// way, and share the next one.
func (d *driver) wantsReads() bool {
	return len(d.reads.batches) == 0 || !d.lastHasBegun() || d.core.settings.lease > 0
}

// lastHasBegun reports whether the last batch takes no more reads, or there is no batch.
func (d *driver) lastHasBegun() bool {
	n := len(d.reads.batches)
	if n == 0 || d.core.role == Leader {
		return n == 0 || d.reads.batches[n-1].round <= d.core.round
	}
	return n == 1 && d.reads.call != nil
}

// advanceReads ends the reads that events have decided, and starts the next round or question if
// reads wait for it.
func (d *driver) advanceReads(now time.Duration) {
	d.endStaleReads()
	d.forgetCancelled()
	if d.core.role == Leader {
		d.advanceRounds(now)
	} else {
		d.askLeader(now)
	}
	d.finishAppliedReads()
	d.endStrandedReads(now)
	d.notifySlowReaders(now)
}

// notifySlowReaders notifies all waiting readers once one of them has waited for readDelay. It
// includes those that have just come, because to track the time of each would cost more.
func (d *driver) notifySlowReaders(now time.Duration) {
	r := &d.reads
	if r.count == 0 || !r.unnotified {
		r.unnotified, r.notifyAt = false, 0
		return
	}
	if r.notifyAt == 0 {
		r.notifyAt = now + readDelay
	}
	if now < r.notifyAt {
		return
	}
	r.unnotified, r.notifyAt = false, 0
	for _, b := range r.batches {
		for _, w := range b.waiting {
			d.notify(w)
		}
	}
	for _, a := range r.applies {
		d.notify(a.wait)
	}
}

// notify has a reader notified that its read is slow, if it wants that.
func (d *driver) notify(w *readWait) {
	if w.notify != nil {
		d.work.notices = append(d.work.notices, w.notify)
	}
}

// advanceRounds ends a leader's reads whose round is confirmed, and starts the next round.
func (d *driver) advanceRounds(now time.Duration) {
	c, r := d.core, &d.reads
	if len(r.batches) == 0 {
		return
	}
	confirmed := c.confirmedRound()
	for len(r.batches) > 0 && r.batches[0].round <= confirmed {
		index, known := c.readIndex()
		if !known {
			return
		}
		b := r.dequeue()
		b.level = ReadConfirmed // a round is good for every level
		d.confirm(b, cmp.Or(b.index, index))
	}
	if len(r.batches) == 1 && r.batches[0].round > c.round {
		d.step(now, roundWanted{})
	}
}

// dequeue removes the first batch and returns it.
func (r *reads) dequeue() readBatch {
	b := r.batches[0]
	r.batches = slices.Delete(r.batches, 0, 1)
	for _, w := range b.waiting {
		r.count -= 1 + w.others
	}
	return b
}

// askLeader asks the leader about the first batch, unless that question is under way.
func (d *driver) askLeader(now time.Duration) {
	c, r := d.core, &d.reads
	if len(r.batches) == 0 || r.call != nil || d.holdsCalls {
		return
	}
	b := &r.batches[0]
	b.since, r.call = now, c.readRequest(b.level)
	d.work.requests = append(d.work.requests, request{to: c.leader, message: r.call, term: c.currentTerm, role: c.role, timeout: 2 * c.settings.electionTimeout})
}

// handleForward answers another member's read. For a command it only says whether this node leads,
// so that [Node.HandleForward] can propose it here.
func (d *driver) handleForward(now time.Duration, r *ForwardRequest, respond responder) {
	answer := func(response *ForwardResponse) {
		d.work.replies = append(d.work.replies, reply{respond: respond, response: response})
	}
	switch {
	case r.Kind == ForwardChecksum:
		d.handleChecksum(now, r, respond)
	case r.Kind == ForwardStatus:
		answer(new(ForwardResponse))
	case !isServed(r.Kind):
		err := fmt.Errorf("%w: node %s does not serve forwarded calls of kind %d", ErrUnsupported, d.core.settings.id, r.Kind)
		d.work.replies = append(d.work.replies, reply{respond: respond, err: err})
	case d.core.role != Leader:
		answer(forwardResponse(Result{}, d.notLeader()))
	case r.Kind == ForwardReadIndex && d.core.confirmsItself(r):
		answer(&ForwardResponse{Index: d.core.commitIndex})
	case r.Kind == ForwardReadIndex:
		d.handleRead(now, &readWait{options: readOptionsIn(r), remote: true, done: func(index Index, err error) {
			respond(forwardResponse(Result{Index: index}, err), nil)
		}})
	default:
		answer(new(ForwardResponse))
	}
}

// readRequest asks a leader what reads of a level must see.
func (c *core) readRequest(level ReadLevel) *ForwardRequest {
	return &ForwardRequest{Header: c.header(c.leader, c.leaderDisk), Kind: ForwardReadIndex, Payload: []byte{byte(level)}, SenderTerm: c.currentTerm}
}

// readOptionsIn returns the options that a request names. An unknown level counts as ReadConfirmed,
// the strictest one.
func readOptionsIn(r *ForwardRequest) ReadOptions {
	if len(r.Payload) == 1 && ReadLevel(r.Payload[0]) == ReadLinearizable {
		return ReadOptions{}
	}
	return ReadOptions{Level: ReadConfirmed}
}

// handleForwardAnswer ends or continues the reads that the leader was asked about.
func (d *driver) handleForwardAnswer(call *ForwardRequest, e answered) {
	r := &d.reads
	if r.call == nil || r.call != call {
		return // the reads have ended since
	}
	b := r.dequeue()
	r.call = nil
	var result Result
	err := e.err
	if response, ok := e.response.(*ForwardResponse); ok {
		result, err = forwardedOutcome(response, e.from)
	}
	if err == nil {
		d.confirm(b, result.Index)
		return
	}
	if !errors.Is(err, ErrNotAccepted) {
		err = fmt.Errorf("%w: leader %s did not confirm the read: %s", ErrNotAccepted, e.from, wordsOf(err))
	}
	for _, w := range b.waiting {
		d.endWait(w.done, 0, err)
	}
}

// confirm records that the reads of a batch must see everything up to index. They end once that is
// applied here.
func (d *driver) confirm(b readBatch, index Index) {
	r := &d.reads
	r.renew(b.level, b.since, index)
	r.lastSize = len(b.waiting)
	d.work.outcomes = slices.Grow(d.work.outcomes, len(b.waiting))
	d.work.readersSince = b.since
	for _, w := range b.waiting {
		d.work.readers += 1 + w.others
		d.awaitApplied(w, index)
	}
}

// awaitApplied ends a read once this node has applied index, and the entry that the reader names. A
// read from another member ends at once.
func (d *driver) awaitApplied(w *readWait, index Index) {
	r := &d.reads
	promised := index
	if index = max(index, w.options.MinIndex); w.forwarded {
		promised = index
	}
	if w.remote {
		d.endWait(w.done, index, nil)
		return
	}
	if index <= d.applied {
		d.endWait(w.done, d.applied, nil)
		return
	}
	at, _ := slices.BinarySearchFunc(r.applies, index, func(a appliedWait, index Index) int {
		return cmp.Or(cmp.Compare(a.index, index), -1) // after those of the same index
	})
	r.applies = slices.Insert(r.applies, at, appliedWait{index: index, wait: w, promised: promised})
	r.delivery.promised = max(r.delivery.promised, promised)
	r.count += 1 + w.others
	r.unnotified = true
}

// finishAppliedReads ends the reads whose entries are applied.
func (d *driver) finishAppliedReads() {
	r := &d.reads
	ready := 0
	for ready < len(r.applies) && r.applies[ready].index <= d.applied {
		w := r.applies[ready].wait
		d.endWait(w.done, d.applied, nil)
		r.count -= 1 + w.others
		ready++
	}
	r.applies = slices.Delete(r.applies, 0, ready)
}

// delivery follows the entries that leaders have promised to readers, on their way to this node.
type delivery struct {
	promised Index         // the last one
	commit   Index         // this node's commit index at the last look
	received uint64        // the most bytes of a snapshot that it has had since; a transfer may begin again for ever
	movedAt  time.Duration // when one of these two last grew, or nothing was promised
}

func (v *delivery) follow(now time.Duration, c *core) {
	if c.commitIndex > v.commit || c.commitIndex >= v.promised {
		v.commit, v.received, v.movedAt = c.commitIndex, 0, now
	}
	if t := c.incoming; t != nil && t.next > v.received {
		v.received, v.movedAt = t.next, now
	}
}

// endStrandedReads ends the waits for entries that a leader has promised and does not deliver. No leader
// has called for 10 election timeouts, which leaves time for an election, or nothing of use arrives.
func (d *driver) endStrandedReads(now time.Duration) {
	c, r := d.core, &d.reads
	var err error
	switch r.delivery.follow(now, c); {
	case c.commitIndex >= r.delivery.promised:
		return
	case c.leader == "" && now >= c.leaderContact+10*c.settings.electionTimeout:
		err = d.notLeader()
	case now >= r.delivery.movedAt+stallTimeouts*c.settings.electionTimeout:
		err = fmt.Errorf("%w: committed entries do not reach node %s", ErrNotAccepted, c.settings.id)
	default:
		return
	}
	r.delivery.promised = 0
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool {
		isStranded := a.promised > c.commitIndex
		if isStranded {
			d.endWait(a.wait.done, 0, err)
			r.count -= 1 + a.wait.others
		}
		return isStranded
	})
}

// endStaleReads ends the reads that another leader was to confirm, or the same one in another term.
func (d *driver) endStaleReads() {
	c, r := d.core, &d.reads
	if r.leader == "" && (d.holdsCalls || c.role == Leader) { // they were held until this node leads
		r.term, r.leader = c.currentTerm, c.leader
		return
	}
	if len(r.batches) > 0 && (r.term != c.currentTerm || r.leader != c.leader || r.leader == "") {
		d.endUnconfirmed(d.notLeader())
	}
}

func (d *driver) endUnconfirmed(err error) {
	r := &d.reads
	for len(r.batches) > 0 {
		for _, w := range r.dequeue().waiting {
			d.endWait(w.done, 0, err)
		}
	}
	r.batches, r.call = nil, nil
}

// endReads ends all reads of a node that stops.
func (d *driver) endReads(err error) {
	d.endUnconfirmed(err)
	for _, a := range d.reads.applies {
		d.endWait(a.wait.done, 0, err)
	}
	d.reads.applies, d.reads.count = nil, 0
}

func (d *driver) handleReadCancelled(e readCancelled) {
	if d.reads.cancelled == nil {
		d.reads.cancelled = map[*readWait]int{}
	}
	d.reads.cancelled[e.wait]++
}

// forgetCancelled removes all cancelled reads together, because many may be cancelled at the same
// moment.
func (d *driver) forgetCancelled() {
	r := &d.reads
	if len(r.cancelled) == 0 {
		return
	}
	isCancelled := func(w *readWait) bool {
		n := r.cancelled[w]
		r.count -= n
		w.others -= n
		return w.others < 0
	}
	for i, b := range r.batches {
		r.batches[i].waiting = slices.DeleteFunc(b.waiting, isCancelled)
	}
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool { return isCancelled(a.wait) })
	r.cancelled = nil
}
