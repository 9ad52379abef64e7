package raft

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/raft/raft/internal/snapshot"
)

// loop is the only owner of the driver, on one goroutine. It moves batches between the driver and
// the other goroutines, and decides nothing. The others leave events in the inbox.
type loop struct {
	node    *Node
	driver  *driver
	start   time.Time // when the driver's clock was 0
	ctx     context.Context
	cancel  context.CancelFunc
	senders map[NodeID]*sender
	saves   chan *SaveBatch // one at a time
	applies chan *applyTask // one at a time
	chunks  chan snapshotChunk

	needless chan Index // see [errands]; only the latest one counts

	snapshots   *SnapshotStore          // those of the storage, which may be busy when it is asked again
	outdate     context.CancelCauseFunc // ends the last view that is being written
	books       chan addressBook        // the newest one, until the transport has it
	applier     *applier
	stopped     atomic.Bool // tells the applier to leave the rest of its task
	stopApplier func()      // sets stopped, and ends a restore

	turnMeter turnMeter
	inboxAge  time.Duration // the time on the inbox's clock when the driver's was 0

	alarm   *time.Timer   // wakes the loop
	alarmAt time.Duration // when it does, at the driver's deadline or before

	watched  Term // whose leader the transport watches; 0: none
	endWatch context.CancelFunc

	newBook     chan struct{}  // requests wait until this is closed; nil: they need not
	published   Leadership     // what the watchers know
	fingerprint [16]byte       // of the cluster, as the snapshot store knows it
	group       sync.WaitGroup // all goroutines of the node
}

func newLoop(n *Node, d *driver, start time.Time) *loop {
	if n.lease.start.IsZero() { // the clock goes on after a repair
		n.lease.start = start
	}
	l := &loop{
		node: n, driver: d, start: n.lease.start, alarmAt: start.Sub(n.lease.start),
		senders:     map[NodeID]*sender{},
		saves:       make(chan *SaveBatch, 1),
		applies:     make(chan *applyTask, 1),
		chunks:      make(chan snapshotChunk, maxChunks),
		needless:    make(chan Index, 1),
		books:       make(chan addressBook, 1),
		snapshots:   n.storage.Snapshots(),
		fingerprint: d.core.settings.fingerprint,
		outdate:     func(error) {},
		endWatch:    func() {},
	}
	l.turnMeter, l.inboxAge = turnMeter{meters: &n.meters, leaderSince: l.alarmAt}, l.start.Sub(n.inbox.made)
	l.ctx, l.cancel = context.WithCancel(context.Background())
	applying, cancel := context.WithCancel(context.Background())
	l.stopApplier = func() { l.stopped.Store(true); cancel() }
	l.applier = newApplier(applying, n.machine, n.sessions, n.storage, d.settings.maxApplyBytes, l.report, &l.stopped)
	l.applier.kept, l.applier.reached = d.kept, d.reached()
	l.alarm = time.AfterFunc(n.config.HeartbeatInterval, n.inbox.signal) // the first turn sets it anew
	n.inbox.signal()
	return l
}

func (l *loop) now() time.Duration { return time.Since(l.start) }

// run serves until the node must stop, and returns why. By then all waits have ended, and so have
// all goroutines.
func (l *loop) run(ctx context.Context) error {
	l.group.Go(l.write)
	l.group.Go(l.apply)
	l.group.Go(l.receive)
	l.group.Go(l.updatePeers)
	l.identify()
	_, nextPass := l.node.scrubber.Last()
	l.group.Go(l.scrub)
	l.group.Go(l.watchLog)
	l.group.Go(func() {
		if t := l.node.repair.ticket; t != nil && !l.node.comeBack(l.ctx, t) {
			return
		}
		if l.node.config.Repair {
			l.group.Go(func() { l.watchFiles(nextPass) })
		}
		l.node.enroll(l.ctx)
	})
	cause := l.serve(ctx)
	if l.node.config.Repair && isDamage(cause) {
		return l.leaveDisk(ctx, cause)
	}
	l.shutDown(cause)
	return cause
}

// serve runs the loop until the node must stop. Each turn takes everything that waits, steps the
// driver with it, and carries out the resulting work once.
func (l *loop) serve(ctx context.Context) error {
	defer context.AfterFunc(ctx, l.node.inbox.signal)()
	defer l.alarm.Stop()
	var events []any
	for range l.node.inbox.wake {
		runtime.Gosched() // callers that were just answered may leave more for this batch
		if ctx.Err() != nil || l.node.toStop.Load() {
			return nil // whatever else happened at the same moment
		}
		in := l.node.inbox.dequeue(events, l.driver.proposalRoom(), l.driver.wantsReads())
		now := l.now()
		if late := now - l.alarmAt; late > l.node.config.HeartbeatInterval/2 {
			in.events = slices.Insert(in.events, 0, any(stoodStill{late}))
		}
		work := in.advance(l.driver, now)
		l.node.lease.show(l.driver.leaseEnd(), l.driver.applied)
		l.observe(now, &in, &work)
		clear(in.events)
		events = in.events
		for _, answer := range in.asked {
			answer <- l.status(now)
		}
		if err := l.carryOut(work); err != nil {
			return err
		}
		l.driver.reuse(work)
		if in.hasMoreFor(l.driver) {
			l.node.inbox.signal()
		}
		l.setAlarm(now)
	}
	return nil
}

// status returns what the driver knows. Its AppliedIndex includes entries whose callers the applier
// has answered since.
func (l *loop) status(now time.Duration) Status {
	s := l.driver.statusWith(now, max(l.driver.applied, Index(l.applier.answered.Load())), shortageOf(l.node.storage))
	if s.Leader != "" {
		s.LeaderSince = l.start.Add(l.turnMeter.leaderSince)
	}
	return s
}

// setAlarm has the loop woken at the driver's deadline, or before. The deadline moves whenever this
// node hears from a leader, so the alarm is not reset each time.
func (l *loop) setAlarm(now time.Duration) {
	deadline := l.driver.deadline()
	if now < l.alarmAt && l.alarmAt <= deadline {
		return
	}
	l.alarmAt = deadline
	if wait := deadline - l.now(); wait > 0 {
		l.alarm.Reset(wait)
		return
	}
	l.node.inbox.signal() // a timer that is due at once can crash the race detector, see CONTRIBUTING.md
}

// carryOut hands work to the goroutines that do it.
func (l *loop) carryOut(w work) error {
	for _, note := range w.notes {
		l.logNote(note)
	}
	if w.failure != nil {
		sendReplies(w.replies)
		l.node.closeView(w.snapshot)
		w.replies = nil
		l.driver.work = w // for shutDown, which ends the rest
		return w.failure
	}
	l.identify()
	if w.peers != nil {
		l.updateBook(w.peers)
		l.forgetSenders(w.peers)
	}
	for _, id := range w.resets {
		l.sender(id).reset()
	}
	for _, r := range w.requests {
		l.send(r)
	}
	l.newBook = nil
	if w.save != nil {
		l.saves <- w.save
	}
	for _, r := range w.reads {
		l.read(r)
	}
	l.carryOutSnapshots(w)
	l.endWaits(w)
	sendReplies(w.replies)
	if w.apply != nil {
		l.applier.accept(w.apply)
		l.applies <- w.apply
	}
	failAll(w.failed, l.node.end)
	l.publish()
	l.watchLeader()
	return nil
}

// watchLeader has a TCP transport report the end of the leader's process, if the core can use that.
func (l *loop) watchLeader() {
	c := l.driver.core
	term, leader, disk := c.watchedTerm(), c.leader, c.leaderDisk
	if term == l.watched {
		return
	}
	l.watched = term
	l.endWatch()
	t := tcpIn(l.node.transport)
	if t == nil || term == 0 {
		return
	}
	ctx, cancel := context.WithCancel(l.ctx)
	l.endWatch = cancel
	l.group.Go(func() {
		for t.connections.AwaitEnd(ctx, string(leader), disk) { // after a false alarm the leader answers again
			l.node.inbox.post(leaderGone{term})
		}
	})
}

// addressBook says where other nodes listen.
type addressBook struct {
	peers map[NodeID]string
	seen  chan struct{} // closed once the transport has it
}

// updateBook has the transport told where other nodes listen. Only the requests of the same step
// wait for that.
func (l *loop) updateBook(peers map[NodeID]string) {
	book := addressBook{peers, make(chan struct{})}
	select {
	case outdated := <-l.books:
		book.seen = outdated.seen
	default:
	}
	l.books <- book
	l.newBook = book.seen
}

// updatePeers is the goroutine that tells the transport, because a user's transport may take long.
func (l *loop) updatePeers() {
	for book := range l.books {
		if l.ctx.Err() == nil {
			l.node.transport.UpdatePeers(book.peers)
			l.node.checkListening(book.peers)
		}
		close(book.seen)
	}
}

// identify tells other goroutines of the node which cluster it belongs to, who leads, and which
// kinds of entries all members understand.
func (l *loop) identify() {
	c := l.driver.core
	if c.settings.fingerprint != l.fingerprint {
		l.fingerprint = c.settings.fingerprint
		l.snapshots.join(l.fingerprint)
	}
	if common := uint32(c.commonKind()); common != l.node.commonKind.Load() {
		l.node.commonKind.Store(common)
	}
	if h := c.header(c.leader, c.leaderDisk); h != *l.node.identity.Load() {
		changed := h
		l.node.identity.Store(&changed)
	}
}

// carryOutSnapshots hands out the work on snapshots.
func (l *loop) carryOutSnapshots(w work) {
	if job := w.snapshot; job != nil { // captured by the closure instead of w, which would move to the heap each time
		ctx, outdate := context.WithCancelCause(l.ctx)
		l.outdate = outdate
		l.group.Go(func() {
			defer outdate(nil)
			l.writeSnapshot(ctx, *job)
		})
	}
	if w.apply != nil && w.apply.restore != (EntryID{}) {
		l.outdate(snapshot.ErrNotNewer) // the restore may need the place of the view
	}
	for _, peer := range w.closes {
		if raw := l.snapshots.detach(peer); raw != nil {
			l.closeSent(raw)
		}
	}
	for _, r := range w.snapshotReads {
		l.group.Go(func() {
			if chunk := l.snapshots.read(l.ctx, r); !l.resignsOver(chunk.err) {
				l.node.inbox.post(chunk)
			}
		})
	}
	if w.needless > 0 {
		select {
		case <-l.needless: // an older value is smaller
		default:
		}
		l.needless <- w.needless
	}
	for _, chunk := range w.chunks {
		select {
		case l.chunks <- chunk:
		default:
			chunk.respond(nil, fmt.Errorf("raft: node %s has %d chunks of snapshots to store already", l.node.config.ID, maxChunks))
		}
	}
}

// closeSent closes a snapshot that was being sent. If newer ones have replaced it, this frees its
// space, which may take long.
func (l *loop) closeSent(raw *snapshot.Raw) {
	l.group.Go(func() { _ = raw.Close() }) // it was only read
}

// endWaits ends all waits but those for proposals, and notifies readers whose reads are slow.
func (l *loop) endWaits(w work) {
	for _, notify := range w.notices { // first, because the last work of a failed node also ends these reads
		notify()
	}
	for _, o := range w.outcomes {
		o.done(o.index, o.err)
	}
	if w.slowReads {
		l.node.inbox.notifyReaders()
	}
}

// writeSnapshot writes a snapshot. If the view exits the goroutine, the snapshot counts as failed.
func (l *loop) writeSnapshot(ctx context.Context, job snapshotJob) {
	written := snapshotWritten{id: job.metadata.EntryID, err: errors.New("the view of the state machine ended the goroutine that it was called from")}
	defer func() { l.node.inbox.post(written) }()
	written = l.snapshots.write(ctx, job)
}

// maxChunks bounds the chunks that wait to be stored. A leader sends one at a time.
const maxChunks = 8

// receive is the goroutine that stores the chunks of snapshots.
func (l *loop) receive() {
	r := snapshotReceiver{store: l.snapshots}
	for {
		select {
		case upTo := <-l.needless:
			if err := r.giveUp(upTo); err != nil {
				l.node.log.Warn("could not remove what has arrived of a snapshot", zap.Error(err))
			}
		case chunk, more := <-l.chunks:
			if more {
				l.store(&r, chunk)
				continue
			}
			if err := r.close(); err != nil {
				l.node.log.Warn("could not keep what has arrived of a snapshot", zap.Error(err))
			}
			return
		}
	}
}

func (l *loop) store(r *snapshotReceiver, chunk snapshotChunk) {
	if l.stopped.Load() || !l.node.inbox.post(r.take(chunk)) {
		chunk.respond(nil, stoppedBy(l.node.config.ID, nil))
	}
}

func (l *loop) logNote(n note) {
	fields := []zap.Field{zap.String("because", n.fact), zap.Uint64("term", uint64(n.term))}
	if n.peer != "" {
		fields = append([]zap.Field{zap.String("peer", string(n.peer))}, fields...)
	}
	if err := shortageOf(l.node.storage); err != nil { // the core sees only that a write does not end
		fields = append(fields, zap.NamedError("disk", err))
	}
	level := zap.InfoLevel
	if n.isWarning {
		level = zap.WarnLevel
	}
	l.node.log.Log(level, n.action, fields...)
}

func sendReplies(replies []reply) {
	for _, r := range replies {
		if err, ok := r.response.(error); ok {
			r.respond(nil, err)
		} else {
			r.respond(r.response, nil)
		}
	}
}

// failAll ends waits with errors.
func failAll(runs []failedRun, end func(caller, error)) {
	for _, run := range runs {
		for i, p := range run.proposals {
			err := run.err
			if run.first > 0 {
				err = &OutcomeUnknownError{Index: run.first + Index(i), Term: run.term, Cause: run.err}
			}
			end(p.caller, err)
		}
	}
}

// publish tells the watchers who leads. At the end of this node's own leadership it also closes the
// streams and snapshots that were being sent.
func (l *loop) publish() {
	c := l.driver.core
	leadership := Leadership{Term: c.currentTerm, Leader: c.leader, Address: l.driver.leaderAddress(), IsSelf: c.role == Leader}
	was := l.published
	if leadership == was {
		return
	}
	l.published = leadership
	l.node.publish(leadership)
	if was.IsSelf && (!leadership.IsSelf || leadership.Term != was.Term) {
		for _, s := range l.senders {
			s.reset()
		}
		for _, raw := range l.snapshots.detachAll() {
			l.closeSent(raw)
		}
	}
}

// write is the disk writer. It makes one write at a time, in order. A failed write stops the node
// and is never retried.
func (l *loop) write() {
	for batch := range l.saves {
		if err := l.node.storage.Save(*batch); err != nil {
			l.node.inbox.post(failed{fmt.Errorf("raft: node %s cannot write to its storage: %w", l.node.config.ID, err)})
			return
		}
		l.node.inbox.post(written{})
	}
}

// read reads entries for a follower on a new goroutine. Neither the loop nor other followers wait
// for it.
func (l *loop) read(r read) {
	l.group.Go(func() {
		if entries, err := l.node.storage.Entries(r.first, r.last, r.maxBytes); !l.resignsOver(err) {
			l.node.inbox.post(entriesRead{r, entries, err})
		}
	})
}

// apply is the applier's goroutine. If the state machine or a callback exits the goroutine, as a
// failing assertion of a test does, the node stops, because nothing would apply the entries that
// follow.
func (l *loop) apply() {
	ended := false
	defer func() {
		if ended {
			return
		}
		callee := "the state machine"
		if l.applier.answering {
			callee = "a callback of ProposeAsync"
			l.group.Go(l.answerRest)
		}
		l.node.inbox.post(failed{fmt.Errorf("raft: node %s: %s ended the goroutine that it was called from", l.node.config.ID, callee)})
	}()
	for task := range l.applies {
		if err := l.applier.run(task); err != nil {
			l.node.inbox.post(failed{fmt.Errorf("raft: node %s: %w", l.node.config.ID, err)})
			break
		}
	}
	ended = true
}

// answerRest ends the remaining waits after a callback has exited the applier's goroutine. Their
// entries are applied.
func (l *loop) answerRest() {
	defer func() {
		if len(l.applier.claimed) > 0 {
			l.group.Go(l.answerRest)
		}
	}()
	l.applier.endClaimed()
}

// report posts an event of the applier. If the loop has ended, it closes the view in the event.
func (l *loop) report(event any) {
	if e, ok := event.(captured); !l.node.inbox.post(event) && ok && e.err == nil {
		l.node.closeView(&e.job)
	}
}

// shutDown ends all waits, and then all goroutines.
func (l *loop) shutDown(cause error) {
	n := l.node
	l.stopApplier()
	left := n.close(l.lastStatus(cause), cause)
	w := l.driver.stop(cause)
	sendReplies(w.replies) // these came before those in the inbox
	n.refuse(left, cause)
	l.finish(w)
	n.closingViews.Wait()
}

// leaveDisk is shutDown for a node that goes on with another disk. The applier completes its task,
// because the state machine goes on too. If it has failed halfway, the node stops after all. It
// returns the damage, or nil if the node was stopped meanwhile.
func (l *loop) leaveDisk(ctx context.Context, damage error) error {
	n := l.node
	last := l.lastStatus(errRepairing)
	w := l.driver.stop(errRepairing)
	sendReplies(w.replies)
	n.callStandIn(ctx, last, damage)
	context.AfterFunc(n.repair.standIn.ctx, l.stopApplier)
	l.finish(w)
	n.joining.note("")
	if n.repair.standIn.ctx.Err() != nil {
		damage = nil
	}
	if n.repair.applied = l.applier.reached; l.applier.halfway || damage == nil {
		n.abort(damage)
	}
	return damage
}

// lastStatus ends the lease and the applier's answers, and returns a status that covers all of them.
func (l *loop) lastStatus(cause error) Status {
	l.node.lease.show(0, l.driver.applied)
	l.driver.abandon(l.applier.claimAll(), cause)
	return l.status(l.now())
}

// finish ends the waits in the driver's last work, and all goroutines.
func (l *loop) finish(w work) {
	n := l.node
	n.meters.stages.Reset()
	failAll(w.failed, n.end)
	l.endWaits(w)
	l.cancel()
	for _, s := range l.senders {
		s.reset()
	}
	if disk, ok := n.storage.(*diskStorage); ok {
		disk.log.Hurry()
	}
	close(l.saves)
	close(l.applies)
	close(l.chunks)
	close(l.books)
	l.group.Wait()
}
