package raft

// Requests of callers and peers. Any goroutine may make them. Each ends with one call of its done or
// respond, also if the replica has stopped, unless it is cancelled. Proposals go to the [inbox], and
// calls about members are procedures, see [replica.begin].

// receive passes the request of a peer to the driver.
func (r *replica) receive(request peerRequest, respond responder) { r.post(arrived{request, respond}) }

// takeSnapshot has a snapshot taken, and passes its last index to done.
func (r *replica) takeSnapshot(done func(Index, error)) { r.await(snapshotWanted{done}, done) }

// handOver transfers leadership before the replica stops, if another voter can take over.
func (r *replica) handOver(done func(Index, error)) { r.await(leaveWanted{done}, done) }

// resolve finds out whether an entry is committed. done gets 0 if it never will be.
func (r *replica) resolve(id EntryID, done func(Index, error)) (cancel func()) {
	wait := &resolution{EntryID: id, done: done}
	r.await(resolveWanted{wait}, done)
	return func() { r.post(resolveCancelled{wait}) }
}

// readAlone begins a read whose options keep it from sharing a group.
func (r *replica) readAlone(options ReadOptions, done func(Index, error)) (cancel func()) {
	wait := &readWait{options: options, done: done}
	if err := r.inbox.enqueueRead(wait); err != nil {
		done(0, err)
		return func() {}
	}
	return func() { r.inbox.leaveRead(wait) }
}

// await posts an event that ends with done. If the replica has stopped, done gets the reason at once.
func (r *replica) await(event driverEvent, done func(Index, error)) {
	if err := r.request(event); err != nil {
		done(0, err)
	}
}

// request posts an event, or returns why the replica has stopped.
func (r *replica) request(event driverEvent) error {
	if r.inbox.post(event) {
		return nil
	}
	return r.inbox.closedBecause()
}
