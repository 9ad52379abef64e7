package raft

import "slices"

// readGroup is a group of readers of one level that wait for the same event. The loop handles it as
// one read.
type readGroup struct {
	readWait
	woken chan struct{} // closed when the read has ended or is slow
	ended chan struct{} // set before woken is closed: nil if the read has ended, otherwise closed when it ends
	index Index         // set before the read ends, like err
	err   error
	// notified reports that the readers look at their ctx, so none needs to be woken for that. It
	// is owned by the loop once it has the group, before that guarded by the inbox's mu.
	notified bool
	members  int // readers that wait, until the loop has the group; guarded by the inbox's mu
}

// readGroups holds one group per level.
type readGroups [ReadLocal]*readGroup

// sharesGroup reports whether a read has no options that a group could not honour.
func sharesGroup(o ReadOptions) bool {
	return o.Level < ReadLocal && o.MinIndex == 0 && o.MaxStaleness <= 0
}

func newReadGroup(level ReadLevel) *readGroup {
	g := &readGroup{woken: make(chan struct{})}
	g.options.Level, g.done, g.notify = level, g.end, g.wake
	return g
}

func (g *readGroup) end(index Index, err error) {
	g.index, g.err = index, err
	if g.ended != nil {
		close(g.ended)
		return
	}
	close(g.woken)
}

// wake notifies the readers that the read is slow, so that they look at their ctx.
func (g *readGroup) wake() {
	if g.markNotified() {
		close(g.woken)
	}
}

// markNotified records that the readers are notified. It returns false if they already were.
func (g *readGroup) markNotified() bool {
	if g.notified {
		return false
	}
	g.notified = true
	g.ended = make(chan struct{})
	return true
}

// readQueue holds reads that gather for the next round or question.
type readQueue struct {
	reads     []*readWait
	cancelled int        // how many of them are cancelled
	groups    readGroups // those among them that more readers may join
	soon      bool       // the loop will end these reads soon, or notify their readers that they are slow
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
			q.scheduler.wake()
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
		q.scheduler.wake()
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

// leaveGroup ends the wait of one reader of a group, wherever the group is.
func (q *inbox) leaveGroup(g *readGroup) {
	if !q.cancelGroupRead(g) {
		q.post(readCancelled{&g.readWait})
	}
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

// leaveRead ends the wait for a read, wherever the read is.
func (q *inbox) leaveRead(w *readWait) {
	if !q.cancelRead(w) {
		q.post(readCancelled{w})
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
func (q *inbox) dequeueReads(events []driverEvent) []driverEvent {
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
