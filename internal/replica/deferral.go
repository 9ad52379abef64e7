package replica

import (
	"time"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
)

// deferral lets events wait in the inbox for the next turn, instead of causing one.
type deferral struct {
	allowed core.Deferrable // by the last turn

	savedAt, appliedAt time.Duration // when deferred results came, for the metrics; 0: none did
}

// allowDeferring says which events need not wake the loop, until the next dequeue.
func (q *Inbox) allowDeferring(allowed core.Deferrable) {
	if allowed == (core.Deferrable{}) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.deferral.allowed = allowed
}

// defers reports whether an event may wait, and records when it came.
func (d *deferral) defers(event core.Event, clock scheduler) bool {
	switch e := event.(type) {
	case core.SaveDone:
		if d.allowed.Saved {
			d.savedAt = clock.Now()
			return true
		}
	case *core.EntriesApplied:
		if d.allowed.Applied && e.Done {
			d.appliedAt = clock.Now()
			return true
		}
	case *core.ResponseReceived:
		ack, ok := e.Response.(*proto.AppendResponse)
		return ok && d.allowed.IsAck(ack)
	}
	return false
}
