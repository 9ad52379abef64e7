package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/proto/session"
	"github.com/raft/raft/internal/store"
)

// Start reads a storage, and may block for long. It loads the state or saves a first one, makes the
// driver, and finds out where the state machine continues. With a ticket the storage replaces a
// damaged one. Start names the addresses of the other nodes.
func (r *Replica) Start(ctx context.Context, storage store.Storage, returning *proto.Ticket) error {
	state, err := r.loadState(storage, returning)
	if err != nil {
		return err
	}
	isStale := returning != nil && state.HardState.Fingerprint != [16]byte{} && state.HardState.Fingerprint != returning.Fingerprint
	if isStale { // the directory was recovered, or is a copy
		returning = nil
	}
	settings := r.settings.withTicket(returning)
	if returning != nil && r.keepsState() {
		settings.Driver.StateFromDisk = returning.Incarnation(r.ID())
	}
	settings.Core.Fingerprint, settings.Core.Incarnation = state.HardState.Fingerprint, state.HardState.Incarnation
	settings.Core.DurableMachine, settings.Core.OldState = r.machine.isDurable(), r.machine.oldState
	settings.Core.NeverBootstraps = settings.Core.NeverBootstraps || r.machine.oldState > 0 // the state shows that the group has existed
	settings.Core.OfPeers = settings.Procedures.OfPeers()
	c, err := core.New(settings.Core, state, r.env.Random(), 0)
	if err != nil {
		return err
	}
	if incarnation := c.AbandonedIncarnation(); incarnation > 0 {
		r.lastIncarnation = incarnation
		return fmt.Errorf("%w: node %s cannot use this data directory: %w", proto.ErrOtherDisk, r.ID(), proto.ErrOlderCopy)
	}
	if err := r.resumeDivergence(c); err != nil {
		return err
	}
	snapshots := store.SnapshotsOf(storage)
	if snapshots != nil && snapshots.FS != nil { // StartDriver refuses any other
		if err := r.undoTrial(ctx, snapshots.FS, snapshots.Dir); err != nil {
			return fmt.Errorf("raft: node %s: %w", r.ID(), err)
		}
	}
	d, found, err := StartDriver(ctx, c, snapshots, r.machine, settings.Driver)
	if errors.Is(err, errAheadOfLog) && r.settings.ReportOlderCopy != nil {
		r.settings.ReportOlderCopy(err)
		err = proto.WithSentinel(err, proto.ErrOlderCopy) // however short the log is, because a host begins each replica with an empty state
	}
	if isLost := errors.Is(err, errLostState); (isLost || err == nil) && r.settings.ReportLostState != nil {
		err = cmp.Or(err, r.settings.ReportLostState(isLost))
	}
	if err != nil {
		return err
	}
	if err := cmp.Or(r.resumeState(storage, d, found), r.resumeWitness(storage, d)); err != nil {
		return err
	}
	if to, isDue := c.Jump(); isDue {
		if err := d.CheckOldState(); err != nil {
			return err
		}
		if err := r.discardOldState(); err != nil {
			return err
		}
		if err := r.jump(ctx, storage, c, d, found, to); err != nil {
			return fmt.Errorf("raft: node %s cannot complete its recovery, and tries again at its next start: %w", r.ID(), err)
		}
		return r.Start(ctx, storage, returning)
	}
	r.limitSpace(d, store.MeasureSpace(storage, false))
	r.diskState = diskState{
		storage: storage, files: store.FilesOf(storage), snapshots: snapshots, core: c, driver: d,
		applier:        newApplier(r.machine, r.sessions, storage, settings.Driver.MaxApplyBytes, r.env.Now, r),
		receiving:      receiving{receiver: store.SnapshotReceiver{Store: snapshots}},
		cancelView:     func(error) {},
		fingerprint:    settings.Core.Fingerprint,
		ticket:         returning,
		hasStaleTicket: isStale,
	}
	r.isSaving.Store(false)
	r.applier.values, r.applier.responses, r.applier.lastCommand = &r.values, &r.responses, found.LastCommand
	r.applier.alreadyApplied, r.applier.reached = d.Progress()
	r.applier.recent.after, r.applier.checkpointed = r.applier.reached, found.Checkpoint.Index
	r.resumeFeed(found.Checkpoint)
	r.applier.awaitsFirstSync = r.machine.isDurable() && !c.Learned().HasSyncedCommands && c.Log().FirstKept() == 1
	r.Routes.Name(d.UpdateAddresses())
	return nil
}

// HasBeenMember reports whether the incarnation with this state counts in a committed configuration, or has left the cluster.
func HasBeenMember(state proto.StorageState) bool { return core.HasBeenMember(state) }

// Serve makes a replica take part in its cluster, with the disk of the last start. Its first election
// timeout begins here.
func (r *Replica) Serve() {
	if r.state == stateBetweenDisks {
		r.refuse(r.Inbox.dequeue(reusable{}, 0, false), proto.ErrRepairing) // no event of the last disk may reach this one
	}
	now := r.env.Now()
	r.driver.StartClock(now)
	r.jobs, r.cancelJobs = context.WithCancel(context.Background())
	r.alarm, r.turnMeter = now, turnMeter{Meters: &r.Meters, leaderSince: now}
	v := r.driver.View()
	r.publishIdentity(&v)
	r.stagingArea.Store(r.snapshots)
	r.state, r.lastIncarnation = stateServing, v.Header.Incarnation
	r.firstDisk.CompareAndSwap(nil, &firstDisk{v.Commit, r.AwaitsState()})
	r.env.BeginDisk()
	r.beginMaintenance()
	r.env.Wake()
}

// Begin tells all layers how the node comes to its place. One that asks only as the member that it was asks for no vote.
func (s *Settings) Begin(b proto.Beginning) {
	s.Core.Begins, s.Procedures.Begins, s.Driver.AsksToVote = b, b, b == proto.ByAsking && !s.Procedures.ReplacesLostDisk
}

// withTicket returns the settings for the disk that follows a repair, or s if there is no ticket.
func (s Settings) withTicket(returning *proto.Ticket) Settings {
	if returning != nil {
		s.Core.Begins, s.Core.Founding = proto.ByAsking, returning.Founding
		s.Driver.ReturnsAs = returning.Slot(s.Core.ID).Role
		s.Driver.Peers, s.Driver.TicketAddresses = returning.PeersOf(s.Core.ID, s.Driver.Peers), returning.PeersOf(s.Core.ID, nil)
	}
	return s
}

// loadState returns the state in the storage. An empty storage first gets the state of a node that
// belongs to no cluster. That is durable before this node sends any message.
func (r *Replica) loadState(storage store.Storage, returning *proto.Ticket) (proto.StorageState, error) {
	state, err := storage.Load()
	switch id := state.HardState.ID; {
	case err != nil:
		return state, fmt.Errorf("raft: node %s cannot load its storage: %w", r.ID(), err)
	case state.HardState.Incarnation == 0:
		return r.saveFirstState(storage, returning)
	case id != r.ID():
		return state, fmt.Errorf("raft: node %s was given the storage of node %s: each node needs its own", r.ID(), id)
	case proto.IsOfWitness(&state.HardState) != r.settings.Witness:
		return state, r.otherKindError()
	default:
		return state, nil
	}
}

// saveFirstState initializes an empty storage, and draws the incarnation that identifies it. A wiped member gets a
// new incarnation here, so its peers do not count it until a leader has added it again. Package procedure
// describes how that happens.
func (r *Replica) saveFirstState(storage store.Storage, returning *proto.Ticket) (state proto.StorageState, err error) {
	if r.settings.RequireExisting && returning == nil {
		return state, fmt.Errorf("%w: node %s has RequireExisting set: find its storage, or unset it for one start if this node has never run or has lost its data", proto.ErrNoData, r.ID())
	}
	if snapshots := store.SnapshotsOf(storage); snapshots != nil {
		if err := snapshots.CheckNoOrphans(); err != nil {
			return state, fmt.Errorf("raft: node %s cannot begin with an empty log: %w", r.ID(), err)
		}
	}
	incarnation := r.env.Random()
	batch := proto.SaveBatch{HardState: &proto.HardState{ID: r.ID(), Incarnation: incarnation, Joined: true}}
	var known proto.Learned
	switch {
	case returning != nil:
		if last := r.loadClusterRecord().LastUse; r.settings.Core.NameAndAddress().IsCopyOf(last) {
			return state, fmt.Errorf("%w: the directory of node %s was in the middle of a repair at %s, in cluster %q, "+
				"and is treated as a copy: "+proto.DiscardData+" and its state, then "+proto.AddAgain, proto.ErrWrongCluster, r.ID(), last.Address, last.Cluster)
		}
		batch.HardState.Fingerprint = returning.Fingerprint // the state machine fits no other cluster
		known = r.inheritedRecord()
		known.LastUse = r.settings.Core.NameAndAddress() // so that a copy does not return in its place
	case r.settings.Core.Begins == proto.ByInvitation && r.settings.Invitation != nil: // so that it knows whom to ask, even if it crashes before it answers
		known = *r.settings.Invitation
	}
	known.IsWitness = r.settings.Witness
	batch.HardState.Learned = known.Marshal()
	if err := storage.Save(batch); err != nil {
		return state, fmt.Errorf("raft: node %s cannot save its first state: %w", r.ID(), err)
	}
	return proto.StorageState{HardState: *batch.HardState}, nil
}

// resumeState finds the sessions that belong to the state machine, unless both have outlived a damaged disk.
func (r *Replica) resumeState(storage store.Storage, d *driver.Driver, found state.Recovered) (err error) {
	switch {
	case d.HasPartialState():
		r.sessions = session.New()
	case r.survived > 0:
		d.ResumeAt(r.survived)
	case r.machine.isDurable():
		r.sessions, err = recoverSessions(storage, d, found)
	default:
		r.sessions = session.New()
	}
	return err
}

// StartDriver returns the driver of a node that starts, and what it has found. The state machine begins with the newest
// snapshot, or with what it has kept itself.
func StartDriver(ctx context.Context, c *core.Core, snapshots *store.Snapshots, machine MachineFuncs, settings driver.Settings) (*driver.Driver, state.Recovered, error) {
	found, err := recoverState(ctx, c, snapshots, machine, settings)
	if err != nil {
		return nil, found, err
	}
	d := driver.New(c, settings)
	d.Resume(found)
	return d, found, nil
}

func recoverState(ctx context.Context, c *core.Core, snapshots *store.Snapshots, machine MachineFuncs, settings driver.Settings) (found state.Recovered, err error) {
	id := c.ID()
	if snapshots == nil {
		return found, fmt.Errorf("%w of node %q: its Storage returns no SnapshotStore", proto.ErrConfig, id)
	}
	if err := openSnapshots(c, snapshots); err != nil {
		return found, fmt.Errorf("raft: node %s cannot open its snapshots: %w", id, err)
	}
	if c.IsWitness() {
		return found, nil
	}
	found.IsOld = machine.holdsOldState
	if machine.isDurable() {
		if found.Applied, found.IsPartial, err = machine.keptState(snapshots.FS, snapshots.Dir); err != nil {
			return found, fmt.Errorf("raft: the state machine of node %s cannot report its applied index: %w", id, err)
		}
	}
	found.LastCommand = found.Applied
	keepsState := machine.isDurable() && !found.IsPartial
	if keepsState {
		if err := resumeCheckpoint(c, snapshots, &found); err != nil {
			return found, fmt.Errorf("raft: node %s cannot read its checkpoint: %w", id, err)
		}
	}
	if found.SnapshotBytes, err = beginAtSnapshot(ctx, c, snapshots, found, keepsState, settings.ReturnsAs != 0); err != nil {
		return found, err
	}
	if v := c.View(); found.IsPartial && v.Snapshot == 0 && v.Last > 0 { // with an empty log, a leader may still send one
		return found, proto.WithSentinel(fmt.Errorf("raft: node %s needs a snapshot, because its state machine holds part of one: %w", id, lackOfSnapshot(snapshots)), errLostState)
	}
	if err := checkEmptyState(c, &found); err != nil {
		return found, err
	}
	if last := c.LastApplicable(found.LastCommand); found.LastCommand > last {
		if settings.ReturnsAs == 0 {
			return found, aheadOfLog(id, snapshots, found.LastCommand, last)
		}
		found.Applied, found.Kept = 0, found.Applied
	}
	if err := snapshots.Clean(); err != nil {
		return found, fmt.Errorf("raft: node %s cannot clean up its snapshots: %w", id, err)
	}
	found.Partial = snapshots.Interrupted()
	for _, file := range snapshots.Files.List() {
		if file.Err != nil {
			found.Damaged = append(found.Damaged, state.DamagedSnapshot{Index: proto.Index(file.Index), Err: file.Err})
		}
	}
	return found, nil
}

var (
	errAheadOfLog = errors.New("one of them belongs to another node, or has lost data")
	errLostState  = errors.New("has lost data")
)

// aheadOfLog returns the error for a state machine that has applied more than the log holds.
func aheadOfLog(id proto.NodeID, snapshots *store.Snapshots, applied, last proto.Index) error {
	for _, file := range snapshots.Files.List() {
		if file.Err != nil && proto.Index(file.Index) >= applied { // it was restored, and had not replaced the log yet
			return fmt.Errorf("raft: node %s needs a snapshot, because its state machine has applied entry %d and its log ends at %d: %w",
				id, applied, last, store.DiskError(file.Err))
		}
	}
	err := fmt.Errorf("raft: the state machine of node %s has applied entry %d, and its log ends at %d: %w", id, applied, last, errAheadOfLog)
	if last > core.BootstrapIndex { // its last write may be damaged, which looks like a torn one
		return proto.WithSentinel(err, proto.ErrOlderCopy)
	}
	return fmt.Errorf("%w: %s. If other members have it, delete the state, %s, then %s", err, proto.KeepState, proto.DiscardData, proto.AddAgain)
}

// beginAtSnapshot passes the newest undamaged snapshot to the core, and returns its size. Without a
// snapshot the node cannot start if entries are compacted that the state machine has not made
// durable.
func beginAtSnapshot(ctx context.Context, c *core.Core, snapshots *store.Snapshots, found state.Recovered, keepsState, isRepaired bool) (uint64, error) {
	v := c.View()
	id, first, applied := v.Header.From, v.First, found.Applied
	newest, size, err := snapshots.Newest(ctx, first-1)
	var damage *proto.CorruptError
	switch covered := applied >= first-1 && v.Configuration.Index <= v.Last; { // a later one is that of a deferred snapshot
	case err != nil && !(covered && errors.As(err, &damage)):
		return 0, fmt.Errorf("raft: node %s cannot use its snapshots, and its log starts at entry %d: %w", id, first, err)
	case newest != nil && mayHaveRestored(c, newest, found.LastCommand, isRepaired):
		return size, c.Install(0, *newest)
	case newest != nil:
		return size, c.InstallAtStart(*newest)
	case covered:
		return size, nil
	case found.CheckpointDamage != nil:
		return 0, fmt.Errorf("raft: node %s cannot tell whether its state machine has the entries up to %d: %w", id, first-1, found.CheckpointDamage)
	case keepsState && (!v.KeepsSessions || found.IsBehindCheckpoint):
		return 0, fmt.Errorf("raft: the state machine of node %s %w: it has applied entry %d, "+
			"and the entries up to %d are in no log and no snapshot here, since it had made them durable. "+
			"The data directory is intact. Give the state machine its data back, or replace this member: "+proto.DiscardData+", then "+proto.AddAgain,
			id, errLostState, applied, first-1)
	default:
		return 0, fmt.Errorf("raft: node %s has no snapshot of entry %d, and its log starts after that entry: "+
			"its state machine would miss the earlier entries: %w", id, first-1, lackOfSnapshot(snapshots))
	}
}

// mayHaveRestored reports whether a state with this last command may come from a snapshot that had not replaced the log yet. That log
// must not stay, because the start commits it up to there. An entry that is committed, or of the snapshot's term, agrees with both.
// The state of a repaired node may be ahead of its log anyway, and commits nothing then.
func mayHaveRestored(c *core.Core, s *proto.SnapshotMetadata, command proto.Index, isRepaired bool) bool {
	if command > c.Log().Last() {
		return !isRepaired
	}
	return command > c.Commit() && !c.Log().Matches(command, s.Term)
}

// lackOfSnapshot returns the damage that leaves a node without a snapshot.
func lackOfSnapshot(snapshots *store.Snapshots) error {
	if files := snapshots.Files.List(); len(files) > 0 && files[0].Err != nil {
		return store.DiskError(files[0].Err)
	}
	return &proto.CorruptError{File: snapshots.Dir, Reason: "a snapshot is missing"}
}
