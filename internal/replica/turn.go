package replica

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/space"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/guard"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// NoAlarm is the alarm of a replica that turns only when it is woken.
const NoAlarm = core.Never

// Turn takes everything that waits in the inbox, steps the driver with it, and hands out the
// resulting work. It steps the procedures before and after that. It returns when the next turn is due at
// the latest. After an error the replica has stopped, or is between disks.
func (r *Replica) Turn() (alarm time.Duration, err error) {
	if r.state != stateServing {
		r.refuseBetweenDisks()
		r.stepTasks(r.env.Now())
		return r.tasks.alarm, r.StopCause()
	}
	if r.share != nil {
		r.prefetchState()
	}
	d := r.driver
	if t := r.tuning.Load(); t != r.tuned {
		r.tuned = t
		d.Tune(*t)
	}
	if s := r.share; s != nil && s.writesLater { // this step may be the only one between two long tasks
		s.write.Try(false)
	}
	in := r.Inbox.dequeueWithin(r.spare, r.proposalCapacity(), r.takeSpace, d.WantsReads())
	in.deferral.report(d)
	if r.share != nil {
		d.SeeHost(*r.share.Host.Load())
	}
	now := r.env.Now() // after dequeue, so that no event is later than the time at which it is handled
	isStillIdle := r.isIdle() && len(in.events)+len(in.batches) == 0
	r.stepTasks(now)
	if len(r.tasks.events) > 0 {
		in.events, r.tasks.events = slices.Insert(in.events, 0, r.tasks.events...), nil
	}
	if late := now - r.alarm; late > r.settings.Core.HeartbeatInterval/2 {
		in.events = slices.Insert(in.events, 0, core.Event(core.ProcessPaused{Late: late}))
		r.share.noteLate(late, r.settings.Core.ElectionTimeout)
	}
	r.receiving.noteEnd(in.events)
	var w driver.Work
	in.advance(d, now, &w)
	d.AbandonIfDiverged(r.applier.claimAll, &w)
	var v driver.View
	d.Show(&v)
	if v.WritingSnapshot {
		d.NoteProgress(r.snapshots.WrittenBytes())
	}
	r.lease.publish(v.LeaseEnd, v.Applied) // before anything of this step leaves
	r.turnMeter.observe(now, &in, &w, &v, r.files)
	r.crowd.observe(now, &w)
	r.watchApplier(now, v.Term)
	r.spare = in.reusable
	r.spare.empty()
	r.Inbox.allowDeferring(d.Deferrable()) // before the work begins whose results may wait
	if err := r.execute(&w, &v); err != nil {
		r.Fail(err)
		r.refuse(dequeued{statusRequests: in.statusRequests}, err)
		return r.tasks.alarm, err
	}
	for _, answer := range in.statusRequests { // after the leadership is published
		answer.set(r.Status(now), nil)
	}
	d.Reuse(&w)
	if r.share != nil {
		r.updateShare(now, isStillIdle)
		r.Inbox.offerAck(d.ReadyAck()) // after the earlier replies have left
	}
	r.stepTasks(now)
	r.setAlarm(now)
	alarm = min(r.alarm, r.tasks.alarm)
	if until := r.forwarder.holdsUntil(); until > now && in.hasProposals {
		alarm, in.hasProposals = min(alarm, until), false
	}
	if r.alarm <= now || in.hasMoreFor(d) || len(r.tasks.events) > 0 {
		r.env.Wake()
	}
	return alarm, nil
}

// setAlarm moves the alarm to the driver's deadline, unless it is earlier and still to come. The
// deadline moves whenever this node hears from a leader, and a timer should not be reset as often.
// On a busy host it also moves an alarm that is about to cause a needless turn.
func (r *Replica) setAlarm(now time.Duration) {
	deadline, left := r.driver.Deadline(), r.alarm-now
	if r.share != nil && r.share.receive.IsHeld() { // only a turn gives that back
		deadline = min(deadline, now+2*r.settings.Core.ElectionTimeout)
	}
	if left <= 0 || deadline < r.alarm || deadline == NoAlarm || (deadline-now)/2 > left && r.isHostBusy() {
		r.alarm = deadline
	}
}

// execute hands work to the env. If the work says that the node has failed, it returns why, and
// leaves the waits in it to the driver's stop.
func (r *Replica) execute(w *driver.Work, v *driver.View) error {
	for _, note := range w.LogLines {
		r.env.Log(note, r.files.Shortage()) // the core sees only that a write does not end
	}
	if w.Failure != nil {
		driver.SendReplies(w.Replies)
		r.closeView(w.Snapshot)
		r.closeView(w.Stream)
		r.driver.Reclaim(*w)
		return w.Failure
	}
	r.publishIdentity(v)
	r.publishSleep(w, v.IsAsleep)
	if w.Peers != nil {
		r.Routes.Name(w.Peers)
		r.env.NamePeers(w.Peers)
	}
	r.publishMembers(v)
	r.publishLeadership(v) // before any caller learns of it
	for _, id := range w.Resets {
		r.env.CloseStream(id)
	}
	for _, request := range w.Requests {
		r.send(request)
	}
	if w.Save != nil {
		r.isSaving.Store(true)
		r.env.Save(*w.Save)
	}
	for _, read := range w.Reads {
		r.readEntries(read)
	}
	r.executeSnapshotWork(w)
	r.executeRestoreWork(w)
	r.executeSpaceWork(w.Space)
	r.executeFeedWork(w)
	r.endWaits(w)
	driver.SendReplies(w.Replies)
	if w.Apply != nil {
		r.share.noteTask(w.Apply)
		r.applier.accept(w.Apply)
		r.env.Apply(*w.Apply)
	}
	r.endRefused(w.Failed)
	if r.sendsIn != v.SendsIn && r.sendsIn != 0 {
		r.endSending()
	}
	r.sendsIn = v.SendsIn
	r.reportCluster(v)
	if r.settings.Core.Repairs {
		r.renewClusterRecord(v)
	}
	if w.ChecksFiles {
		r.checkFiles(r.settings.Core.ElectionTimeout / 2)
	}
	if v.Damage != nil {
		r.requestRepair()
	}
	if v.WatchedTerm != r.watched {
		r.watched = v.WatchedTerm
		r.env.WatchLeader(v.WatchedTerm, v.Leader, v.LeaderIncarnation)
	}
	return nil
}

// publishIdentity publishes to other goroutines which cluster the node belongs to, which node leads, how sessions are named,
// and which kinds of entries all members understand.
func (r *Replica) publishIdentity(v *driver.View) {
	if v.Header.Fingerprint != r.fingerprint {
		r.fingerprint, r.blockedReason = v.Header.Fingerprint, "" // what kept it from a cluster is over
		r.snapshots.SetFingerprint(r.fingerprint)
	}
	if common := uint32(v.CommonKind); common != r.commonKind.Load() {
		r.commonKind.Store(common)
	}
	if known := r.sessionNames.Load(); known == nil || *known != v.SessionNames {
		changed := v.SessionNames
		r.sessionNames.Store(&changed)
	}
	r.namedUpTo.Store(uint64(v.Commit))
	if v.Header != r.header {
		changed := v.Header
		r.header = changed
		r.identity.Store(&changed)
	}
}

// send gives a request its address and, if it has none, its timeout, and sends it.
func (r *Replica) send(request core.Request) {
	timeout := r.settings.Core.ElectionTimeout
	if _, isHeartbeat := request.Message.(*proto.Heartbeat); isHeartbeat {
		timeout /= 2
	}
	request.Timeout = cmp.Or(request.Timeout, timeout)
	if _, isAppend := request.Message.(*proto.AppendEntries); !isAppend {
		request.Address = r.Routes.Address(request.To)
	}
	r.env.Send(request)
}

// Saved reports the result of [Env.Save]. A failed write stops the node and is never retried. One that
// has found no space has not begun, and is repeated. Any goroutine may call it.
func (r *Replica) Saved(err error) {
	if err == nil {
		r.isSaving.Store(false)
		r.Inbox.sendOfferedAck()
		r.Post(core.SaveDone{})
		return
	}
	if unsaved := (*store.UnsavedError)(nil); errors.As(err, &unsaved) {
		r.Post(space.SaveRefused{Batch: unsaved.Batch})
		return
	}
	r.Post(driver.NodeFailed{Err: saveError(r.ID(), err)})
}

func saveError(id proto.NodeID, err error) error {
	return fmt.Errorf("raft: node %s cannot write to its storage: %w", id, err)
}

// readEntries reads entries for a follower. Neither the turn nor other followers wait for it.
func (r *Replica) readEntries(read core.LogRead) {
	r.env.Run(Job{JobRead, func() core.Event {
		entries, err := r.storage.Entries(read.First, read.Last, read.MaxBytes)
		return readResult(core.EntriesRead{LogRead: read, Entries: entries, Err: err}, err)
	}})
}

// Apply carries out a task of [Env.Apply]. If the state machine or a callback panics, or exits the goroutine as
// a failing assertion of a test does, the node stops, because nothing would apply the entries that
// follow.
func (r *Replica) Apply(task driver.ApplyTask) {
	if !r.prepareState(&task) {
		return
	}
	returned := false
	defer func() {
		if returned {
			return
		}
		callee := theMachine
		if r.applier.answering {
			callee = "a callback of ProposeAsync"
			r.answerRest()
		}
		fault := "ended the goroutine that it was called from"
		if p := recover(); p != nil {
			fault = fmt.Sprintf("panicked: %v\n%s", p, debug.Stack())
		}
		r.Abort(ofApplication(fmt.Errorf("raft: node %s: %s %s", r.ID(), callee, fault)))
	}()
	err := r.applier.run(&task)
	returned = true
	if err != nil {
		r.Post(driver.NodeFailed{Err: fmt.Errorf("raft: node %s: %w", r.ID(), err)})
	}
}

func (r *Replica) postApplied(e state.EntriesApplied) { postCopy(&r.Inbox, &r.Inbox.applied, e) }

// answerRest ends the remaining waits after a callback has not returned. Their entries are
// applied.
func (r *Replica) answerRest() {
	r.env.Run(Job{jobAnswer, func() core.Event {
		defer func() {
			if len(r.applier.claimed) > 0 {
				r.answerRest()
			}
		}()
		guard.Survives(r.applier.endClaimed) // the first failure stops the node
		return nil
	}})
}

// endWaits ends all waits but those for proposals, and notifies readers whose reads are slow.
func (r *Replica) endWaits(w *driver.Work) {
	for _, notify := range w.SlowReadNotifiers { // first, because the last work of a failed node also ends these reads
		notify()
	}
	for _, o := range w.Outcomes {
		o.Done(o.Index, o.Err)
	}
	if w.SlowReads {
		r.Inbox.notifyReaders()
	}
}

// refuseCaller ends the wait for a proposal with an error. A turn must not run a user's callback.
func (r *Replica) refuseCaller(c driver.Caller, err error) {
	switch c.(type) {
	case *Waiter, *guest, *forwardingCallback:
		c.Complete(proto.Result{}, err)
	default:
		r.env.CallBack(c, proto.Result{}, err)
	}
}

// publishLeadership reports a new leader or term to the env.
func (r *Replica) publishLeadership(v *driver.View) {
	if is := (Leadership{Term: v.Term, Leader: v.Leader, Address: v.LeaderAddress, IsSelf: v.Role == proto.Leader}); is != r.leadership {
		r.leadership = is
		r.knowsLeader.Store(is.Leader != "")
		r.announce(is)
	}
}

// endSending closes the streams and the snapshots that this node was sending as a leader.
func (r *Replica) endSending() {
	r.env.CloseStreams()
	sent := r.snapshots.DetachAll()
	for _, peer := range proto.SortedKeys(sent) {
		r.closeSent(sent[peer])
	}
}
