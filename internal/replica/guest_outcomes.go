package replica

import (
	"context"
	"slices"
	"sync/atomic"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// outcomeWindow is how many bytes of the outcomes of one list are on their way at once.
const outcomeWindow = 4 << 20

// Answer passes the payload of the response to done, and ends the use of gs. If the outcomes exceed one message, they go
// ahead in calls of their own, and the response has none. So the leader keeps nothing beyond the call that it serves.
// done is called once, before or after Answer returns, and must not block.
func (gs *Guests) Answer(ctx context.Context, done func(payload []byte)) {
	lists := gs.outcomeLists()
	spareGuests.put(gs.commands)
	gs.commands = nil
	if len(lists) == 1 {
		done(lists[0])
		return
	}
	largest := len(slices.MaxFunc(lists, func(a, b []byte) int { return len(a) - len(b) }))
	calls := max(1, outcomeWindow/largest)
	shares := slices.Collect(slices.Chunk(lists, (len(lists)+calls-1)/calls))
	var ended atomic.Int32
	for _, share := range shares {
		gs.replica.Begin(ctx, procedure.NewSendOutcomes(gs.from, share), func(proto.Result, error) {
			if int(ended.Add(1)) == len(shares) {
				done((&proto.OutcomeList{Ticket: gs.ticket}).Marshal())
			}
		})
	}
}

// outcomeLists returns at least one encoded [proto.OutcomeList]. None is larger than a batch of entries, unless one outcome is.
func (gs *Guests) outcomeLists() (lists [][]byte) {
	const typicalBytes = 16
	settings := &gs.replica.settings
	list := proto.OutcomeList{Ticket: gs.ticket, Outcomes: make([]byte, 0, typicalBytes*len(gs.commands))}
	for i := range gs.commands {
		g, before := &gs.commands[i], list
		list.Outcomes = settings.Procedures.ApplyErrors.AppendOutcome(list.Outcomes, g.result, g.err)
		if i > 0 && len(list.Outcomes) > settings.Core.MaxBatchBytes {
			lists = append(lists, before.Marshal())
			list.First, list.Outcomes = uint64(i), slices.Delete(list.Outcomes, 0, len(before.Outcomes))
		}
	}
	return append(lists, list.Marshal())
}
