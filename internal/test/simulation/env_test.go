package simulation

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	"github.com/raft/raft/internal/driver/state"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// env is the [replica.Env] of a replica on a simulated machine. All work takes a while, and is lost if
// the process ends first.
type env struct{ n *node }

func (e env) Now() time.Duration { return e.n.clock.Now() }
func (e env) Wake()              { e.n.wake() }
func (e env) Random() uint64     { return e.n.salts.Uint64() | 1 }

func (e env) UpdatePeers(addresses map[proto.NodeID]string) { e.n.addressBook = addresses }
func (e env) NamePeers(map[proto.NodeID]proto.Candidates)   {}
func (e env) CloseStream(peer proto.NodeID)                 { e.n.closeStream(peer) }

func (e env) CloseStreams() {
	for _, peer := range proto.SortedKeys(e.n.peers) {
		e.n.closeStream(peer)
	}
}

func (e env) Send(r core.Request) {
	e.n.checkRequest(r)
	if !e.n.hasNoRoomFor(r) {
		e.n.send(r)
	}
}

// WatchLeader does nothing, because [node.reportGone] also notifies nodes that do not watch.
func (e env) WatchLeader(proto.Term, proto.NodeID, uint64) {}

func (e env) Save(batch proto.SaveBatch) {
	n := e.n
	n.checkBoundTerms(batch.Entries)
	n.saving = &batch
	n.fillDuringWrite(batch)
	n.later(n.upTo(2*time.Millisecond)+time.Duration(n.slowDisk*float64(n.upTo(2*time.Second))), func() {
		switch happen := n.inWrite; {
		case happen != nil:
			n.inWrite = nil
			happen()
		case n.hung:
			n.world.Count("writes that hung")
			n.hungWrite = n.written
		default:
			n.written()
		}
	})
}

func (e env) Apply(task driver.ApplyTask) {
	n := e.n
	n.task = &task
	if task.Restore != (proto.EntryID{}) {
		n.restores++
	}
	n.later(n.upTo(time.Millisecond)+time.Duration(n.slowApply*float64(n.upTo(3*time.Second)))+n.waitForView(), n.runTask)
}

func (e env) Run(j replica.Job) {
	n, most := e.n, 2*time.Millisecond
	switch j.Kind {
	case replica.JobAdmit, replica.JobCheckFiles, replica.JobBetweenDisks:
		n.runInProcess(j)
		return
	case replica.JobRead:
		most = 5 * time.Millisecond
	case replica.JobWriteView:
		most, j.Do = 20*time.Millisecond, n.countingSnapshots(j.Do)
	}
	n.jobs = append(n.jobs, &j)
	n.runJobLater(n.upTo(most), &j)
}

// runJobLater runs a job once the disk does not hang.
func (n *node) runJobLater(after time.Duration, j *replica.Job) {
	n.later(after, func() {
		if n.hung || n.host != nil && n.host.hung {
			n.world.Count("jobs that hung")
			n.runJobLater(heartbeatInterval, j)
		} else {
			n.runJob(j)
		}
	})
}

func (e env) Log(note core.LogLine, _ error) {
	n := e.n
	n.world.Count(note.Action)
	if strings.Contains(note.Fact, "update all members") {
		n.judge.Failf("all run one release", "%s: %s: %s", n.id, note.Action, note.Fact)
	}
	switch note.Action {
	case "storage repaired", "could not remove the ticket of a repair":
		n.ticket = nil
	case "replace damaged data by a snapshot":
		n.rescuedIn, n.rescuedUpTo = n.epoch, n.committed()
	case "bootstrap cluster":
		n.checkFounding()
	}
	n.world.Log(sim.Line{Kind: note.Action, Node: n.number, Peer: n.numberOf(note.Peer), Text: n.name + note.Fact})
}

func (e env) CallBack(done replica.Caller, result proto.Result, err error) {
	done.Complete(result, err)
}

// Warn counts a warning. No simulated code panics on purpose, so a replica must not have recovered from that.
func (e env) Warn(action string, err error) {
	if strings.Contains(err.Error(), "panicked") {
		e.n.judge.Failf("nothing panics", "%s: %s: %v", e.n.id, action, err)
	}
	e.n.world.Count(action)
}

// later calls do after a delay, unless the process has ended or left its disk by then.
func (n *node) later(after time.Duration, do func()) {
	epoch := n.epoch
	n.world.After(after, func() {
		if n.epoch == epoch && n.driver != nil {
			do()
		}
	})
}

// laterInProcess is later for work that outlasts a disk.
func (n *node) laterInProcess(after time.Duration, do func()) {
	process := n.process
	n.world.After(after, func() {
		if n.process == process && n.replica != nil {
			do()
		}
	})
}

// slowAdmitTime is how long Admit may take amid the faults.
const slowAdmitTime = 6 * electionTimeout

// runInProcess runs a job that belongs to no disk. Admit and the check of all files may be slow.
func (n *node) runInProcess(j replica.Job) {
	most := 5 * time.Millisecond
	if j.Kind != replica.JobBetweenDisks && !n.faultsOver && n.random.IntN(4) == 0 {
		most = slowAdmitTime
		n.world.Count("slow answers of Admit or of a check of the files")
	}
	n.laterInProcess(n.upTo(most), func() {
		moves := j.Kind == replica.JobBetweenDisks && procedure.StepOf(n.replica.Probe().Replacement()) == procedure.StepMovesFiles
		fails := moves && n.beforeSettingAside()
		j.Do()
		if fails {
			n.crash(vfs.CrashScatter, n.random.Uint64())
			n.start()
		}
	})
}

func (e env) Call(_ context.Context, a procedure.AskPeer, done func(*proto.ForwardResponse, error)) {
	n, process := e.n, e.n.process
	a.Timeout = min(a.Timeout, 60*electionTimeout) // a connection that loses a message breaks in the end
	if a.Request.Kind == proto.ForwardRepair {
		n.repairAskedUntil = n.world.Now() + a.Timeout
	}
	n.callPeer(a.Request, a.Timeout, func(response *proto.ForwardResponse, err error) {
		if n.process == process && n.replica != nil {
			if a.Request.Kind == proto.ForwardSessionCommand && err == errTimeout {
				n.world.Count("forwarded attempts without an answer")
			}
			if a.Request.Kind == proto.ForwardServed && err == nil && len(response.Payload) > 0 {
				n.world.Count("questions about slow calls")
			}
			done(response, err)
		}
	})
}

// callPeer makes a call that no driver has asked for.
func (n *node) callPeer(call *proto.ForwardRequest, timeout time.Duration, done func(*proto.ForwardResponse, error)) {
	to := n.find(call.To)
	arrive := func(b []byte, respond proto.Responder) {
		request := mustDecode[proto.ForwardRequest](b)
		if request.Kind == proto.ForwardOutcomes && !to.faultsOver && to.random.IntN(8) == 0 { // as a connection with too many calls
			respond(nil, proto.ErrOverloaded)
		} else {
			to.serveForwarded(request, timeout, respond)
		}
	}
	n.carry(to, call, timeout, arrive, func(b []byte, err error) {
		if err != nil {
			done(nil, err)
		} else {
			done(mustDecode[proto.ForwardResponse](b), nil)
		}
	})
}

// runTask runs the applier's task until it ends or pauses.
func (n *node) runTask() {
	defer n.beginWork()()
	n.running = n.task
	if n.takesSteps(n.task) {
		n.stepTask()
	} else {
		n.task = nil
		n.replica.Apply(*n.running)
	}
	n.running = nil
}

func (n *node) runJobs() {
	for len(n.jobs) > 0 {
		n.runJob(n.jobs[0])
	}
}

func (n *node) runJob(j *replica.Job) {
	defer n.beginWork()()
	n.jobs = slices.DeleteFunc(n.jobs, func(other *replica.Job) bool { return other == j })
	wasReceiving := n.replica.Probe().IsReceiving()
	result := j.Do()
	if j.Kind == replica.JobWriteView || j.Kind == replica.JobCloseView {
		n.machine.hasView = false
	}
	switch e := result.(type) {
	case core.EntriesRead:
		n.world.Count("reads for followers")
	case state.StreamSpooled:
		n.world.Count("streams that wrote ahead")
	case core.ChunkStored:
		n.recordStored(e, wasReceiving)
	}
	n.replica.Post(result)
}

// cutShort stops one writing job at a random point, because the process ends.
func (n *node) cutShort() {
	for _, j := range n.jobs {
		if (j.Kind == replica.JobWriteView || j.Kind == replica.JobReceive) && n.random.IntN(2) == 0 {
			n.disk.FailAfter(n.disk.Operations() + 1 + n.random.IntN(12))
			j.Do() // the process is gone before the result
			n.world.Count("snapshots cut short")
			return
		}
	}
}

// countingSnapshots returns write, which also counts its result if the view is for a snapshot.
func (n *node) countingSnapshots(write func() core.Event) func() core.Event {
	at, isSnapshot := n.driver.CapturedSnapshot()
	if !isSnapshot {
		return write
	}
	isJoint := n.driver.ConfigurationAt(at).IsJoint()
	return func() core.Event {
		written := write().(state.Written)
		n.count(written.Err, "snapshots taken", "snapshots that could not be taken")
		if written.Lacked > 0 {
			n.world.Count("snapshots that found no room")
		}
		if written.Err == nil && isJoint {
			n.world.Count("snapshots in a joint phase")
		}
		return written
	}
}

// recordStored counts a chunk, and now and then ends the process in the middle of a transfer.
func (n *node) recordStored(stored core.ChunkStored, wasReceiving bool) {
	n.count(stored.Err, "chunks stored", "chunks that could not be stored")
	if stored.Complete != nil && !slices.Contains(n.arrived, stored.Complete.Index) {
		if n.arrived = append(n.arrived, stored.Complete.Index); len(n.arrived) == 1 {
			n.arrivedIn = stored.Chunk.Request.Term
		}
	}
	if stored.Chunk.Request.Size == 0 {
		n.world.Count("chunks of streams")
	}
	fresh := uint64(0) // the size of a new file after this chunk
	if request := stored.Chunk.Request; request.Offset == 0 {
		fresh = uint64(len(request.Data))
	}
	if !wasReceiving && stored.Err == nil && stored.Complete == nil && stored.Next > fresh {
		n.world.Count("transfers resumed")
	}
	if stored.Complete == nil && !n.faultsOver && n.random.IntN(20) == 0 {
		n.scheduleRestart()
	}
}
