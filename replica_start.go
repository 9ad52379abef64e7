package raft

import (
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/session"
)

// start reads a storage, and may block for long. It loads the state or saves a first one, makes the
// driver, and finds out where the state machine continues. With a ticket the storage replaces a
// damaged one. start returns the addresses of the other nodes.
func (r *replica) start(ctx context.Context, storage Storage, returning *ticket) (map[NodeID]string, error) {
	state, err := r.loadState(storage, returning)
	if err != nil {
		return nil, err
	}
	isStale := returning != nil && state.HardState.Fingerprint != [16]byte{} && state.HardState.Fingerprint != returning.fingerprint
	if isStale { // the directory was recovered, or is a copy
		returning = nil
	}
	settings := r.settings.after(returning)
	if returning != nil && r.keepsState() {
		settings.driver.outlived = returning.disk(r.id())
	}
	settings.core.fingerprint, settings.core.incarnation = state.HardState.Fingerprint, state.HardState.Incarnation
	c, err := newCore(settings.core, state, r.env.random(), 0)
	if err != nil {
		return nil, err
	}
	if disk := c.renouncedDisk(); disk > 0 {
		r.lastDisk = disk
		return nil, fmt.Errorf("%w: node %s has given its disk up: %w", ErrOtherDisk, r.id(), errOlderCopy)
	}
	if err := r.resumeDivergence(c); err != nil {
		return nil, err
	}
	snapshots := storage.Snapshots()
	d, err := startDriver(ctx, c, snapshots, r.machine, settings.driver)
	if err != nil {
		return nil, err
	}
	if err := r.resumeState(storage, d); err != nil {
		return nil, err
	}
	r.onDisk = onDisk{
		storage: storage, files: filesOf(storage), snapshots: snapshots, driver: d,
		applier:        newApplier(r.machine, r.sessions, storage, settings.driver.maxApplyBytes, r.env.now, r.post),
		receiving:      receiving{receiver: snapshotReceiver{store: snapshots}},
		outdate:        func(error) {},
		fingerprint:    settings.core.fingerprint,
		ticket:         returning,
		hasStaleTicket: isStale,
	}
	r.applier.kept, r.applier.reached = d.progress()
	return d.updateAddresses(), nil
}

// serve makes a replica take part in its cluster, with the disk of the last start. Its first election
// timeout begins here.
func (r *replica) serve() {
	if r.state == stateBetweenDisks {
		r.refuse(r.inbox.dequeue(nil, 0, false), errRepairing) // no event of the last disk may reach this one
	}
	now := r.env.now()
	r.driver.startClock(now)
	r.jobs, r.cancelJobs = context.WithCancel(context.Background())
	r.alarm, r.turnMeter = now, turnMeter{meters: &r.meters, leaderSince: now}
	v := r.driver.view()
	r.identify(&v)
	r.state, r.lastDisk = stateServing, v.header.Incarnation
	r.env.beginDisk()
	r.beginUpkeep()
	r.env.wake()
}

// after returns the settings for the disk that follows a repair, or s if there is no ticket.
func (s replicaSettings) after(returning *ticket) replicaSettings {
	if returning != nil {
		s.core.join, s.core.asksToJoin, s.core.founding = true, true, returning.founding
		s.driver.returnsAs = returning.seat(s.core.id).Role
		s.driver.peers, s.driver.ticketed = returning.peersOf(s.core.id, s.driver.peers), returning.peersOf(s.core.id, nil)
	}
	return s
}

// loadState returns the state in the storage. An empty storage first gets the state of a founding
// member, or of a node that waits to be added. That is durable before this node sends any message.
func (r *replica) loadState(storage Storage, returning *ticket) (StorageState, error) {
	state, err := storage.Load()
	switch id := state.HardState.ID; {
	case err != nil:
		return state, fmt.Errorf("raft: node %s cannot load its storage: %w", r.id(), err)
	case state.HardState.Incarnation == 0:
		return r.saveFirstState(storage, returning)
	case id != r.id():
		return state, fmt.Errorf("raft: node %s was given the storage of node %s: each node needs its own", r.id(), id)
	case !r.settings.core.join && returning == nil && hasOnlyWaited(&state.HardState):
		return r.saveFirstState(storage, nil)
	default:
		return state, nil
	}
}

func (r *replica) saveFirstState(storage Storage, returning *ticket) (state StorageState, err error) {
	if r.settings.requireExisting && returning == nil {
		return state, fmt.Errorf("%w: node %s has RequireExisting set: find its storage, or unset it if this node has never run", ErrNoData, r.id())
	}
	if snapshots := storage.Snapshots(); snapshots != nil {
		if err := snapshots.orphaned(); err != nil {
			return state, fmt.Errorf("raft: node %s cannot begin with an empty log: %w", r.id(), err)
		}
	}
	disk := r.env.random()
	batch := SaveBatch{HardState: &HardState{ID: r.id(), Incarnation: disk, Joined: true}}
	switch {
	case returning != nil:
		if last := r.recall().naming; r.settings.core.naming().isCopyOf(last) {
			return state, fmt.Errorf("%w: the directory of node %s was in the middle of a repair at %s, in cluster %q, and is taken for a copy: empty it and the state, and start the node with Join", ErrWrongCluster, r.id(), last.address, last.cluster)
		}
		batch.HardState.Fingerprint = returning.fingerprint // the state machine fits no other cluster
		known := r.inherited()
		known.naming = r.settings.core.naming() // so that a copy does not return in its place
		batch.HardState.Learned = known.marshal()
	case !r.settings.core.join:
		batch = bootstrap(r.id(), r.settings.core.cluster, r.settings.founders, disk)
	}
	if err := storage.Save(batch); err != nil {
		return state, fmt.Errorf("raft: node %s cannot save its first state: %w", r.id(), err)
	}
	return StorageState{HardState: *batch.HardState, Commit: batch.Commit, Last: lastIndex(batch.Entries), Terms: termStartsOf(batch.Entries)}, nil
}

// resumeState finds the sessions that belong to the state machine, unless both have outlived a damaged disk.
func (r *replica) resumeState(storage Storage, d *driver) (err error) {
	switch {
	case r.survived > 0:
		d.resumeAt(r.survived)
	case r.machine.isDurable():
		r.sessions, err = recoverSessions(storage, d)
	default:
		r.sessions = session.New()
	}
	return err
}

// startDriver returns the driver of a node that starts. The state machine begins with the newest
// snapshot, or with what it has kept itself.
func startDriver(ctx context.Context, c *core, snapshots *SnapshotStore, machine machineFuncs, settings driverSettings) (*driver, error) {
	own := c.view().header
	id := own.From
	if snapshots == nil {
		return nil, fmt.Errorf("%w of node %q: its Storage returns no SnapshotStore", ErrConfig, id)
	}
	if err := snapshots.open(own.Fingerprint); err != nil {
		return nil, fmt.Errorf("raft: node %s cannot open its snapshots: %w", id, err)
	}
	var found foundState
	var err error
	if c.settings.durableMachine = machine.isDurable(); machine.isDurable() {
		if found.applied, err = machine.appliedIndex(); err != nil {
			return nil, fmt.Errorf("raft: the state machine of node %s does not say what it has applied: %w", id, err)
		}
	}
	if found.snapshotBytes, err = beginAtSnapshot(ctx, c, snapshots, found.applied, machine.isDurable()); err != nil {
		return nil, err
	}
	if last := c.lastApplicable(); found.applied > last {
		if settings.returnsAs == 0 {
			return nil, aheadOfLog(id, snapshots, found.applied, last)
		}
		found.applied, found.kept = 0, found.applied
	}
	if err := snapshots.clean(); err != nil {
		return nil, fmt.Errorf("raft: node %s cannot clean up among its snapshots: %w", id, err)
	}
	found.partial = snapshots.interrupted()
	for _, file := range snapshots.files.List() {
		if file.Err != nil {
			found.damaged = append(found.damaged, damagedSnapshot{Index(file.Index), file.Err})
		}
	}
	d := newDriver(c, settings)
	d.resume(found)
	return d, nil
}

// aheadOfLog returns the error for a state machine that has applied more than the log holds.
func aheadOfLog(id NodeID, snapshots *SnapshotStore, applied, last Index) error {
	for _, file := range snapshots.files.List() {
		if file.Err != nil && Index(file.Index) >= applied { // it was restored, and had not replaced the log yet
			return fmt.Errorf("raft: node %s needs a snapshot, because its state machine has applied entry %d and its log ends at %d: %w", id, applied, last, diskError(file.Err))
		}
	}
	err := fmt.Errorf("raft: the state machine of node %s has applied entry %d, and its log ends at %d: one of them is another node's, or has lost something", id, applied, last)
	if last > foundingIndex { // its last write may be damaged, which looks like a torn one
		return matchingError{err, errOlderCopy}
	}
	return err
}

// beginAtSnapshot passes the newest undamaged snapshot to the core, and returns its size. Without a
// snapshot the node cannot start if entries are compacted that the state machine has not made
// durable.
func beginAtSnapshot(ctx context.Context, c *core, snapshots *SnapshotStore, applied Index, isDurable bool) (uint64, error) {
	v := c.view()
	id, first := v.header.From, v.first
	newest, size, err := snapshots.newest(ctx, first-1)
	var damage *CorruptError
	switch covered := applied >= first-1; {
	case err != nil && !(covered && errors.As(err, &damage)):
		return 0, fmt.Errorf("raft: node %s cannot use its snapshots, and its log starts at entry %d: %w", id, first, err)
	case newest != nil:
		return size, c.install(0, *newest)
	case covered:
		return size, nil
	case isDurable && !v.keepsSessions:
		return 0, fmt.Errorf("raft: the state machine of node %s has lost data: it has applied entry %d, and the entries up to %d are in no log and no snapshot here, since it had made them durable. The data directory is intact. Give the state machine its data back, or replace this member by a new one with an empty directory", id, applied, first-1)
	default:
		missing := &CorruptError{File: snapshots.dir, Reason: "a snapshot is missing"}
		return 0, fmt.Errorf("raft: node %s has no snapshot of entry %d, and its log starts behind that: its state machine would never see what came before: %w", id, first-1, missing)
	}
}
