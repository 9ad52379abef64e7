package replica

import "sync/atomic"

// gathering keeps new proposals from the loop until the callers that have just got their outcomes have run. Most of them
// propose again, and each batch costs a round of messages and a sync. They wait for nothing but a processor, so this needs
// no timer.
//
// Reads gather in the same way. Otherwise the first readers would begin a round, and the others would wait for two.
type gathering struct {
	returning   atomic.Int32 // waiters that are completed, and have not taken their outcomes
	isGathering atomic.Bool  // whoever clears it wakes the loop

	returningGroups atomic.Int32 // of readers, whose read has ended and who have not all run
}

// maxGathered is how many bytes of proposals end a gathering early, so that the disks work while the other callers run.
const maxGathered = 256 << 10

// gather follows the addition of a proposal. Called with mu held.
func (q *Inbox) gather(isFirst bool) {
	if isFirst {
		q.isGathering.Store(true)
	}
	if q.returning.Load() == 0 || q.pending >= maxGathered {
		q.endGathering()
	}
}

// noteReturn records that a completed waiter has run, or never will.
func (q *Inbox) noteReturn() {
	if q.returning.Add(-1) == 0 {
		q.endGathering()
	}
}

func (q *Inbox) endGathering() {
	if q.isGathering.Load() && q.isGathering.Swap(false) {
		q.scheduler.Wake()
	}
}

func (q *Inbox) gathersReads() bool { return q.returningGroups.Load() > 0 }

// NoteReturn records that a reader of the group has stopped waiting, for any reason.
func (g *ReadGroup) NoteReturn() {
	q := g.inbox
	if g.left.Add(-1) > 0 || q.returningGroups.Add(-1) > 0 {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.reads) > 0 {
		q.scheduler.Wake()
	}
}
