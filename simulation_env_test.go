package raft

import (
	"context"
	"slices"
	"time"

	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/vfs"
)

// simEnv is the [env] of a replica on a simulated machine. All work takes a while, and is lost if
// the process ends first.
type simEnv struct{ n *simNode }

func (e simEnv) now() time.Duration { return e.n.clock.Now() }
func (e simEnv) wake()              { e.n.wake() }
func (e simEnv) random() uint64     { return e.n.salts.Uint64() | 1 }

func (e simEnv) updatePeers(addresses map[NodeID]string) { e.n.book = addresses }
func (e simEnv) closeStream(peer NodeID)                 { e.n.reset(peer) }

func (e simEnv) closeStreams() {
	for _, peer := range sortedKeys(e.n.peers) {
		e.n.reset(peer)
	}
}

func (e simEnv) send(r request) {
	e.n.checkRequest(r)
	if !e.n.hasNoRoomFor(r) {
		e.n.send(r)
	}
}

// watchLeader does nothing, because [simNode.reportGone] also tells nodes that do not watch.
func (e simEnv) watchLeader(Term, NodeID, uint64) {}

func (e simEnv) save(batch *SaveBatch) {
	n := e.n
	n.saving = batch
	n.later(n.takes(2*time.Millisecond)+time.Duration(n.slowDisk*float64(n.takes(2*time.Second))), func() {
		switch happen := n.inWrite; {
		case happen != nil:
			n.inWrite = nil
			happen()
		case n.hung:
			n.world.Count("writes that hung")
			n.waiting = n.written
		default:
			n.written()
		}
	})
}

func (e simEnv) apply(task *applyTask) {
	n := e.n
	if n.task = task; task.restore != (EntryID{}) {
		n.restores++
	}
	n.later(n.takes(time.Millisecond)+time.Duration(n.slowApply*float64(n.takes(3*time.Second))), n.runTask)
}

func (e simEnv) run(j job) {
	n, most := e.n, 2*time.Millisecond
	switch j.kind {
	case jobAdmit, jobCheckFiles, jobBetweenDisks:
		n.runInProcess(j)
		return
	case jobRead:
		most = 5 * time.Millisecond
	case jobWriteView:
		most, j.do = 20*time.Millisecond, n.countingSnapshots(j.do)
	}
	n.jobs = append(n.jobs, &j)
	n.later(n.takes(most), func() { n.runJob(&j) })
}

func (e simEnv) note(note note, _ error) {
	n := e.n
	switch n.world.Count(note.action); note.action {
	case "storage repaired", "could not remove the ticket of a repair":
		n.ticket = nil
	case "found cluster":
		n.judgeFounding()
	}
	n.world.Note(sim.Line{Kind: note.action, Node: n.number, Peer: n.numberOf(note.peer), Text: n.name + note.fact})
}

func (e simEnv) warn(action string, _ error)       { e.n.world.Count(action) }
func (e simEnv) showLeadership(Leadership)         {}
func (e simEnv) callBack(done callback, err error) { done(Result{}, err) }

// later calls do after a while, unless the process has ended by then.
func (n *simNode) later(after time.Duration, do func()) {
	life := n.life
	n.world.After(after, func() {
		if n.life == life && n.driver != nil {
			do()
		}
	})
}

// laterInProcess is later for what outlasts a disk.
func (n *simNode) laterInProcess(after time.Duration, do func()) {
	process := n.process
	n.world.After(after, func() {
		if n.process == process && n.replica != nil {
			do()
		}
	})
}

// runInProcess runs a job that belongs to no disk. Admit and the check of all files may be slow.
func (n *simNode) runInProcess(j job) {
	most := 5 * time.Millisecond
	if j.kind != jobBetweenDisks && !n.over && n.random.IntN(4) == 0 {
		most = 6 * simElectionTimeout
		n.world.Count("slow answers of Admit or of a check of the files")
	}
	n.laterInProcess(n.takes(most), func() {
		moves := j.kind == jobBetweenDisks && stepOf(n.replica.probe().replacement()) == stepMovesFiles
		fails := moves && n.beforeSettingAside()
		if j.do(); fails {
			n.crash(vfs.CrashScatter, n.random.Uint64())
			n.start()
		}
	})
}

func (e simEnv) call(_ context.Context, a askPeer, done func(*ForwardResponse, error)) {
	n, process, peer := e.n, e.n.process, a.request.To
	if a.address != "" {
		n.book = map[NodeID]string{peer: a.address}
	}
	a.timeout = min(a.timeout, 60*simElectionTimeout) // a connection that loses a message breaks in the end
	to := n.find(peer)
	arrive := func(b []byte, respond responder) {
		request := decoded[ForwardRequest](b)
		to.replica.receive(request, to.serving(request, a.timeout, respond))
	}
	n.carry(to, a.request, a.timeout, arrive, func(b []byte, err error) {
		switch {
		case n.process != process || n.replica == nil:
		case err != nil:
			done(nil, err)
		default:
			done(decoded[ForwardResponse](b), nil)
		}
	})
}

func (n *simNode) runTask() {
	defer n.work()()
	task := n.task
	n.task = nil
	n.replica.apply(task)
}

func (n *simNode) runJobs() {
	for len(n.jobs) > 0 {
		n.runJob(n.jobs[0])
	}
}

func (n *simNode) runJob(j *job) {
	defer n.work()()
	n.jobs = slices.DeleteFunc(n.jobs, func(other *job) bool { return other == j })
	wasReceiving := n.replica.probe().isReceiving()
	result := j.do()
	switch e := result.(type) {
	case entriesRead:
		n.world.Count("reads for followers")
	case chunkStored:
		n.noteStored(e, wasReceiving)
	}
	n.replica.post(result)
}

// cutShort lets one job that writes get as far as it happens to, because the process ends.
func (n *simNode) cutShort() {
	for _, j := range n.jobs {
		if (j.kind == jobWriteView || j.kind == jobReceive) && n.random.IntN(2) == 0 {
			n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(12))
			j.do() // nobody hears of it
			n.world.Count("snapshots cut short")
			return
		}
	}
}

// countingSnapshots returns write, which also counts its result if the view is for a snapshot.
func (n *simNode) countingSnapshots(write func() driverEvent) func() driverEvent {
	at, isSnapshot := n.driver.capturedSnapshot()
	if !isSnapshot {
		return write
	}
	isJoint := n.driver.configurationAt(at).isJoint()
	return func() driverEvent {
		written := write().(snapshotWritten)
		n.count(written.err, "snapshots taken", "snapshots that could not be taken")
		if written.err == nil && isJoint {
			n.world.Count("snapshots in a joint phase")
		}
		return written
	}
}

// noteStored counts a chunk, and now and then ends the process in the middle of a transfer.
func (n *simNode) noteStored(stored chunkStored, wasReceiving bool) {
	n.count(stored.err, "chunks stored", "chunks that could not be stored")
	fresh := uint64(0) // what a file that is new would have
	if request := stored.chunk.request; request.Offset == 0 {
		fresh = uint64(len(request.Data))
	}
	if !wasReceiving && stored.err == nil && stored.complete == nil && stored.next > fresh {
		n.world.Count("transfers resumed")
	}
	if stored.complete == nil && !n.over && n.random.IntN(20) == 0 {
		n.failSoon()
	}
}
