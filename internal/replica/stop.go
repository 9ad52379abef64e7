package replica

import (
	"cmp"
	"fmt"
	"math"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
)

// Fail ends the use of the disk because of an error. The replica stops, unless the error is damage
// that it is to repair. A new disk that it cannot start with is not repaired again.
func (r *Replica) Fail(cause error) {
	if r.settings.Core.Repairs && store.IsDamage(cause) && r.state != stateBetweenDisks {
		r.leaveDisk(cause)
		return
	}
	r.Stop(cause)
}

// Abort has the next turn call Fail, if the replica serves a disk. Any goroutine may call it.
func (r *Replica) Abort(cause error) { r.Post(driver.NodeFailed{Err: cause}) }

// ReportPanic logs a panic in the code of the application, and aborts. Any goroutine may call it.
func (r *Replica) ReportPanic(panicked error) {
	err := fmt.Errorf("raft: node %s: %w", r.ID(), panicked)
	r.env.Warn("recover from a panic", err) // the node may have stopped already
	r.Abort(ofApplication(err))
}

// ofApplication marks an error of the application's code, or returns nil.
func ofApplication(err error) error {
	if err == nil {
		return nil
	}
	return proto.WithSentinel(err, proto.ErrApplication)
}

// Stop ends all waits, and makes all further calls fail. cause is nil if nothing went wrong.
func (r *Replica) Stop(cause error) {
	wasServing := r.state == stateServing
	if wasServing {
		if r.savesState = r.mustSaveState(cause); !r.savesState { // half a task would leave a state that belongs to no entry
			r.applier.stop()
		}
		r.savesReplies = cause == nil
	} else if r.stopApplier != nil {
		r.stopApplier()
	}
	reason := "the node has stopped"
	if cause != nil {
		reason += ": " + cause.Error()
	}
	r.ShowInactive(r.finalStatus(cause), proto.CauseStopped, reason)
	stopped := proto.StoppedError(r.ID(), cause)
	r.mu.Lock()
	r.cause = cause
	r.Gate.stop(stopped) // at the same moment, so that no reader succeeds once the cause can be seen
	r.mu.Unlock()
	r.state = stateStopped
	r.announce(Leadership{Term: r.LastStatus().Term})
	left := r.Inbox.close(stopped)
	if wasServing {
		r.endWork(cause) // first, because these requests came before those in the inbox
	}
	r.refuse(left, cause)
	r.interruptTasks(r.env.Now())
}

// Finish records that the owner has freed all that the stopped replica has used, and what went wrong in that.
func (r *Replica) Finish(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cause = cmp.Or(err, r.cause)
	close(r.finished)
}

// leaveDisk is Stop for a replica that continues with another disk. The applier completes its task,
// because the state machine continues too.
func (r *Replica) leaveDisk(damage error) {
	wasServing := r.state == stateServing
	last := r.finalStatus(proto.ErrRepairing)
	r.env.Log(core.LogLine{Action: "repair storage", Fact: proto.ErrorText(damage), Term: last.Term, IsWarning: true}, nil)
	r.identity.Store(new(proto.Header))
	r.ShowInactive(last, proto.CauseRepairing, "it asks a leader to let it rejoin without its damaged data: "+proto.ErrorText(damage))
	r.announce(Leadership{Term: last.Term})
	r.state = stateBetweenDisks
	if wasServing {
		r.stopApplier, r.savesState = r.applier.stop, r.mustSaveState(damage)
		if v, s := r.driver.View(), r.driver.MembershipView(r.env.Now()); v.Commit > core.BootstrapIndex {
			r.lastCluster = proto.ClusterID{Fingerprint: v.Header.Fingerprint, Founding: s.Committed.Founding}
		}
		r.endWork(proto.ErrRepairing)
		r.interruptTasks(r.env.Now())
	}
	r.beginReplacement(damage)
}

// finalStatus ends the lease and the applier's answers, and returns a status that covers all of them.
func (r *Replica) finalStatus(cause error) proto.Status {
	if r.state != stateServing {
		return r.LastStatus()
	}
	r.lease.publish(0, r.driver.View().Applied)
	r.driver.Abandon(r.applier.claimAll(), cause)
	return r.Status(r.env.Now())
}

// endWork ends the waits that the driver knows, and cancels the work under way.
func (r *Replica) endWork(cause error) {
	r.Inbox.endDeferring().report(r.driver)
	w := r.driver.Stop(cause)
	r.publishSleep(&w, false)
	driver.SendReplies(w.Replies)
	for _, chunk := range r.receiving.chunks {
		chunk.Respond(nil, proto.StoppedError(r.ID(), cause))
	}
	r.receiving.chunks = nil
	r.Meters.Stages.Reset()
	driver.FailAll(w.Failed, r.refuseCaller)
	r.endWaits(&w)
	r.refuseTaskEvents(cause)
	r.cancelJobs()
	r.closeStream()
	r.env.CloseStreams()
	r.files.CancelWaits()
	r.returnShare()
}

// Release drops a disk that was served, and may block. It saves the state first if the files are damaged. It reports
// whether the state machine can continue with another disk, which it cannot if it was interrupted in the middle of a change.
func (r *Replica) Release() (isIntact bool) {
	if err := r.receiving.receiver.Close(); err != nil {
		r.env.Warn("could not keep what has arrived of a snapshot", err)
	}
	r.survived, isIntact = r.applier.reached, !r.applier.midChange
	r.keepDivergence(r.core)
	defer func() { r.diskState = diskState{} }() // users may keep a stopped Node, which must not keep the log's entries
	if r.savesState && isIntact {
		if err := r.saveState(); err != nil {
			r.env.Warn("could not save the state beside its damaged files", err)
		}
	} else if r.savesReplies && isIntact {
		if err := r.saveReplies(); err != nil {
			r.env.Warn("could not save the replies of sessions", err)
		}
	}
	return isIntact
}

// refuseBetweenDisks is the turn of a replica without a disk. It neither votes nor acknowledges, and
// learns from the requests of leaders which node to ask for its repair.
func (r *Replica) refuseBetweenDisks() {
	in := r.Inbox.dequeue(reusable{}, math.MaxInt, true)
	for _, event := range in.events {
		e, ok := event.(*core.RequestReceived)
		if !ok {
			continue
		}
		if c := leaderContactIn(e.Request); c != nil && c.To == r.ID() {
			r.noteLeaderContact(*c)
		}
	}
	r.refuse(in, proto.ErrRepairing)
	r.returnShare()
}

// leaderContactIn returns what a request tells about its leader, or nil if it is no heartbeat or incarnation query.
func leaderContactIn(request proto.PeerRequest) *procedure.LeaderContact {
	switch m := request.(type) {
	case *proto.Heartbeat:
		return &procedure.LeaderContact{Header: m.Header, Address: m.LeaderAddress, Commit: m.LeaderCommit}
	case *proto.VoteRequest:
		if proto.AsksForIncarnation(m) { // this node has a vacancy
			return &procedure.LeaderContact{Header: m.Header, Address: m.Address}
		}
	}
	return nil
}

// refuse ends calls from the inbox that no driver will handle.
func (r *Replica) refuse(in dequeued, cause error) {
	err := proto.StoppedError(r.ID(), cause)
	for _, answer := range in.statusRequests {
		answer.set(r.LastStatus(), nil)
	}
	for _, event := range in.events {
		r.refuseEvent(event, err)
	}
	for _, b := range in.batches {
		for _, p := range b.Proposals {
			r.refuseCaller(p.Caller, err)
		}
	}
}

// refuseEvent ends the wait behind an event that no driver will handle, and frees what it holds.
func (r *Replica) refuseEvent(event core.Event, err error) {
	switch e := event.(type) {
	case *core.RequestReceived:
		e.Respond(nil, err)
	case core.ChunkStored:
		e.Chunk.Respond(nil, err)
	case driver.AwaitedEvent:
		e.Waiter()(0, err)
	case driver.EntriesCompacted:
		for _, w := range e.Waiting {
			driver.FailAll([]driver.FailedRun{{WaitingRun: w, Err: driver.ErrReplacedBySnapshot}}, r.refuseCaller)
		}
	case state.Captured:
		if e.Err == nil {
			r.closeView(&e.Job)
		}
	}
}
