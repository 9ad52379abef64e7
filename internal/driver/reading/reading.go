// Package reading tracks the callers that wait for reads, or for the outcome of an entry. On the leader many reads share one round
// of heartbeats, and on other members one question to the leader. While one is under way, the next batch gathers.
package reading

import (
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/part"
	proto "github.com/raft/raft/internal/proto"
)

// Wait is a caller that waits for a read, or a group of them. It is also the event that starts the read.
type Wait struct {
	part.Done
	Options   proto.ReadOptions
	Notify    func() // called if the read is slow; may be nil
	remote    bool   // from another member, which itself waits until it has applied the index
	Forwarded bool   // a leader has reported that MinIndex is committed
	Bytes     int    // with Forwarded: of the commands, which have to come back to this node
	OfLog     bool   // its caller needs no state, so a witness takes it too
	Others    int    // how many more readers it stands for; only the loop uses it once it has the read

	// Guarded by the inbox's mu.
	Dequeued  bool // the loop has it
	Cancelled bool // before the loop had it
}

// Cancelled reports that a caller has stopped waiting for a read.
type Cancelled struct{ Wait *Wait }

func (*Wait) IsEvent()     {}
func (Cancelled) IsEvent() {}

// Facts are what reads depend on.
type Facts struct {
	*part.Turn
	HidesState bool  // readers must wait, whatever is applied
	Refusal    error // why this node answers none, or nil
	IsFull     bool  // its disk has been for long
}

// Reads holds the reads that wait.
type Reads struct {
	term       proto.Term            // in which the batches are to be confirmed
	leader     proto.NodeID          // which is to confirm them
	batches    []batch               // in order; all but the last have begun
	call       *proto.ForwardRequest // the question about the first batch, if another node leads
	applies    []appliedWait
	delivery   delivery
	count      int                        // of all readers that wait
	unnotified bool                       // some of them may not know that their reads are slow
	notifyAt   time.Duration              // when they are notified; 0: not set yet
	spare      []*Wait                    // the emptied slice of the last confirmed batch
	cancelled  map[*Wait]int              // how many callers of each have stopped waiting
	fresh      [proto.ReadLocal]freshness // by level, from reads of that level or a stricter one

	resolutions []*Resolution
	report      Report
}

// Report is what a turn has for readers, beside their outcomes.
type Report struct {
	SlowReadNotifiers []func() // notify readers that their reads are slow
	SlowReads         bool     // notify the readers that gather in the inbox too, because no timer runs for them

	Readers      int           // how many were confirmed, for Metrics
	ReadersSince time.Duration // when they began to wait
}

// MaxReads is how many reads may wait before more are refused. It also bounds the reads that
// gather in the inbox, and the readers of each group there.
const MaxReads = 1 << 16

// Delay is how long reads wait before their callers are notified that they are slow. A round of
// heartbeats takes far less.
const Delay = 5 * time.Millisecond

// ErrTooMany refuses a read beyond MaxReads.
var ErrTooMany = fmt.Errorf("%w: %d reads are waiting", proto.ErrOverloaded, MaxReads)

// Start starts a read, and reports whether it has failed for lack of a leader.
func (r *Reads) Start(f Facts, w *Wait) (lacksLeader bool) {
	r.endStale(f.Turn)
	o := w.Options
	switch fresh := r.fresh[min(o.Level, proto.ReadConfirmed)]; {
	case f.IsWitness() && !w.remote && !w.OfLog:
		f.End(w.Done, 0, f.RefusalOfWitness())
	case r.count >= MaxReads:
		f.End(w.Done, 0, ErrTooMany)
	case o.Level == proto.ReadLocal:
		r.awaitApplied(f, w, 0)
	case fresh.known && o.MaxStaleness > 0 && f.Now-fresh.at <= o.MaxStaleness:
		r.awaitApplied(f, w, fresh.index)
	case f.ServingLeader() == "" && !f.HoldsCalls:
		f.End(w.Done, 0, f.NotLeader())
		return true
	case o.Level == proto.ReadLinearizable && f.HoldsLease(f.Now):
		r.renew(proto.ReadLinearizable, f.Now, f.Commit())
		r.awaitApplied(f, w, f.Commit())
	default:
		r.gather(f.Turn, w)
	}
	return false
}

// Advance ends the reads that events have decided, and asks the leader if reads wait for that. It reports whether they
// wait for this leader's next round.
func (r *Reads) Advance(f Facts) (wantsRound bool) {
	r.endStale(f.Turn)
	r.forgetCancelled()
	if f.Leads() {
		wantsRound = r.advanceRounds(f)
	} else {
		r.askLeader(f.Turn)
	}
	r.finishApplied(f)
	r.delivery.update(f.Turn)
	r.endWithoutSpace(f)
	r.endStranded(f.Turn)
	r.notifySlow(f.Now)
	return wantsRound
}

// notifySlow notifies all waiting readers once one of them has waited for Delay. It
// includes those that have just come, because to track the time of each would cost more.
func (r *Reads) notifySlow(now time.Duration) {
	if r.count == 0 || !r.unnotified {
		r.unnotified, r.notifyAt = false, 0
		return
	}
	if r.notifyAt == 0 {
		r.notifyAt = now + Delay
	}
	if now < r.notifyAt {
		return
	}
	r.unnotified, r.notifyAt = false, 0
	notify := func(w *Wait) {
		if w.Notify != nil {
			r.report.SlowReadNotifiers = append(r.report.SlowReadNotifiers, w.Notify)
		}
	}
	for _, b := range r.batches {
		for _, w := range b.waiting {
			notify(w)
		}
	}
	for _, a := range r.applies {
		notify(a.wait)
	}
}

// TakeReport ends a turn.
func (r *Reads) TakeReport(t *part.Turn) (report Report) {
	report, r.report = r.report, Report{}
	report.SlowReads = r.notifyAt == 0 && !r.WantsMore(t)
	return report
}

// Cancel records that a caller has stopped waiting.
func (r *Reads) Cancel(w *Wait) { part.Put(&r.cancelled, w, r.cancelled[w]+1) }

// forgetCancelled removes all cancelled reads together, because many may be cancelled at the same moment.
func (r *Reads) forgetCancelled() {
	if len(r.cancelled) == 0 {
		return
	}
	isCancelled := func(w *Wait) bool {
		n := r.cancelled[w]
		r.count -= n
		w.Others -= n
		return w.Others < 0
	}
	for i, b := range r.batches {
		r.batches[i].waiting = slices.DeleteFunc(b.waiting, isCancelled)
	}
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool { return isCancelled(a.wait) })
	r.cancelled = nil
}

// IsEmpty reports whether nothing is kept for a reader.
func (r *Reads) IsEmpty() bool { return r.count == 0 && len(r.cancelled) == 0 }

// Stop ends all waits.
func (r *Reads) Stop(t *part.Turn, err error) {
	r.endUnconfirmed(t, err)
	r.endApplies(t, func(appliedWait) (bool, proto.Index, error) { return true, 0, err })
	for _, one := range r.resolutions {
		t.End(one.Done, 0, err)
	}
	r.resolutions = nil
}

// AddNeed adds what the readers wait for.
func (r *Reads) AddNeed(n *part.Need) {
	n.WakeAt(r.notifyAt)
	n.HasCallers = n.HasCallers || r.count+len(r.resolutions) > 0
	n.NeedsFollowers = n.NeedsFollowers || len(r.batches) > 0
	n.HasWork = n.HasWork || len(r.resolutions) > 0
}
