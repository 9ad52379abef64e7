package simulation

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// The process of a simulated node, with the judge's bookkeeping: its start, its end, and its disks.

// start starts a process on the disk.
func (n *node) start() {
	if n.host != nil {
		n.startHosted()
		return
	}
	if n.replica != nil || n.disk == nil || !n.inUse || n.retired {
		return
	}
	n.process++
	n.mayUpdate()
	n.joins = n.joins || n.durable.Removed && !n.mayBelong(n) // as the error of a removed node advises
	n.machine = &stateMachine{node: n, store: sim.NewStore()}
	r := replica.New(n.replicaSettings(), n.machine.resume(), env{n})
	n.listeners[n.address] = n
	n.run(r, env{n})
}

// run starts a new replica on the disk.
func (n *node) run(r *replica.Replica, e replica.Env) {
	n.replica = r
	n.leadJobs()
	err := e.OpenDisk(context.Background())
	if err == nil {
		r.Serve()
		n.awaitState()
		return
	}
	r.Fail(err)
	if r.Probe().IsBetweenDisks() {
		n.world.Count("damage found at a start")
	}
	n.fail(err)
}

func (n *node) replicaSettings() replica.Settings {
	s := replica.Settings{
		Core: core.Settings{
			ID: n.id, Address: n.address, Cluster: n.settings.cluster, Repairs: n.settings.repairs,
			HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout,
			MaxBatchBytes: n.settings.batchBytes, MaxInflightBytes: inflightBytes, MaxInflightMessages: n.settings.window,
			ChunkBytes: n.settings.chunkBytes, Lease: n.settings.lease(),
		},
		Driver: driver.Settings{
			Peers: maps.Clone(n.directory), MaxApplyBytes: 4 << 10, MaxUnappliedBytes: n.settings.unapplied, LogCacheBytes: n.settings.cacheBytes,
			SnapshotEntries: n.snapshots, SnapshotBytes: 4 << 10, TrailingEntries: n.trailing,
			Checksums: n.checksums(), CompareInterval: compareInterval, Version: n.version(), StopOnDivergence: n.stopsOnDivergence(),
			StatesAddress: true, RemoveDeadAfter: n.settings.removeDeadAfter,
			DiskStallLimit: 5 * electionTimeout, SnapshotRate: n.settings.snapshotRate, WitnessBytes: n.settings.witnessBytes,
		},
		Procedures: procedure.Settings{
			Self: proto.Member{ID: n.id, Address: n.address, Witness: n.isWitness}, Cluster: n.settings.cluster,
			ForwardsAll: n.settings.forwards, HasAdmit: true,
			HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout, CheckAddress: checkAddress,
		},
		Admit:           n.admit,
		MaxPendingBytes: n.settings.pending, MaxBatchBytes: dequeueBytes, Witness: n.isWitness,
		// These differ between members.
		MaxCommandBytes: max(commandBytes, n.settings.largest) + n.number, MaxSessions: n.settings.maxSessions + n.number%2,
		SessionReplyBytes: n.settings.sessionBytes, ForwardProposals: n.settings.forwards,
	}
	s.Begin(proto.BeginningOf(n.joins, n.settings.allJoin))
	if n.settings.lacksAdmit {
		s.Admit, s.Procedures.HasAdmit = nil, false
	}
	if n.settings.labels && n.number%2 == 0 {
		s.Procedures.Self.Metadata = []byte("of " + n.id)
	}
	if n.settings.waits && n.host == nil {
		n.varyWaitingNode(&s)
	}
	if !n.joins {
		s.Procedures.Peers = n.simulation.peers
	}
	if n.settings.allJoin {
		s.Procedures.Peers = n.simulation.peers
		maps.DeleteFunc(s.Driver.Peers, func(id proto.NodeID, _ string) bool { return n.simulation.peers[id] == "" && !n.hasNewAddresses })
	}
	return s
}

func (e env) DataDir() replica.Directory { return replica.Directory{FS: e.n.disk, Path: "data"} }
func (e env) Listen() error              { return nil }

func (e env) OpenDisk(ctx context.Context) error {
	n, r := e.n, e.n.replica
	n.epoch++
	n.since, n.otherDiskTerm = n.clock.Now(), 0
	n.prepareVolume(e.DataDir().HasTicket())
	storage, returning, err := e.DataDir().Open(n.id, wal.Options{
		SegmentBytes: n.settings.segmentBytes, Inline: true, Random: n.salts.Uint64, KeepsReserve: true,
	})
	if err != nil {
		return err
	}
	state, _ := storage.Load()
	if n.beginsBlank && !n.emptied && returning == nil && state.HardState.Incarnation == 0 {
		if err := storage.Save(core.Bootstrap(n.id, n.settings.cluster, 0, n.simulation.peers, e.Random())); err != nil {
			return errors.Join(err, storage.Abandon())
		}
	}
	n.ticket = returning
	if returning != nil && state.HardState.Incarnation == 0 && n.durable.Incarnation > 0 {
		n.recordSetAside()
	}
	snapshots := store.SnapshotsOf(storage)
	snapshots.Options.SyncBytes, snapshots.Options.ChunkBytes = 200, 100
	snapshots.FS = snapshotFS{snapshots.FS, n}
	n.addressBook = r.Routes.Choice() // not that of its last process
	err = r.Start(ctx, storage, returning)
	if state, _ = storage.Load(); state.HardState.Incarnation > 0 {
		n.storage, n.durable = storage, state.HardState
		n.recordDisk()
	}
	if err != nil {
		n.storage = nil
		return errors.Join(err, storage.Abandon())
	}
	n.lastWriteUnknown, n.ticket = false, r.Probe().Ticket()
	return nil
}

func (e env) BeginDisk() {
	n, r := e.n, e.n.replica
	driver := r.Probe().Driver()
	n.driver, n.hasConsent = &driver, false
	n.driver.CheckEachStep(n.settings.verifies) // most runs leave this to the judge, which needs no copy for each step
	n.chunk, n.peers = proto.Entries{}, map[proto.NodeID]*peerStream{}
	r.Probe().WatchApplier(n.applierTime, func(event core.Event) {
		if n.replica == r { // see [node.dropTask]
			n.checkSessions(event)
		}
	})
	n.skippedTo = max(n.skippedTo, n.driver.Applied(), n.driver.Kept(), r.Probe().Survived())
	n.countStart()
	n.world.Log(sim.Line{Kind: "start", Node: n.number, Peer: -1, Text: n.name})
	n.world.Count("starts")
	_ = n.scrub() // what a crash leaves must not count as damage
	n.traceState()
	if r.Probe().Survived() > 0 || n.driver.Kept() > 0 {
		n.later(0, func() { injector{n.simulation}.Backup(n.number) }) // while the state is ahead of the log
	}
}

// countStart counts what is special about the start on a disk.
func (n *node) countStart() {
	if list := store.SnapshotsOf(n.storage).Files.List(); len(list) > 0 && (list[0].Err != nil || proto.Index(list[0].Index) > n.driver.Snapshot()) {
		n.world.Count("snapshots fallen back from")
	}
	if n.replica.Probe().Survived() > 0 {
		n.world.Count("state machines that outlived their log")
	} else if n.driver.Kept() > 0 {
		n.world.Count("durable states ahead of a new log")
	}
}

// CloseDisk returns the result of [node.releaseDisk], which has not waited for the job.
func (e env) CloseDisk() bool { return !e.n.isInterrupted }

// releaseDisk finishes the work that was handed out, and closes the storage.
func (n *node) releaseDisk() {
	n.isInterrupted = false
	if n.driver == nil {
		return
	}
	if n.host != nil {
		n.tenant.AwaitSave()
	} else if n.saving != nil {
		n.written()
	}
	for n.task != nil {
		n.runTask()
	}
	n.runJobs()
	if n.replica.Probe().IsBetweenDisks() {
		n.replica.Probe().RefuseCalls() // the calls that are left in the inbox
		n.runJobs()
	}
	n.isInterrupted = !n.replica.Release()
	if c := n.driver; c != nil && n.settings.durable && (c.Last() != n.last || c.Term() != n.durable.Term || c.VotedFor() != n.durable.VotedFor) {
		n.lastWriteUnknown = true // a clean stop may write what is left, to save the replies of sessions
	}
	if own, isOwn := n.storage.(*store.DiskStorage); isOwn {
		_ = own.Close()
	}
	n.endDisk()
}

// endDisk drops all that was begun on the disk.
func (n *node) endDisk() {
	for _, p := range n.peers {
		p.stream.Close()
	}
	if n.storage != nil {
		_ = store.SnapshotsOf(n.storage).Close() // the goroutine of a stream would outlive the process
	}
	n.driver, n.storage, n.peers = nil, nil, nil
	n.saving, n.hungWrite, n.jobs = nil, nil, nil
	n.dropTask()
	n.traceState()
}

// end ends the process, and drops all work that it had begun.
func (n *node) end() {
	if n.alarm != nil {
		n.alarm.Cancel()
	}
	n.replica, n.alarm, n.awake = nil, nil, false
	n.endDisk()
}

// exit ends a process whose replica has stopped.
func (n *node) exit() {
	for _, c := range slices.Clone(n.callers) { // those that serve a peer hold memory of the host
		c.poll()
	}
	if n.isDamaged() || n.snapshotCorrupted { // it rescues its state
		n.rescuedUpTo = n.committed()
	}
	n.releaseDisk()
	n.replica.Finish(nil)
	n.keepState(false)
	if n.host != nil {
		n.endTenancy()
	} else {
		n.disk = n.disk.CrashClone(vfs.CrashKill, 0)
	}
	n.end()
}

// fail handles the error of a start or a turn. A failed or corrupt disk and a removal are expected. Any other
// cause means that the node has found a broken invariant.
func (n *node) fail(cause error) {
	n.world.Log(sim.Line{Kind: "stop", Node: n.number, Peer: -1, Text: n.name + cause.Error()})
	if n.host != nil {
		n.host.noteOlderCopy(cause)
	}
	if n.replica.Probe().IsBetweenDisks() {
		n.leaveDamagedDisk(cause)
		return
	}
	if n.host != nil {
		n.failHosted(cause)
		return
	}
	isRestarted := n.faultsOver && errors.Is(cause, vfs.ErrIO) // a late result of a write that failed during the faults
	switch {
	case errors.Is(cause, proto.ErrDiverged):
		n.failOverDivergence()
	case errors.Is(cause, proto.ErrRemoved):
		n.leave()
	case errors.Is(cause, proto.ErrOtherDisk) && n.mayStop():
		if n.mayBelong(n) {
			n.markLost()
		}
		isRestarted = n.settings.allJoin
		n.world.Count("members that learned of their other disk")
	case store.IsDamage(cause) && n.isDamaged():
		n.refusal, isRestarted = cause, true
		n.world.Count("repairs given up")
	case !errors.Is(cause, vfs.ErrIO):
		n.judge.Failf("no node has to stop", "%v", cause)
	}
	n.world.Count("nodes that stopped by themselves")
	n.exit()
	if isRestarted {
		n.world.After(electionTimeout/10, n.start)
	}
}

// stop ends the process as the end of Run's context does.
func (n *node) stop() {
	n.world.Log(sim.Line{Kind: "stop", Node: n.number, Peer: -1, Text: n.name})
	n.world.Count("nodes that were stopped")
	n.reportGone("leaders that were seen to end")
	n.replica.Stop(nil)
	n.exit()
}
