package raft

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"time"
)

// noAlarm is the alarm of a replica that turns only when it is woken.
const noAlarm = time.Duration(math.MaxInt64)

// turn takes everything that waits in the inbox, steps the driver with it, and hands out the
// resulting work. It steps the procedures before and after that. It returns when the next turn is due at
// the latest. After an error the replica has stopped, or is between disks.
func (r *replica) turn() (alarm time.Duration, err error) {
	if r.state != stateServing {
		r.refuseBetweenDisks()
		r.stepTasks(r.env.now())
		return r.tasks.alarm, r.stopCause()
	}
	d := r.driver
	in := r.inbox.dequeue(r.events, d.proposalRoom(), d.wantsReads())
	now := r.env.now() // after dequeue, so that no event is later than the time at which it is handled
	if r.stepTasks(now); len(r.tasks.events) > 0 {
		in.events, r.tasks.events = slices.Insert(in.events, 0, r.tasks.events...), nil
	}
	if late := now - r.alarm; late > r.settings.core.heartbeatInterval/2 {
		in.events = slices.Insert(in.events, 0, driverEvent(stoodStill{late}))
	}
	r.receiving.noteEnd(in.events)
	w := in.advance(d, now)
	v := d.view()
	r.lease.show(v.leaseEnd, v.applied) // before anything of this step leaves
	r.turnMeter.observe(now, &in, &w, &v, r.files)
	clear(in.events)
	r.events = in.events
	for _, answer := range in.asked {
		answer <- r.status(now)
	}
	if err := r.carryOut(w, &v); err != nil {
		r.fail(err)
		return r.tasks.alarm, err
	}
	d.reuse(w)
	r.stepTasks(now)
	if r.setAlarm(now); r.alarm <= now || in.hasMoreFor(d) || len(r.tasks.events) > 0 {
		r.env.wake()
	}
	return min(r.alarm, r.tasks.alarm), nil
}

// setAlarm moves the alarm to the driver's deadline, unless it is earlier and still to come. The
// deadline moves whenever this node hears from a leader, and a timer should not be reset as often.
func (r *replica) setAlarm(now time.Duration) {
	if deadline := r.driver.deadline(); now >= r.alarm || deadline < r.alarm {
		r.alarm = deadline
	}
}

// carryOut hands work to the env. If the work says that the node has failed, it returns why, and
// leaves the waits in it to the driver's stop.
func (r *replica) carryOut(w work, v *view) error {
	for _, note := range w.notes {
		r.env.note(note, r.files.Shortage()) // the core sees only that a write does not end
	}
	if w.failure != nil {
		sendReplies(w.replies)
		r.closeView(w.snapshot)
		r.driver.takeBack(w)
		return w.failure
	}
	r.identify(v)
	if w.peers != nil {
		r.env.updatePeers(w.peers)
	}
	for _, id := range w.resets {
		r.env.closeStream(id)
	}
	for _, request := range w.requests {
		r.send(request)
	}
	if w.save != nil {
		r.env.save(w.save)
	}
	for _, read := range w.reads {
		r.readEntries(read)
	}
	r.carryOutSnapshots(w)
	r.endWaits(w)
	sendReplies(w.replies)
	if w.apply != nil {
		r.applier.accept(w.apply)
		r.env.apply(w.apply)
	}
	failAll(w.failed, r.refuseCaller)
	r.publish(v)
	if r.settings.core.repairs {
		r.renewKeepsake(v)
	}
	if v.damage != nil {
		r.offerDisk()
	}
	if v.watchedTerm != r.watched {
		r.watched = v.watchedTerm
		r.env.watchLeader(v.watchedTerm, v.leader, v.leaderDisk)
	}
	return nil
}

// identify tells other goroutines which cluster the node belongs to, who leads, and which kinds of
// entries all members understand.
func (r *replica) identify(v *view) {
	if v.header.Fingerprint != r.fingerprint {
		r.fingerprint = v.header.Fingerprint
		r.snapshots.join(r.fingerprint)
	}
	if common := uint32(v.commonKind); common != r.commonKind.Load() {
		r.commonKind.Store(common)
	}
	if v.header != *r.identity.Load() {
		changed := v.header
		r.identity.Store(&changed)
	}
}

// send gives a request its timeout, if it has none, and sends it.
func (r *replica) send(request request) {
	timeout := r.settings.core.electionTimeout
	if _, isHeartbeat := request.message.(*Heartbeat); isHeartbeat {
		timeout /= 2
	}
	request.timeout = cmp.Or(request.timeout, timeout)
	r.env.send(request)
}

// saved takes the result of [env.save]. A failed write stops the node and is never retried. Any
// goroutine may call it.
func (r *replica) saved(err error) {
	if err != nil {
		r.post(failed{saveError(r.id(), err)})
		return
	}
	r.post(written{})
}

func saveError(id NodeID, err error) error {
	return fmt.Errorf("raft: node %s cannot write to its storage: %w", id, err)
}

// readEntries reads entries for a follower. Neither the turn nor other followers wait for it.
func (r *replica) readEntries(read read) {
	r.env.run(job{jobRead, func() driverEvent {
		entries, err := r.storage.Entries(read.first, read.last, read.maxBytes)
		return r.unlessDamaged(entriesRead{read, entries, err}, err)
	}})
}

// apply carries out a task of [env.apply]. If the state machine or a callback exits the goroutine, as
// a failing assertion of a test does, the node stops, because nothing would apply the entries that
// follow.
func (r *replica) apply(task *applyTask) {
	returned := false
	defer func() {
		if returned {
			return
		}
		callee := "the state machine"
		if r.applier.answering {
			callee = "a callback of ProposeAsync"
			r.answerRest()
		}
		r.post(failed{fmt.Errorf("raft: node %s: %s ended the goroutine that it was called from", r.id(), callee)})
	}()
	err := r.applier.run(task)
	if returned = true; err != nil {
		r.post(failed{fmt.Errorf("raft: node %s: %w", r.id(), err)})
	}
}

// answerRest ends the remaining waits after a callback has exited its goroutine. Their entries are
// applied.
func (r *replica) answerRest() {
	r.env.run(job{jobAnswer, func() driverEvent {
		defer func() {
			if len(r.applier.claimed) > 0 {
				r.answerRest()
			}
		}()
		r.applier.endClaimed()
		return nil
	}})
}

// endWaits ends all waits but those for proposals, and notifies readers whose reads are slow.
func (r *replica) endWaits(w work) {
	for _, notify := range w.notices { // first, because the last work of a failed node also ends these reads
		notify()
	}
	for _, o := range w.outcomes {
		o.done(o.index, o.err)
	}
	if w.slowReads {
		r.inbox.notifyReaders()
	}
}

func sendReplies(replies []reply) {
	for _, r := range replies {
		r.send()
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

// refuseCaller ends the wait for a proposal with an error. A turn must not run a user's callback.
func (r *replica) refuseCaller(c caller, err error) {
	if done, ok := c.(callback); ok {
		r.env.callBack(done, err)
		return
	}
	c.complete(Result{}, err)
}

// publish tells the env who leads. At the end of this node's own leadership it also closes the
// streams and snapshots that were being sent.
func (r *replica) publish(v *view) {
	was, is := r.leadership, Leadership{Term: v.term, Leader: v.leader, Address: v.leaderAddress, IsSelf: v.role == Leader}
	if is == was {
		return
	}
	r.leadership = is
	r.env.showLeadership(is)
	if was.IsSelf && (!is.IsSelf || is.Term != was.Term) {
		r.env.closeStreams()
		sent := r.snapshots.detachAll()
		for _, peer := range sortedKeys(sent) {
			r.closeSent(sent[peer])
		}
	}
}
