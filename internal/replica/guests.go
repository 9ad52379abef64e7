package replica

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// guests are the commands of a [proto.CommandList] on the leader. They pass through its inbox like those of its own callers,
// and are never forwarded again.
type guests struct {
	done chan struct{} // closed when each has its outcome

	replica  *Replica
	from     proto.NodeID
	ticket   uint64
	keptFrom proto.Index // of the request
	batches  []*batch    // of the inbox, which have got the commands
	commands []guest
	enqueued int          // how many have entered the inbox, or were refused before
	left     atomic.Int32 // commands without an outcome
}

// GuestBytes is about what a command of a list takes beside its entry.
const GuestBytes = 128

type guest struct {
	of   *guests
	kind proto.EntryKind
	data []byte

	isRefused bool // by the check
	result    proto.Result
	err       error
}

var spareGuests spareSlices[guest]

func (g *guest) Complete(result proto.Result, err error) {
	g.result, g.err = result, err
	g.of.countOutcome()
}

func (gs *guests) countOutcome() {
	if gs.left.Add(-1) == 0 {
		close(gs.done)
	}
}

// newGuests reads a ForwardCommands. A command that this node does not propose has the reason as its outcome.
func (r *Replica) newGuests(request *proto.ForwardRequest) (*guests, error) {
	var list proto.CommandList
	if err := list.Unmarshal(request.Payload); err != nil {
		return nil, err
	}
	gs := &guests{done: make(chan struct{}), replica: r, from: request.From, ticket: list.Ticket, keptFrom: request.KeptFrom}
	gs.commands = slices.Grow(spareGuests.take(), int(list.Count))[:list.Count]
	gs.left.Store(int32(list.Count) + 1)
	for i := range gs.commands {
		g := &gs.commands[i]
		kind, data, rest := wire.ReadEntry(list.Entries)
		g.of, g.kind, g.data, list.Entries = gs, proto.EntryKind(kind), data, rest
		if !proto.IsListable(g.kind) {
			return nil, fmt.Errorf("%w: an entry of kind %d among forwarded commands", proto.ErrInvalidMessage, kind)
		}
		if err := r.checkForwarded(g.kind, data); err != nil {
			g.isRefused = true
			g.Complete(proto.Result{}, err)
		}
	}
	gs.countOutcome()
	return gs, nil
}

// next returns the commands that enter the inbox next, and what they count there. They are as many as its bound allows.
func (gs *guests) next() (commands []guest, size int) {
	commands = gs.commands[gs.enqueued:]
	for i := range commands {
		if commands[i].isRefused {
			continue
		}
		more := ProposalSize(len(commands[i].data))
		if size > 0 && size+more > gs.replica.Inbox.maxPendingBytes {
			return commands[:i], size
		}
		size += more
	}
	return commands, size
}

// refuseRest ends the commands that have not entered the inbox.
func (gs *guests) refuseRest(err error) {
	for ; gs.enqueued < len(gs.commands); gs.enqueued++ {
		if g := &gs.commands[gs.enqueued]; !g.isRefused {
			gs.replica.Meters.Refused.Add(1)
			g.Complete(proto.Result{}, err)
		}
	}
}

// enqueueAll leaves the commands for the loop, as many at once as it can, so that they share a write. It waits in line
// for capacity. If ctx ends first, it refuses the rest.
func (gs *guests) enqueueAll(ctx context.Context) {
	for commands, size := gs.next(); size > 0; commands, size = gs.next() {
		err := gs.replica.Inbox.awaitCapacity(ctx, size)
		if err == nil {
			err = gs.enqueue(commands)
		}
		if err != nil {
			gs.refuseRest(err)
			return
		}
		gs.enqueued += len(commands)
	}
}

func (gs *guests) enqueue(commands []guest) error {
	q := &gs.replica.Inbox
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	wasEmpty := len(q.batches) == 0
	for i := range commands {
		g := &commands[i]
		if g.isRefused {
			continue
		}
		b := q.batchFor(wire.EntrySize(len(g.data)), 0, len(commands)-i)
		b.add(g.kind, g.data, g)
		if n := len(gs.batches); n == 0 || gs.batches[n-1] != b {
			gs.batches = append(gs.batches, b)
		}
	}
	q.gather(wasEmpty)
	return nil
}

// abandon takes the commands out of the inbox that are still there, because nobody waits for them. It returns the
// outcome of the whole list.
func (gs *guests) abandon(ctx context.Context) error {
	q := &gs.replica.Inbox
	q.mu.Lock()
	defer q.unlock()
	for _, b := range gs.batches {
		if b.dequeued {
			continue
		}
		for i, p := range b.Proposals {
			if g, ok := p.Caller.(*guest); ok && g.of == gs {
				b.cancel(i)
			}
		}
		q.freeCancelled(b)
	}
	return &proto.OutcomeUnknownError{Cause: ContextError(ctx)}
}
