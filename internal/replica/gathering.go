package replica

import "sync/atomic"

// gathering keeps new proposals from the loop until the callers that have just got their outcomes have run. Most of them
// propose again, and each batch costs a round of messages and a sync. They wait for nothing but a processor, so this needs
// no timer.
type gathering struct {
	returning   atomic.Int32 // waiters that are completed, and have not taken their outcomes
	isGathering atomic.Bool  // whoever clears it wakes the loop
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
