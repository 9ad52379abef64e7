package simulation

import (
	"context"
	"errors"
	"maps"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/vfs"
	"github.com/raft/raft/internal/wal"
)

// How a simulated process starts and ends, and opens and closes its disks. This is what a Node adds to
// its replica, with the judge's bookkeeping.

// start makes a process of what the disk holds.
func (n *simNode) start() {
	if n.replica != nil || n.disk == nil || !n.employed || n.retired {
		return
	}
	n.process++
	n.joins = n.joins || n.durable.Removed && !n.mayBelong(n) // as the error advises that it ends with otherwise
	n.machine = &simMachine{node: n, store: sim.NewStore()}
	r := replica.New(n.replicaSettings(), n.machine.resume(), simEnv{n})
	n.replica, n.places[n.address] = r, n
	err := simEnv{n}.OpenDisk(context.Background())
	if err == nil {
		r.Serve()
		return
	}
	if r.Fail(err); r.Probe().IsBetweenDisks() {
		n.world.Count("damage found at a start")
	}
	n.fail(err)
}

func (n *simNode) replicaSettings() replica.Settings {
	s := replica.Settings{
		Core: core.Settings{
			ID: n.id, Address: n.address, Join: n.joins, Repairs: n.settings.repairs,
			HeartbeatInterval: simHeartbeat, ElectionTimeout: simElectionTimeout, DiskStallLimit: 5 * simElectionTimeout,
			MaxBatchBytes: n.settings.batchBytes, MaxInflightBytes: simWindow, MaxInflightMessages: n.settings.window,
			SnapshotRate: n.settings.snapshotRate, ChunkBytes: n.settings.chunkBytes, Lease: n.settings.lease(),
		},
		Driver: core.DriverSettings{
			Peers: maps.Clone(n.directory), MaxApplyBytes: 4 << 10, MaxUnappliedBytes: n.settings.unapplied, LogCacheBytes: n.settings.cacheBytes,
			SnapshotEntries: n.snapshots, SnapshotBytes: 4 << 10, TrailingEntries: n.trailing,
			Checksums: n.checksums(), CompareInterval: simCompareInterval, Version: n.version(), StopOnDivergence: n.stopsOnDivergence(),
			StatesAddress: true, RemoveDeadAfter: n.settings.removeDeadAfter,
		},
		Procedures: procedure.Settings{
			Self: proto.Member{ID: n.id, Address: n.address}, Join: n.joins, ForwardsAll: n.settings.forwards, HasAdmit: true,
			HeartbeatInterval: simHeartbeat, ElectionTimeout: simElectionTimeout, CheckAddress: checkSimAddress,
		},
		Admit:    n.admit,
		Founders: n.simulation.peers, MaxPendingBytes: n.settings.pending, MaxBatchBytes: simBatch,
	}
	if n.settings.labels && n.number%2 == 0 {
		s.Procedures.Self.Metadata = []byte("of " + n.id)
	}
	if n.settings.alike {
		s.Core.AsksToJoin, s.Driver.AsksToVote, s.Procedures.Peers = true, true, n.simulation.peers
		maps.DeleteFunc(s.Driver.Peers, func(id proto.NodeID, _ string) bool { return n.simulation.peers[id] == "" && !n.toldAddresses })
	}
	return s
}

func (e simEnv) DataDir() (vfs.FS, string) { return e.n.disk, "data" }
func (e simEnv) Listen() error             { return nil }

func (e simEnv) OpenDisk(ctx context.Context) error {
	n, r := e.n, e.n.replica
	n.life++
	n.since, n.told = n.clock.Now(), 0
	returning, err := replica.ResumeRepair(n.disk, "data", n.id)
	if err != nil {
		return err
	}
	storage, err := store.OpenDiskStorage(n.disk, "data", wal.Options{SegmentBytes: n.settings.segmentBytes, Inline: true, Random: n.salts.Uint64})
	if err != nil {
		return err
	}
	state, _ := storage.Load()
	if n.ticket = returning; returning != nil && state.HardState.Incarnation == 0 && n.durable.Incarnation > 0 {
		n.noteSetAside()
	}
	snapshots := store.SnapshotsOf(storage)
	snapshots.Options.SyncBytes, snapshots.Options.ChunkBytes = 200, 100
	snapshots.Fs = simSnapshotFiles{snapshots.Fs, n}
	book, err := r.Start(ctx, storage, returning)
	if state, _ = storage.Load(); state.HardState.Incarnation > 0 {
		n.storage, n.durable = storage, state.HardState
		n.noteWritten()
	}
	if err != nil {
		n.storage = nil
		return errors.Join(err, storage.Abandon())
	}
	n.book, n.unsure, n.ticket = book, false, r.Probe().Ticket()
	return nil
}

func (e simEnv) BeginDisk() {
	n, r := e.n, e.n.replica
	driver := r.Probe().Driver()
	n.driver, n.isExcused = &driver, false
	n.driver.CheckEachStep(n.settings.verifies) // in most lives the judge looks at it, without a copy for each step
	n.chunk, n.peers = proto.Entries{}, map[proto.NodeID]*simPeer{}
	r.Probe().WatchApplier(n.applierTime, n.noteSessions)
	n.countStart()
	n.world.Note(sim.Line{Kind: "start", Node: n.number, Peer: -1})
	n.world.Count("starts")
	_ = n.scrub() // whatever a crash has left is no damage
	n.show()
	if r.Probe().Survived() > 0 || n.driver.Kept() > 0 {
		n.later(0, func() { simMachines{n.simulation}.Backup(n.number) }) // while the state is ahead of the log
	}
}

// countStart counts what is special about the start on a disk.
func (n *simNode) countStart() {
	if list := store.SnapshotsOf(n.storage).Files.List(); len(list) > 0 && (list[0].Err != nil || proto.Index(list[0].Index) > n.driver.Snapshot()) {
		n.world.Count("snapshots fallen back from")
	}
	if n.replica.Probe().Survived() > 0 {
		n.world.Count("state machines that outlived their log")
	} else if n.driver.Kept() > 0 {
		n.world.Count("durable states ahead of a new log")
	}
}

// CloseDisk returns the result of [simNode.releaseDisk], which has not waited for the job.
func (e simEnv) CloseDisk() bool { return !e.n.isInterrupted }

// releaseDisk finishes the work that was handed out, and closes the storage.
func (n *simNode) releaseDisk() {
	if n.isInterrupted = false; n.driver == nil {
		return
	}
	if n.saving != nil {
		n.written()
	}
	if n.task != nil {
		n.runTask()
	}
	n.runJobs()
	if n.replica.Probe().IsBetweenDisks() {
		n.replica.Probe().RefuseCalls() // the calls that are left in the inbox
		n.runJobs()
	}
	n.isInterrupted = !n.replica.Release()
	_ = n.storage.Close()
	n.endDisk()
}

// endDisk drops all that was begun on the disk.
func (n *simNode) endDisk() {
	for _, p := range n.peers {
		p.stream.Close()
	}
	n.driver, n.storage, n.peers = nil, nil, nil
	n.saving, n.waiting, n.task, n.jobs = nil, nil, nil, nil
	n.show()
}

// end ends the process: nothing that it had begun comes to it any more.
func (n *simNode) end() {
	if n.alarm != nil {
		n.alarm.Cancel()
	}
	n.replica, n.alarm, n.awake = nil, nil, false
	n.endDisk()
}

// exit ends a process whose replica has stopped.
func (n *simNode) exit() {
	n.releaseDisk()
	n.keepState(false)
	n.disk = n.disk.CrashClone(vfs.CrashKill, 0)
	n.end()
}

// fail handles the error of a start or of a turn. The only good causes are a disk that fails or has
// rotted, and a removal. Any other means that the node has found a broken promise.
func (n *simNode) fail(cause error) {
	n.world.Note(sim.Line{Kind: "stop", Node: n.number, Peer: -1, Text: cause.Error()})
	if n.replica.Probe().IsBetweenDisks() {
		n.leaveDamagedDisk(cause)
		return
	}
	isRestarted := n.over && errors.Is(cause, vfs.ErrIO) // it hears only now of a write that failed before
	switch {
	case errors.Is(cause, proto.ErrDiverged) && n.driver == nil:
		n.refusedOverDivergence()
	case errors.Is(cause, proto.ErrDiverged):
		n.stoppedOverDivergence()
	case errors.Is(cause, proto.ErrRemoved):
		n.leave()
	case errors.Is(cause, proto.ErrOtherDisk) && n.mayStop():
		if n.mayBelong(n) {
			n.lose()
		}
		isRestarted = n.settings.alike
		n.world.Count("members that were told of their other disk")
	case store.IsDamage(cause) && n.isDamaged():
		n.refusal, isRestarted = cause, true
		n.world.Count("repairs given up")
	case !errors.Is(cause, vfs.ErrIO):
		n.judge.Accuse("no node has to stop", "%v", cause)
	}
	n.world.Count("nodes that stopped by themselves")
	if n.exit(); isRestarted {
		n.world.After(simElectionTimeout/10, n.start)
	}
}

// stop ends the process as the end of Run's context does.
func (n *simNode) stop() {
	n.world.Note(sim.Line{Kind: "stop", Node: n.number, Peer: -1})
	n.world.Count("nodes that were stopped")
	n.reportGone("leaders that were seen to end")
	n.replica.Stop(nil)
	n.exit()
}
