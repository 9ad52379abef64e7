package driver

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/fitness"
	proto "github.com/raft/raft/internal/proto"
)

// Reads: the driver's part. It tracks the callers that wait for them. On the leader many reads
// share one round of heartbeats, and on other members one question to the leader. While one is
// under way, the next batch gathers.

// ReadWait is a caller that waits for a read, or a group of them. It is also the event that starts
// the read.
type ReadWait struct {
	Done
	Options   proto.ReadOptions
	Notify    func() // called if the read is slow; may be nil
	remote    bool   // from another member, which itself waits until it has applied the index
	Forwarded bool   // a leader has reported that MinIndex is committed
	OfLog     bool   // its caller needs no state, so a witness takes it too
	Others    int    // how many more readers it stands for; only the loop uses it once it has the read

	// Guarded by the inbox's mu.
	Dequeued  bool // the loop has it
	Cancelled bool // before the loop had it
}

// ReadCancelled reports that a caller has stopped waiting for a read.
type ReadCancelled struct{ Wait *ReadWait }

// readBatch holds reads that the same round or question confirms.
type readBatch struct {
	round   uint64          // on a leader: the first round that confirms them
	index   proto.Index     // on a leader: what they must see; 0: the commit index, once the leader knows it
	since   time.Duration   // they see all that was committed then: when the first one came, or the question left
	level   proto.ReadLevel // the strictest one among them
	waiting []*ReadWait
}

// freshness says how recent this member's state is, by the last confirmed read. Once the member has
// applied index, it has everything that was committed at that time.
type freshness struct {
	known bool
	at    time.Duration
	index proto.Index
}

func (f *freshness) renew(at time.Duration, index proto.Index) {
	if !f.known || at > f.at {
		*f = freshness{true, at, index}
	}
}

// renew records what a confirmed read of a level has established. This holds for weaker levels too.
// What rests on a clock does not count for reads that must not rely on one.
func (r *reads) renew(level proto.ReadLevel, at time.Duration, index proto.Index) {
	for weaker := range min(level, proto.ReadConfirmed) + 1 {
		r.fresh[weaker].renew(at, index)
	}
}

// appliedWait is a read that waits until this node has applied an entry.
type appliedWait struct {
	index    proto.Index
	wait     *ReadWait
	promised proto.Index // a leader has said that this entry is committed, and has to deliver it
}

// reads holds the reads that wait in a driver.
type reads struct {
	term       proto.Term            // in which the batches are to be confirmed
	leader     proto.NodeID          // which is to confirm them
	batches    []readBatch           // in order; all but the last have begun
	call       *proto.ForwardRequest // the question about the first batch, if another node leads
	applies    []appliedWait
	delivery   delivery
	count      int                        // of all readers that wait
	unnotified bool                       // some of them may not know that their reads are slow
	notifyAt   time.Duration              // when they are notified; 0: not set yet
	spare      []*ReadWait                // the emptied slice of the last confirmed batch
	cancelled  map[*ReadWait]int          // how many callers of each have stopped waiting
	fresh      [proto.ReadLocal]freshness // by level, from reads of that level or a stricter one
}

// MaxReads is how many reads may wait before the driver refuses more. It also bounds the reads that
// gather in the inbox, and the readers of each group there.
const MaxReads = 1 << 16

// ReadDelay is how long reads wait before their callers are notified that they are slow. A round of
// heartbeats takes far less.
const ReadDelay = 5 * time.Millisecond

// ErrTooManyReads refuses a read beyond MaxReads.
var ErrTooManyReads = fmt.Errorf("%w: %d reads are waiting", proto.ErrOverloaded, MaxReads)

// handleRead starts a read.
func (d *Driver) handleRead(now time.Duration, w *ReadWait) {
	c, r, o := d.core, &d.reads, w.Options
	d.endStaleReads()
	fresh := r.fresh[min(o.Level, proto.ReadConfirmed)]
	switch {
	case c.IsWitness() && !w.remote && !w.OfLog:
		d.endWait(w.Done, 0, d.refusalOfWitness())
	case r.count >= MaxReads:
		d.endWait(w.Done, 0, ErrTooManyReads)
	case o.Level == proto.ReadLocal:
		d.awaitApplied(w, 0)
	case fresh.known && o.MaxStaleness > 0 && now-fresh.at <= o.MaxStaleness:
		d.awaitApplied(w, fresh.index)
	case d.servingLeader() == "" && !d.holdsCalls:
		d.noteCallerWithoutLeader(now)
		d.endWait(w.Done, 0, d.notLeader())
	case o.Level == proto.ReadLinearizable && c.HoldsLease(now):
		r.renew(proto.ReadLinearizable, now, c.Commit())
		d.awaitApplied(w, c.Commit())
	default:
		d.gather(now, w)
	}
}

// gather adds a read to the batch that has not begun, or to a new one.
func (d *Driver) gather(now time.Duration, w *ReadWait) {
	c, r := d.core, &d.reads
	index, known := c.ReadIndex()
	if !known || d.holdsCalls {
		index = 0
	}
	if d.lastHasBegun() {
		r.term, r.leader = c.Term(), c.Leader()
		r.batches = append(r.batches, readBatch{round: c.Round() + 1, since: now, waiting: r.spare})
		r.spare = nil
	}
	b := &r.batches[len(r.batches)-1]
	b.index = index // later than the first ones need, which does no harm
	b.level = max(b.level, w.Options.Level)
	b.waiting = append(b.waiting, w)
	r.count += 1 + w.Others
	r.unnotified = true
}

// WantsReads reports whether a read that comes now would share a round or a question that has not
// begun, or needs neither. Otherwise reads stay in the inbox while a round or a question is under
// way, and share the next one.
func (d *Driver) WantsReads() bool {
	return len(d.reads.batches) == 0 || !d.lastHasBegun() || d.core.Settings().Lease > 0
}

// lastHasBegun reports whether the last batch takes no more reads, or there is no batch.
func (d *Driver) lastHasBegun() bool {
	n := len(d.reads.batches)
	if n == 0 || d.core.Role() == proto.Leader {
		return n == 0 || d.reads.batches[n-1].round <= d.core.Round()
	}
	return n == 1 && d.reads.call != nil
}

// advanceReads ends the reads that events have decided, and starts the next round or question if
// reads wait for it.
func (d *Driver) advanceReads(now time.Duration) {
	d.endStaleReads()
	d.forgetCancelled()
	if d.core.Role() == proto.Leader {
		d.advanceRounds(now)
	} else {
		d.askLeader(now)
	}
	d.finishAppliedReads()
	d.endReadsWithoutSpace(now)
	d.endStrandedReads(now)
	d.notifySlowReaders(now)
}

// notifySlowReaders notifies all waiting readers once one of them has waited for ReadDelay. It
// includes those that have just come, because to track the time of each would cost more.
func (d *Driver) notifySlowReaders(now time.Duration) {
	r := &d.reads
	if r.count == 0 || !r.unnotified {
		r.unnotified, r.notifyAt = false, 0
		return
	}
	if r.notifyAt == 0 {
		r.notifyAt = now + ReadDelay
	}
	if now < r.notifyAt {
		return
	}
	r.unnotified, r.notifyAt = false, 0
	for _, b := range r.batches {
		for _, w := range b.waiting {
			d.notify(w)
		}
	}
	for _, a := range r.applies {
		d.notify(a.wait)
	}
}

// notify queues the notification that a read is slow, if the reader wants one.
func (d *Driver) notify(w *ReadWait) {
	if w.Notify != nil {
		d.work.SlowReadNotifiers = append(d.work.SlowReadNotifiers, w.Notify)
	}
}

// advanceRounds ends a leader's reads whose round is confirmed, and starts the next round.
func (d *Driver) advanceRounds(now time.Duration) {
	c, r := d.core, &d.reads
	if len(r.batches) == 0 {
		return
	}
	confirmed := c.ConfirmedRound()
	for len(r.batches) > 0 && r.batches[0].round <= confirmed {
		index, known := c.ReadIndex()
		if !known {
			return
		}
		b := r.dequeue()
		b.level = proto.ReadConfirmed // a round is good for every level
		d.confirm(b, cmp.Or(b.index, index))
	}
	if len(r.batches) == 1 && r.batches[0].round > c.Round() {
		d.step(now, core.RoundRequested{})
	}
}

// dequeue removes the first batch and returns it.
func (r *reads) dequeue() readBatch {
	b := r.batches[0]
	r.batches = slices.Delete(r.batches, 0, 1)
	for _, w := range b.waiting {
		r.count -= 1 + w.Others
	}
	return b
}

// askLeader asks the leader about the first batch, unless that question is under way.
func (d *Driver) askLeader(now time.Duration) {
	c, r := d.core, &d.reads
	if len(r.batches) == 0 || r.call != nil || d.holdsCalls {
		return
	}
	b := &r.batches[0]
	b.since, r.call = now, d.readRequest(b.level)
	d.work.Requests = append(d.work.Requests,
		core.Request{To: c.Leader(), Message: r.call, Term: c.Term(), Timeout: 2 * c.ElectionTimeout()})
}

// handleForward answers another member's read. For a command it only says whether this node leads,
// so that Node.HandleForward can propose it here.
func (d *Driver) handleForward(now time.Duration, r *proto.ForwardRequest, respond proto.Responder) {
	answer := func(response *proto.ForwardResponse) {
		d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Response: response})
	}
	if d.core.Role() == proto.Leader && r.Kind != proto.ForwardChecksum && r.Kind != proto.ForwardStatus && r.Kind != proto.ForwardOutcomes {
		d.expectWaiters(now, r.From)
	}
	switch {
	case r.Kind == proto.ForwardChecksum:
		d.handleChecksum(now, r, respond)
	case r.Kind == proto.ForwardStatus, r.Kind == proto.ForwardOutcomes:
		answer(new(proto.ForwardResponse))
	case !proto.IsKnownCall(r.Kind):
		err := fmt.Errorf("%w: node %s does not serve forwarded calls of kind %d", proto.ErrUnsupported, d.core.ID(), r.Kind)
		d.work.Replies = append(d.work.Replies, core.Reply{Respond: respond, Err: err})
	case !d.serves():
		answer(proto.NewForwardResponse(proto.Result{}, d.notLeader()))
	case r.Kind == proto.ForwardReadIndex && d.core.ConfirmsItself(r):
		answer(&proto.ForwardResponse{Index: d.core.Commit()})
	case r.Kind == proto.ForwardReadIndex:
		d.handleRead(now, &ReadWait{Options: readOptionsIn(r), remote: true, Done: func(index proto.Index, err error) {
			respond(proto.NewForwardResponse(proto.Result{Index: index}, err), nil)
		}})
	default:
		answer(new(proto.ForwardResponse))
	}
}

// readRequest asks a leader what reads of a level must see.
func (d *Driver) readRequest(level proto.ReadLevel) *proto.ForwardRequest {
	c := d.core
	return &proto.ForwardRequest{Header: c.Header(c.Leader(), c.LeaderIncarnation()), Kind: proto.ForwardReadIndex, Payload: []byte{byte(level)},
		SenderTerm: c.Term()}
}

// readOptionsIn returns the options that a request names. An unknown level counts as ReadConfirmed,
// the strictest one.
func readOptionsIn(r *proto.ForwardRequest) proto.ReadOptions {
	if len(r.Payload) == 1 && proto.ReadLevel(r.Payload[0]) == proto.ReadLinearizable {
		return proto.ReadOptions{}
	}
	return proto.ReadOptions{Level: proto.ReadConfirmed}
}

// handleForwardAnswer ends or continues the reads that the leader was asked about.
func (d *Driver) handleForwardAnswer(call *proto.ForwardRequest, e *core.ResponseReceived) {
	r := &d.reads
	if r.call == nil || r.call != call {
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
		d.confirm(b, result.Index)
		return
	}
	if !errors.Is(err, proto.ErrNotAccepted) {
		err = fmt.Errorf("%w: leader %s did not confirm the read: %s", proto.ErrNotAccepted, e.From, proto.ErrorText(err))
	}
	for _, w := range b.waiting {
		d.endWait(w.Done, 0, err)
	}
}

// confirm records that the reads of a batch must see everything up to index. They end once that is
// applied here.
func (d *Driver) confirm(b readBatch, index proto.Index) {
	r := &d.reads
	r.renew(b.level, b.since, index)
	d.work.Outcomes = slices.Grow(d.work.Outcomes, len(b.waiting))
	d.work.ReadersSince = b.since
	for _, w := range b.waiting {
		d.work.Readers += 1 + w.Others
		d.awaitApplied(w, index)
	}
	r.spare = cleared(b.waiting)
}

// awaitApplied ends a read once this node has applied index, and the entry that the reader names. A
// read from another member ends at once.
func (d *Driver) awaitApplied(w *ReadWait, index proto.Index) {
	r := &d.reads
	promised := index
	index = max(index, w.Options.MinIndex)
	if w.Forwarded {
		promised = index
	}
	if w.remote {
		d.endWait(w.Done, index, nil)
		return
	}
	if index <= d.applied && !d.hidesState() {
		d.answerRead(w)
		return
	}
	at, _ := slices.BinarySearchFunc(r.applies, index, func(a appliedWait, index proto.Index) int {
		return cmp.Or(cmp.Compare(a.index, index), -1) // after those of the same index
	})
	r.applies = slices.Insert(r.applies, at, appliedWait{index: index, wait: w, promised: promised})
	r.delivery.promised = max(r.delivery.promised, promised)
	r.count += 1 + w.Others
	r.unnotified = true
}

// answerRead ends a read whose entries are applied. A diverged node refuses it only here, so that the refusal also covers the
// reads that began before the finding, and tells a start or a backup that the state is current.
func (d *Driver) answerRead(w *ReadWait) {
	if err := d.refusalOfAnswers(); err != nil && !w.OfLog {
		d.endWait(w.Done, 0, err)
		return
	}
	d.endWait(w.Done, d.applied, nil)
}

// finishAppliedReads ends the reads whose entries are applied.
func (d *Driver) finishAppliedReads() {
	r := &d.reads
	ready := 0
	for ready < len(r.applies) && r.applies[ready].index <= d.applied && !d.hidesState() {
		w := r.applies[ready].wait
		d.answerRead(w)
		r.count -= 1 + w.Others
		ready++
	}
	r.applies = slices.Delete(r.applies, 0, ready)
}

// delivery follows the entries that leaders have promised to readers, on their way to this node.
type delivery struct {
	promised proto.Index   // the last one
	commit   proto.Index   // this node's commit index at the last check
	received uint64        // the most bytes of a snapshot that it has had since; a transfer may begin again forever
	movedAt  time.Duration // when one of these two last grew, or nothing was promised
}

func (v *delivery) update(now time.Duration, c *core.Core) {
	if c.Commit() > v.commit || c.Commit() >= v.promised {
		v.commit, v.received, v.movedAt = c.Commit(), 0, now
	}
	if t := c.Incoming(); t != nil && t.Next() > v.received {
		v.received, v.movedAt = t.Next(), now
	}
}

// endStrandedReads ends the waits for entries that a leader has promised and does not deliver. No leader
// has been heard for 10 election timeouts, which leaves time for an election, or nothing of use arrives.
func (d *Driver) endStrandedReads(now time.Duration) {
	c, r := d.core, &d.reads
	var err error
	r.delivery.update(now, c)
	switch {
	case c.Commit() >= r.delivery.promised:
		return
	case c.Leader() == "" && now >= c.LeaderHeardAt()+10*c.ElectionTimeout():
		err = d.notLeader()
	case now >= r.delivery.movedAt+fitness.StallTimeouts*c.ElectionTimeout():
		err = fmt.Errorf("%w: committed entries do not reach node %s", proto.ErrNotAccepted, c.ID())
	default:
		return
	}
	r.delivery.promised = 0
	r.applies = slices.DeleteFunc(r.applies, func(a appliedWait) bool {
		isStranded := a.promised > c.Commit()
		if isStranded {
			d.endWait(a.wait.Done, 0, err)
			r.count -= 1 + a.wait.Others
		}
		return isStranded
	})
}

// endStaleReads ends the reads that another leader was to confirm, or the same one in another term.
func (d *Driver) endStaleReads() {
	c, r := d.core, &d.reads
	if r.leader == "" && (d.holdsCalls || c.Role() == proto.Leader) { // they were held until this node leads
		r.term, r.leader = c.Term(), c.Leader()
		return
	}
	if len(r.batches) > 0 && (r.term != c.Term() || r.leader != c.Leader() || r.leader == "") {
		d.endUnconfirmed(d.notLeader())
	}
}

// holdForNextTerm lets the first round of this node's next term confirm the reads that wait for it as a leader.
func (r *reads) holdForNextTerm() {
	r.leader = ""
	for i := range r.batches {
		r.batches[i].round, r.batches[i].index = 1, 0
	}
}

func (d *Driver) endUnconfirmed(err error) {
	r := &d.reads
	for len(r.batches) > 0 {
		for _, w := range r.dequeue().waiting {
			d.endWait(w.Done, 0, err)
		}
	}
	r.batches, r.call = nil, nil
}

// endReads ends all reads of a node that stops.
func (d *Driver) endReads(err error) {
	d.endUnconfirmed(err)
	for _, a := range d.reads.applies {
		d.endWait(a.wait.Done, 0, err)
	}
	d.reads.applies, d.reads.count = nil, 0
}

func (d *Driver) handleReadCancelled(e ReadCancelled) {
	if d.reads.cancelled == nil {
		d.reads.cancelled = map[*ReadWait]int{}
	}
	d.reads.cancelled[e.Wait]++
}

// forgetCancelled removes all cancelled reads together, because many may be cancelled at the same
// moment.
func (d *Driver) forgetCancelled() {
	r := &d.reads
	if len(r.cancelled) == 0 {
		return
	}
	isCancelled := func(w *ReadWait) bool {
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

func (d *Driver) addReadNeed(n *need) {
	n.wakeAt(d.reads.notifyAt)
	n.needsFollowers = n.needsFollowers || len(d.reads.batches) > 0
	n.hasWork = n.hasWork || len(d.resolutions) > 0
}
