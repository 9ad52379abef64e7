package raft

import (
	"context"
	"errors"
	"maps"

	"github.com/raft/raft/internal/sim"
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
	r := newReplica(n.replicaSettings(), n.machine.resume(), simEnv{n})
	n.replica, n.places[n.address] = r, n
	err := simEnv{n}.openDisk(context.Background())
	if err == nil {
		r.serve()
		return
	}
	if r.fail(err); r.probe().isBetweenDisks() {
		n.world.Count("damage found at a start")
	}
	n.fail(err)
}

func (n *simNode) replicaSettings() replicaSettings {
	s := replicaSettings{
		core: coreSettings{
			id: n.id, address: n.address, join: n.joins, repairs: n.settings.repairs,
			heartbeatInterval: simHeartbeat, electionTimeout: simElectionTimeout, diskStallLimit: 5 * simElectionTimeout,
			maxBatchBytes: n.settings.batchBytes, maxInflightBytes: simWindow, maxInflightMessages: n.settings.window,
			snapshotRate: n.settings.snapshotRate, chunkBytes: n.settings.chunkBytes, lease: n.settings.lease(),
		},
		driver: driverSettings{
			peers: maps.Clone(n.directory), maxApplyBytes: 4 << 10, maxUnappliedBytes: n.settings.unapplied, logCacheBytes: n.settings.cacheBytes,
			snapshotEntries: n.snapshots, snapshotBytes: 4 << 10, trailingEntries: n.trailing,
			checksums: n.checksums(), compareInterval: simCompareInterval, version: n.version(), stopOnDivergence: n.stopsOnDivergence(),
			statesAddress: true, removeDeadAfter: n.settings.removeDeadAfter,
		},
		procedures: procedureSettings{
			self: Member{ID: n.id, Address: n.address}, join: n.joins, forwardsAll: n.settings.forwards, hasAdmit: true,
			heartbeatInterval: simHeartbeat, electionTimeout: simElectionTimeout, checkAddress: checkSimAddress,
		},
		admit:    n.admit,
		founders: n.simulation.peers, maxPendingBytes: n.settings.pending, maxBatchBytes: simBatch,
	}
	if n.settings.labels && n.number%2 == 0 {
		s.procedures.self.Metadata = []byte("of " + n.id)
	}
	if n.settings.alike {
		s.core.asksToJoin, s.driver.asksToVote, s.procedures.peers = true, true, n.simulation.peers
		maps.DeleteFunc(s.driver.peers, func(id NodeID, _ string) bool { return n.simulation.peers[id] == "" && !n.toldAddresses })
	}
	return s
}

func (e simEnv) dataDir() (vfs.FS, string) { return e.n.disk, "data" }
func (e simEnv) listen() error             { return nil }

func (e simEnv) openDisk(ctx context.Context) error {
	n, r := e.n, e.n.replica
	n.life++
	n.since, n.told = n.clock.Now(), 0
	returning, err := resumeRepair(n.disk, "data", n.id)
	if err != nil {
		return err
	}
	storage, err := openDiskStorage(n.disk, "data", wal.Options{SegmentBytes: n.settings.segmentBytes, Inline: true, Random: n.salts.Uint64})
	if err != nil {
		return err
	}
	state, _ := storage.Load()
	if n.ticket = returning; returning != nil && state.HardState.Incarnation == 0 && n.durable.Incarnation > 0 {
		n.noteSetAside()
	}
	snapshots := storage.Snapshots()
	snapshots.options.SyncBytes, snapshots.options.ChunkBytes = 200, 100
	snapshots.fs = simSnapshotFiles{snapshots.fs, n}
	book, err := r.start(ctx, storage, returning)
	if state, _ = storage.Load(); state.HardState.Incarnation > 0 {
		n.storage, n.durable = storage, state.HardState
		n.noteWritten()
	}
	if err != nil {
		n.storage = nil
		return joinClose(err, storage.abandon())
	}
	n.book, n.unsure, n.ticket = book, false, r.probe().ticket()
	return nil
}

func (e simEnv) beginDisk() {
	n, r := e.n, e.n.replica
	driver := r.probe().driver()
	n.driver, n.isExcused = &driver, false
	n.driver.checkEachStep(n.settings.verifies) // in most lives the judge looks at it, without a copy for each step
	n.chunk, n.peers = Entries{}, map[NodeID]*simPeer{}
	r.probe().watchApplier(n.applierTime, n.noteSessions)
	n.countStart()
	n.world.Note(sim.Line{Kind: "start", Node: n.number, Peer: -1})
	n.world.Count("starts")
	_ = n.scrub() // whatever a crash has left is no damage
	n.show()
	if r.probe().survived() > 0 || n.driver.kept() > 0 {
		n.later(0, func() { simMachines{n.simulation}.Backup(n.number) }) // while the state is ahead of the log
	}
}

// countStart counts what is special about the start on a disk.
func (n *simNode) countStart() {
	if list := n.storage.snapshots.files.List(); len(list) > 0 && (list[0].Err != nil || Index(list[0].Index) > n.driver.snapshot()) {
		n.world.Count("snapshots fallen back from")
	}
	if n.replica.probe().survived() > 0 {
		n.world.Count("state machines that outlived their log")
	} else if n.driver.kept() > 0 {
		n.world.Count("durable states ahead of a new log")
	}
}

// closeDisk returns the result of [simNode.releaseDisk], which has not waited for the job.
func (e simEnv) closeDisk() bool { return !e.n.isInterrupted }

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
	if n.replica.probe().isBetweenDisks() {
		n.replica.probe().refuseCalls() // the calls that are left in the inbox
		n.runJobs()
	}
	n.isInterrupted = !n.replica.release()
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
	if n.replica.probe().isBetweenDisks() {
		n.leaveDamagedDisk(cause)
		return
	}
	isRestarted := n.over && errors.Is(cause, vfs.ErrIO) // it hears only now of a write that failed before
	switch {
	case errors.Is(cause, ErrDiverged) && n.driver == nil:
		n.refusedOverDivergence()
	case errors.Is(cause, ErrDiverged):
		n.stoppedOverDivergence()
	case errors.Is(cause, ErrRemoved):
		n.leave()
	case errors.Is(cause, ErrOtherDisk) && n.mayStop():
		if n.mayBelong(n) {
			n.lose()
		}
		isRestarted = n.settings.alike
		n.world.Count("members that were told of their other disk")
	case isDamage(cause) && n.isDamaged():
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
	n.replica.stop(nil)
	n.exit()
}
