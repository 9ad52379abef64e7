package replica

import (
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
)

// Requests of callers and peers. Any goroutine may make them. Each ends with one call of its done or
// respond, also if the replica has stopped, unless it is cancelled. Those that block are in calls.go.

// Receive passes the request of a peer to the driver.
func (r *Replica) Receive(request proto.PeerRequest, respond proto.Responder) {
	if m, ok := request.(*proto.AppendEntries); ok && r.share != nil && !r.Inbox.admitEntries(m.Entries.Size()) {
		respond(nil, fmt.Errorf("%w: group %d has more entries waiting for the disk of host %s than its share of MemoryBytes allows", proto.ErrOverloaded, m.Group, r.ID()))
		return
	}
	if m, ok := request.(*proto.ForwardRequest); ok && m.Kind == proto.ForwardOutcomes {
		respond = r.outcomesResponder(m, respond)
	}
	r.tasks.noteCall(request)
	if !postCopy(&r.Inbox, &r.Inbox.requests, core.RequestReceived{Request: request, Respond: respond}) {
		respond(nil, proto.StoppedError(r.ID(), nil))
	}
}

// ReadAlone begins a read whose options keep it from sharing a group.
func (r *Replica) ReadAlone(options proto.ReadOptions, done driver.Done) (cancel func()) {
	wait := &driver.ReadWait{Options: options, Done: done}
	if err := r.Inbox.enqueueRead(wait); err != nil {
		done(0, err)
		return func() {}
	}
	return func() { r.Inbox.leaveRead(wait) }
}

// Tune changes settings from the next turn on, also for the disks that follow a repair.
func (r *Replica) Tune(t Tuning) {
	r.tuning.Store(&t)
	r.env.Wake()
}
