package replica

import (
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica/budget"
)

// maxBootstraps is how many initial members on a host ask their peers at once. It is far below [MaxElections], so groups
// are bootstrapped no faster than they get their leaders. Fewer would share too few syncs and packets.
const maxBootstraps = 32

// beginAwait carries out [procedure.Await].
func (r *Replica) beginAwait(t *Task, a procedure.Await, report func(procedure.ActionResult)) {
	t.isAChange, t.abandon = false, func() { r.tasks.onCall.Store(nil) }
	if a.Call {
		r.tasks.onCall.Store(&report)
	}
	switch {
	case !a.Slot:
	case r.share == nil:
		report(procedure.ActionResult{})
	default:
		t.slot = &budget.Claim{Slots: &r.share.Bootstraps, Wake: func() { report(procedure.ActionResult{}) }}
		t.slot.Want(true)
		if a.First {
			t.slot.Hurry()
		}
	}
}

// returnSlot gives up the task's bootstrap slot, or its wait for one.
func (t *Task) returnSlot() {
	if t.slot != nil {
		t.slot.Want(false)
		t.slot = nil
	}
}

// noteCall ends the wait of [procedure.Await], if the request is a heartbeat or a vote request. Any goroutine may call it.
func (q *tasks) noteCall(request proto.PeerRequest) {
	switch request.(type) {
	case *proto.VoteRequest, *proto.Heartbeat:
		if report := q.onCall.Load(); report != nil {
			(*report)(procedure.ActionResult{})
		}
	}
}
