package replica

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// Which forwarded commands share a call, and when it leaves. Commands enter the inbox on every member. Those that the
// driver refuses because another node leads are put into flights, see flight.go.

// Forwarding is what a caller says about the way of its command to another node that leads.
type Forwarding struct {
	Context  context.Context // the caller's; nil: the command is not forwarded
	Deadline time.Duration   // of that context, on the replica's clock; 0: none
	Timeouts int             // see [procedure.CommandCall]

	flight      atomic.Pointer[flight] // that has the command, or noFlight once the caller has stopped waiting
	index, term atomic.Uint64          // at which the leader has applied it
}

var noFlight = new(flight)

// leave records that the caller has stopped waiting. It returns where the leader has applied the command, if that is known.
func (f *Forwarding) leave() proto.EntryID {
	if taken := f.flight.Swap(noFlight); taken != nil {
		taken.leave()
	}
	return proto.EntryID{Index: proto.Index(f.index.Load()), Term: proto.Term(f.term.Load())}
}

// forwardable is a caller whose command may be forwarded.
type forwardable interface {
	forwarding() *Forwarding
	// completeInAnyOrder is Complete for an outcome that may overtake those of earlier commands. A turn calls it.
	completeInAnyOrder(proto.Result, error)
}

// forwardingCallback is a caller that does not wait, and whose entry may be forwarded. Its Callback must not block.
type forwardingCallback struct {
	Forwarding
	Callback
}

func newForwardingCallback(timeouts int, done Callback) *forwardingCallback {
	return &forwardingCallback{Context: context.Background(), Timeouts: timeouts, Callback: done}
}

func (f *Forwarding) forwarding() *Forwarding { return f }

func (c *forwardingCallback) completeInAnyOrder(result proto.Result, err error) {
	c.Callback(result, err)
}

// forwarder is the state of a replica's forwarding. Only turns use it.
type forwarder struct {
	lists  map[uint64]*flight // the unanswered ones, by ticket
	latest [2]*flight         // the last calls, while they are unanswered

	lastNumber uint64
	inquiry    inquiry
}

// forwardDelay is how long an unanswered call may hold back later commands. It limits the rate of calls under load, and is
// all that a lost call or a distant leader adds to the latency of others.
const forwardDelay = time.Millisecond

// holdsUntil returns until when commands gather in the inbox, or 0. They do while two calls are unanswered. With a limit of one,
// the last few of the callers that return together would take turns with all the others.
func (f *forwarder) holdsUntil() time.Duration {
	if f.latest[0] == nil {
		return 0
	}
	return f.latest[0].leftAt + forwardDelay
}

func (f *forwarder) noteCall(started *flight) { f.latest = [2]*flight{f.latest[1], started} }

func (f *forwarder) noteAnswer(answered *flight) {
	switch answered {
	case f.latest[0]:
		f.latest[0] = nil
	case f.latest[1]:
		f.latest = [2]*flight{nil, f.latest[0]}
	}
	if f.lists[answered.ticket] == answered {
		delete(f.lists, answered.ticket)
	}
}

// proposalCapacity returns how many bytes of proposals a turn may dequeue.
func (r *Replica) proposalCapacity() int {
	if until := r.forwarder.holdsUntil(); until > 0 && r.env.Now() < until {
		return 0
	}
	return r.driver.ProposalCapacity()
}

// endRefused forwards the commands that the driver has refused, if it may, and ends the waits for the others.
func (r *Replica) endRefused(runs []driver.FailedRun) {
	var flights []*flight
	for i, run := range runs {
		elsewhere, _ := run.Err.(*proto.NotLeaderError)
		if run.Body == nil || elsewhere == nil || elsewhere.Leader == "" {
			driver.FailAll(runs[i:i+1], r.refuseCaller)
			continue
		}
		start := 0
		for _, p := range run.Proposals {
			if caller, ok := p.Caller.(forwardable); ok && caller.forwarding().Context != nil {
				flights = r.seat(flights, elsewhere.Leader, passenger{caller: caller, entry: run.Body[start:p.End]})
			} else {
				r.refuseCaller(p.Caller, run.Err)
			}
			start = p.End
		}
	}
	for _, f := range flights {
		f.start()
	}
}

// seat adds a command to one of flights that has room and the same limits on time, or to a new one.
func (r *Replica) seat(flights []*flight, leader proto.NodeID, p passenger) []*flight {
	kind, _, _ := wire.ReadEntry(p.entry)
	way := p.caller.forwarding()
	limits := timeLimits{timeouts: way.Timeouts, hasDeadline: way.Deadline > 0}
	isListable := proto.IsListable(proto.EntryKind(kind))
	for _, f := range slices.Backward(flights) {
		if isListable && f.limits == limits && r.hasRoom(f, p) {
			f.add(p)
			return flights
		}
	}
	f := r.newFlight(leader, limits, p)
	if !isListable {
		f.start()
		return flights
	}
	return append(flights, f)
}

// hasRoom reports whether a list with one more command is within the bounds of the protocol, and no larger than
// the batches of entries that the transport has to carry anyway.
func (r *Replica) hasRoom(f *flight, p passenger) bool {
	return len(f.passengers) < proto.MaxListedCommands && f.bytes+len(p.entry) <= min(proto.MaxListedBytes, r.settings.Core.MaxBatchBytes)
}
