package replica

import (
	"context"
	"slices"

	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
)

// outcomeWindow is how many bytes of the outcomes of one list are on their way at once.
const outcomeWindow = 4 << 20

// answer returns the payload of the response, and ends the use of gs. If the outcomes exceed one message, they go
// ahead in calls of their own, and the response has none. So the leader keeps nothing beyond the call that it serves.
func (gs *guests) answer(ctx context.Context) []byte {
	lists := gs.outcomeLists()
	spareGuests.put(gs.commands)
	gs.commands = nil
	if len(lists) == 1 {
		return lists[0]
	}
	largest := len(slices.MaxFunc(lists, func(a, b []byte) int { return len(a) - len(b) }))
	calls := max(1, outcomeWindow/largest)
	var sent []*outcome[proto.Result]
	for share := range slices.Chunk(lists, (len(lists)+calls-1)/calls) {
		sent = append(sent, newOutcome[proto.Result]())
		gs.replica.Begin(ctx, procedure.NewSendOutcomes(gs.from, share), sent[len(sent)-1].set)
	}
	for _, o := range sent {
		_, _ = o.get(gs.replica.env) // the member that lacks some outcomes reports them as unknown
	}
	return (&proto.OutcomeList{Ticket: gs.ticket}).Marshal()
}

// outcomeLists returns at least one encoded [proto.OutcomeList]. None is larger than a batch of entries, unless one outcome is.
func (gs *guests) outcomeLists() (lists [][]byte) {
	const typicalBytes = 16
	list := proto.OutcomeList{Ticket: gs.ticket, Outcomes: make([]byte, 0, typicalBytes*len(gs.commands))}
	for i := range gs.commands {
		g, before := &gs.commands[i], list
		if g.err == nil && len(g.result.Response) <= largeResponse {
			list.Outcomes = proto.AppendSuccess(list.Outcomes, g.result)
		} else {
			list.Outcomes = proto.AppendOutcome(list.Outcomes, gs.replica.commandResponse(gs.keptFrom, g.result, g.err))
		}
		if i > 0 && len(list.Outcomes) > gs.replica.settings.Core.MaxBatchBytes {
			lists = append(lists, before.Marshal())
			list.First, list.Outcomes = uint64(i), slices.Delete(list.Outcomes, 0, len(before.Outcomes))
		}
	}
	return append(lists, list.Marshal())
}
