package replica

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/wire"
)

// Guests are the commands of a [proto.CommandList] on the leader. They pass through its inbox like those of its own callers,
// and are never forwarded again. Whoever serves the call takes these steps:
//
//	EnqueueWait   or EnqueueReserved, with capacity for NextBytes, until that is 0
//	Done          waits for this channel
//	Outcomes      one list is the response, and several go to procedure.NewSendOutcomes
type Guests struct {
	Done chan struct{} // closed when each has its outcome

	replica  *Replica
	ticket   uint64
	commands []guest
	enqueued int          // how many have entered the inbox, or were refused before
	left     atomic.Int32 // commands without an outcome
}

// GuestBytes is about what a command of a list takes beside its entry.
const GuestBytes = 128

type guest struct {
	of   *Guests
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

func (gs *Guests) countOutcome() {
	if gs.left.Add(-1) == 0 {
		close(gs.Done)
	}
}

// NewGuests reads the payload of a ForwardCommands. A command for which check returns an error has that as its outcome.
func (r *Replica) NewGuests(payload []byte, check func(proto.EntryKind, []byte) error) (*Guests, error) {
	var list proto.CommandList
	if err := list.Unmarshal(payload); err != nil {
		return nil, err
	}
	gs := &Guests{Done: make(chan struct{}), replica: r, ticket: list.Ticket, commands: slices.Grow(spareGuests.take(), int(list.Count))[:list.Count]}
	gs.left.Store(int32(list.Count) + 1)
	for i := range gs.commands {
		g := &gs.commands[i]
		kind, data, rest := wire.ReadEntry(list.Entries)
		g.of, g.kind, g.data, list.Entries = gs, proto.EntryKind(kind), data, rest
		if !proto.IsListable(g.kind) {
			return nil, fmt.Errorf("%w: an entry of kind %d among forwarded commands", proto.ErrInvalidMessage, kind)
		}
		if err := check(g.kind, data); err != nil {
			g.isRefused = true
			g.Complete(proto.Result{}, err)
		}
	}
	gs.countOutcome()
	return gs, nil
}

// next returns the commands that enter the inbox next, and what they count there. They are as many as its bound allows.
func (gs *Guests) next() (commands []guest, size int) {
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

// NextBytes returns the capacity that the next call of EnqueueReserved needs, or 0 if no command is left.
func (gs *Guests) NextBytes() int {
	_, size := gs.next()
	return size
}

// EnqueueReserved leaves the next commands for the loop, all at once, so that they share a write.
func (gs *Guests) EnqueueReserved() {
	commands, _ := gs.next()
	if err := gs.replica.Inbox.enqueueGuests(commands); err != nil {
		gs.RefuseRest(err)
		return
	}
	gs.enqueued += len(commands)
}

// RefuseRest ends the commands that have not entered the inbox.
func (gs *Guests) RefuseRest(err error) {
	for ; gs.enqueued < len(gs.commands); gs.enqueued++ {
		if g := &gs.commands[gs.enqueued]; !g.isRefused {
			gs.replica.Meters.Refused.Add(1)
			g.Complete(proto.Result{}, err)
		}
	}
}

// EnqueueWait leaves all commands for the loop, and waits in line for capacity. If ctx ends first, it refuses the rest.
func (gs *Guests) EnqueueWait(ctx context.Context) {
	for size := gs.NextBytes(); size > 0; size = gs.NextBytes() {
		if err := gs.replica.Inbox.awaitCapacity(ctx, size); err != nil {
			gs.RefuseRest(err)
			return
		}
		gs.EnqueueReserved()
	}
}

func (q *Inbox) enqueueGuests(commands []guest) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		return q.closed
	}
	wasEmpty := len(q.batches) == 0
	for i := range commands {
		if g := &commands[i]; !g.isRefused {
			q.batchFor(wire.EntrySize(len(g.data)), 0, len(commands)-i).add(g.kind, g.data, g)
		}
	}
	q.gather(wasEmpty)
	return nil
}

// Outcomes returns all outcomes as encoded values of [proto.OutcomeList], and ends the use of gs. There is at least one
// list. None is larger than a batch of entries, unless one outcome is.
func (gs *Guests) Outcomes() (lists [][]byte, err error) {
	const typicalBytes = 16
	settings := &gs.replica.settings
	list := proto.OutcomeList{Ticket: gs.ticket, Outcomes: make([]byte, 0, typicalBytes*len(gs.commands))}
	for i := range gs.commands {
		g, before := &gs.commands[i], list
		if list.Outcomes, err = settings.Procedures.ApplyErrors.AppendOutcome(list.Outcomes, g.result, g.err); err != nil {
			return nil, &proto.OutcomeUnknownError{Cause: err}
		}
		if i > 0 && len(list.Outcomes) > settings.Core.MaxBatchBytes {
			lists = append(lists, before.Marshal())
			list.First, list.Outcomes = uint64(i), slices.Delete(list.Outcomes, 0, len(before.Outcomes))
		}
	}
	spareGuests.put(gs.commands)
	gs.commands = nil
	return append(lists, list.Marshal()), nil
}
