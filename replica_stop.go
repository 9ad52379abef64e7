package raft

import "math"

// fail ends the use of the disk because of an error. The replica stops, unless the error is damage
// that it is to repair. A new disk that it cannot start with is not repaired again.
func (r *replica) fail(cause error) {
	if r.settings.core.repairs && isDamage(cause) && r.state != stateBetweenDisks {
		r.leaveDisk(cause)
		return
	}
	r.stop(cause)
}

// stop ends all waits, and makes all further calls fail. cause is nil if nothing went wrong.
func (r *replica) stop(cause error) {
	wasServing := r.state == stateServing
	if wasServing {
		r.applier.stop()
	} else if r.stopApplier != nil {
		r.stopApplier()
	}
	reason := "the node has stopped"
	if cause != nil {
		reason += ": " + cause.Error()
	}
	r.showInactive(r.finalStatus(cause), CauseStopped, reason)
	r.mu.Lock()
	r.cause = cause
	r.mu.Unlock()
	r.state = stateStopped
	left := r.inbox.close(stoppedBy(r.id(), cause))
	if wasServing {
		r.endWork(cause) // first, because these requests came before those in the inbox
	}
	r.refuse(left, cause)
	r.interruptTasks(r.env.now())
}

// leaveDisk is stop for a replica that goes on with another disk. The applier completes its task,
// because the state machine goes on too.
func (r *replica) leaveDisk(damage error) {
	wasServing := r.state == stateServing
	last := r.finalStatus(errRepairing)
	r.env.note(note{action: "repair storage", fact: wordsOf(damage), term: last.Term, isWarning: true}, nil)
	r.identity.Store(new(Header))
	r.showInactive(last, CauseRepairing, "it asks a leader to take it back with a new disk: "+wordsOf(damage))
	r.env.showLeadership(Leadership{Term: last.Term})
	r.state = stateBetweenDisks
	if wasServing {
		r.stopApplier = r.applier.stop
		if v, s := r.driver.view(), r.driver.standing(r.env.now()); v.commit > foundingIndex {
			r.lastCluster = clusterID{v.header.Fingerprint, s.committed.founding}
		}
		r.endWork(errRepairing)
		r.interruptTasks(r.env.now())
	}
	r.beginReplacement(damage)
}

// finalStatus ends the lease and the applier's answers, and returns a status that covers all of them.
func (r *replica) finalStatus(cause error) Status {
	if r.state != stateServing {
		return r.lastStatus()
	}
	r.lease.show(0, r.driver.view().applied)
	r.driver.abandon(r.applier.claimAll(), cause)
	return r.status(r.env.now())
}

// endWork ends the waits that the driver knows, and tells the work under way to end soon.
func (r *replica) endWork(cause error) {
	w := r.driver.stop(cause)
	sendReplies(w.replies)
	for _, chunk := range r.receiving.chunks {
		chunk.respond(nil, stoppedBy(r.id(), cause))
	}
	r.receiving.chunks = nil
	r.meters.stages.Reset()
	failAll(w.failed, r.refuseCaller)
	r.endWaits(w)
	r.refuseTaskEvents(cause)
	r.cancelJobs()
	r.env.closeStreams()
	r.files.Hurry()
}

// release lets go of a disk that was served, and may block. It reports whether the state machine can
// go on with another disk, which it cannot if it was interrupted in the middle of a change.
func (r *replica) release() (isIntact bool) {
	if err := r.receiving.receiver.close(); err != nil {
		r.env.warn("could not keep what has arrived of a snapshot", err)
	}
	r.survived, isIntact = r.applier.reached, !r.applier.halfway
	r.keepDivergence(r.driver.core)
	r.onDisk = onDisk{} // users may keep a stopped Node, which must not keep the log's entries
	return isIntact
}

// refuseBetweenDisks is the turn of a replica without a disk. It neither votes nor acknowledges, and
// learns from the calls of leaders whom to ask for its repair.
func (r *replica) refuseBetweenDisks() {
	in := r.inbox.dequeue(nil, math.MaxInt, true)
	for _, event := range in.events {
		e, _ := event.(arrived)
		if c := callIn(e.request); c != nil && c.To == r.id() {
			r.noteCall(*c)
		}
	}
	r.refuse(in, errRepairing)
}

// callIn returns the call of a leader in a request, or nil.
func callIn(request peerRequest) *call {
	switch m := request.(type) {
	case *Heartbeat:
		return &call{m.Header, m.LeaderAddress, m.LeaderCommit}
	case *VoteRequest:
		if m.Disk == whichDisk { // this node has a vacancy
			return &call{Header: m.Header, address: m.Address}
		}
	}
	return nil
}

// refuse ends calls from the inbox that no driver will handle.
func (r *replica) refuse(in dequeued, cause error) {
	err := stoppedBy(r.id(), cause)
	for _, answer := range in.asked {
		answer <- r.lastStatus()
	}
	for _, event := range in.events {
		r.refuseEvent(event, err)
	}
	for _, b := range in.batches {
		for _, p := range b.proposals {
			r.refuseCaller(p.caller, err)
		}
	}
}

// refuseEvent ends the wait behind an event that no driver will handle, and frees what it holds.
func (r *replica) refuseEvent(event driverEvent, err error) {
	switch e := event.(type) {
	case arrived:
		e.respond(nil, err)
	case chunkStored:
		e.chunk.respond(nil, err)
	case interface{ waiter() done }:
		e.waiter()(0, err)
	case outrun:
		for _, w := range e.waiting {
			failAll([]failedRun{{w, errOvertaken}}, r.refuseCaller)
		}
	case captured:
		if e.err == nil {
			r.closeView(&e.job)
		}
	}
}
