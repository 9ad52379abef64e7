package reading

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// How reads learn what they must see (thesis §6.4).

// batch holds reads that the same round or question confirms.
type batch struct {
	round   uint64          // on a leader: the first round that confirms them
	index   proto.Index     // on a leader: what they must see; 0: the commit index, once the leader knows it
	since   time.Duration   // they see all that was committed then: when the first one came, or the question left
	level   proto.ReadLevel // the strictest one among them
	waiting []*Wait
}

// freshness says how recent this member's state is, by the last confirmed read. Once the member has
// applied index, it has everything that was committed at that time.
type freshness struct {
	known bool
	at    time.Duration
	index proto.Index
}

// renew records what a confirmed read of a level has established. This holds for weaker levels too.
// What rests on a clock does not count for reads that must not rely on one.
func (r *Reads) renew(level proto.ReadLevel, at time.Duration, index proto.Index) {
	for weaker := range min(level, proto.ReadConfirmed) + 1 {
		if f := &r.fresh[weaker]; !f.known || at > f.at {
			*f = freshness{true, at, index}
		}
	}
}

// gather adds a read to the batch that has not begun, or to a new one.
func (r *Reads) gather(t *part.Turn, w *Wait) {
	index, known := t.ReadIndex()
	if !known || t.HoldsCalls {
		index = 0
	}
	if r.lastHasBegun(t) {
		r.term, r.leader = t.Term(), t.Leader()
		r.batches = append(r.batches, batch{round: t.Round() + 1, since: t.Now, waiting: r.spare})
		r.spare = nil
	}
	b := &r.batches[len(r.batches)-1]
	b.index = index // later than the first ones need, which does no harm
	b.level = max(b.level, w.Options.Level)
	b.waiting = append(b.waiting, w)
	r.count += 1 + w.Others
	r.unnotified = true
}

// WantsMore reports whether a read that comes now would share a round or a question that has not
// begun, or needs neither. Otherwise reads stay in the inbox while a round or a question is under
// way, and share the next one.
func (r *Reads) WantsMore(t *part.Turn) bool {
	return len(r.batches) == 0 || !r.lastHasBegun(t) || t.Settings().Lease > 0
}

// lastHasBegun reports whether the last batch takes no more reads, or there is no batch.
func (r *Reads) lastHasBegun(t *part.Turn) bool {
	n := len(r.batches)
	if n == 0 || t.Leads() {
		return n == 0 || r.batches[n-1].round <= t.Round()
	}
	return n == 1 && r.call != nil
}

// advanceRounds ends a leader's reads whose round is confirmed, and reports whether the next round is due.
func (r *Reads) advanceRounds(f Facts) bool {
	if len(r.batches) == 0 {
		return false
	}
	confirmed := f.ConfirmedRound()
	for len(r.batches) > 0 && r.batches[0].round <= confirmed {
		index, known := f.ReadIndex()
		if !known {
			return false
		}
		b := r.dequeue()
		b.level = proto.ReadConfirmed // a round is good for every level
		r.confirm(f, b, cmp.Or(b.index, index))
	}
	return len(r.batches) == 1 && r.batches[0].round > f.Round()
}

// dequeue removes the first batch and returns it.
func (r *Reads) dequeue() batch {
	b := r.batches[0]
	r.batches = slices.Delete(r.batches, 0, 1)
	for _, w := range b.waiting {
		r.count -= 1 + w.Others
	}
	return b
}

// askLeader asks the leader about the first batch, unless that question is under way.
func (r *Reads) askLeader(t *part.Turn) {
	if len(r.batches) == 0 || r.call != nil || t.HoldsCalls {
		return
	}
	b := &r.batches[0]
	b.since = t.Now
	r.call = &proto.ForwardRequest{Header: t.Header(t.Leader(), t.LeaderIncarnation()), Kind: proto.ForwardReadIndex, Payload: []byte{byte(b.level)}, SenderTerm: t.Term()}
	t.Ask(t.Leader(), r.call, 2*t.ElectionTimeout())
}

// Serve answers that question on a leader. An unknown level counts as ReadConfirmed, the strictest one.
func (r *Reads) Serve(f Facts, question *proto.ForwardRequest, respond proto.Responder) {
	if f.ConfirmsItself(question) {
		f.Answer(respond, &proto.ForwardResponse{Index: f.Commit()}, nil)
		return
	}
	level := proto.ReadConfirmed
	if len(question.Payload) == 1 && proto.ReadLevel(question.Payload[0]) == proto.ReadLinearizable {
		level = proto.ReadLinearizable
	}
	r.Start(f, &Wait{Options: proto.ReadOptions{Level: level}, remote: true, Done: func(index proto.Index, err error) {
		respond(proto.NewForwardResponse(proto.Result{Index: index}, err), nil)
	}})
}

// Answered ends or continues the reads that the leader was asked about.
func (r *Reads) Answered(f Facts, question *proto.ForwardRequest, e *core.ResponseReceived) {
	if r.call == nil || r.call != question {
		return // the reads have ended since
	}
	b := r.dequeue()
	r.call = nil
	var result proto.Result
	err := e.Err
	if response, ok := e.Response.(*proto.ForwardResponse); ok {
		result, err = proto.ForwardedOutcome(response, e.From)
	}
	if err == nil {
		r.confirm(f, b, result.Index)
		return
	}
	if !errors.Is(err, proto.ErrNotAccepted) {
		err = fmt.Errorf("%w: leader %s did not confirm the read: %s", proto.ErrNotAccepted, e.From, proto.ErrorText(err))
	}
	for _, w := range b.waiting {
		f.End(w.Done, 0, err)
	}
}

// confirm records that the reads of a batch must see everything up to index. They end once that is applied here.
func (r *Reads) confirm(f Facts, b batch, index proto.Index) {
	r.renew(b.level, b.since, index)
	f.Outcomes = slices.Grow(f.Outcomes, len(b.waiting))
	r.report.ReadersSince = b.since
	for _, w := range b.waiting {
		r.report.Readers += 1 + w.Others
		r.awaitApplied(f, w, index)
	}
	r.spare = part.Cleared(b.waiting)
}

// endStale ends the reads that another leader was to confirm, or the same one in another term.
func (r *Reads) endStale(t *part.Turn) {
	if r.leader == "" && (t.HoldsCalls || t.Leads()) { // they were held until this node leads
		r.term, r.leader = t.Term(), t.Leader()
		return
	}
	if len(r.batches) > 0 && (r.term != t.Term() || r.leader != t.Leader() || r.leader == "") {
		r.endUnconfirmed(t, t.NotLeader())
	}
}

// HoldForNextTerm lets the first round of this node's next term confirm the reads that wait for it as a leader.
func (r *Reads) HoldForNextTerm() {
	r.leader = ""
	for i := range r.batches {
		r.batches[i].round, r.batches[i].index = 1, 0
	}
}

func (r *Reads) endUnconfirmed(t *part.Turn, err error) {
	for len(r.batches) > 0 {
		for _, w := range r.dequeue().waiting {
			t.End(w.Done, 0, err)
		}
	}
	r.batches, r.call = nil, nil
}
