package replica

import (
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
)

// deferral lets events wait in the inbox for the next turn, instead of causing one.
type deferral struct {
	allowed    pacing.Deferrable // by the last turn
	ack        core.ReadyAck     // likewise
	isAckTaken bool

	savedAt, appliedAt time.Duration // when deferred results came, for the metrics; 0: none did
}

// allowDeferring says which events need not wake the loop, until the next dequeue.
func (q *Inbox) allowDeferring(allowed pacing.Deferrable) {
	if allowed == (pacing.Deferrable{}) {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.deferral.allowed = allowed
}

// offerAck lets the end of the write send an acknowledgement, until the next dequeue.
func (q *Inbox) offerAck(ack core.ReadyAck) {
	if ack.Respond == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	q.deferral.ack = ack
}

// sendOfferedAck follows a successful write. The event SaveDone must come after it, because that lets later
// acknowledgements leave.
func (q *Inbox) sendOfferedAck() {
	q.mu.Lock()
	d := &q.deferral
	ack := d.ack
	if ack.Respond == nil {
		q.mu.Unlock()
		return
	}
	d.ack, d.isAckTaken, d.allowed.Saved = core.ReadyAck{}, true, true
	q.unsaved = 0 // the leader's next entries may come before the next turn
	q.received.Set(q.arrived)
	q.mu.Unlock()
	ack.Respond(ack.Response, nil)
}

// endDeferring does to the deferral what a dequeue does.
func (q *Inbox) endDeferring() (ended deferral) {
	q.mu.Lock()
	defer q.mu.Unlock()
	ended, q.deferral = q.deferral, deferral{}
	return ended
}

// report tells the driver what was done in its place.
func (d deferral) report(to *driver.Driver) {
	if d.isAckTaken {
		to.NoteAckTaken()
	}
}

// defers reports whether an event may wait, and records when it came.
func (d *deferral) defers(event core.Event, clock scheduler) bool {
	switch e := event.(type) {
	case core.SaveDone:
		if d.allowed.DeferSave() {
			d.savedAt = clock.Now()
			return true
		}
	case *state.EntriesApplied:
		if d.allowed.Applied && e.Done {
			d.appliedAt = clock.Now()
			return true
		}
	case *core.ResponseReceived:
		ack, ok := e.Response.(*proto.AppendResponse)
		return ok && d.allowed.DeferAck(ack)
	}
	return false
}
