package simulation

import (
	"bytes"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// node is a machine with a disk and a clock, and the process that may run on it.
type node struct {
	*simulation
	number int
	id     proto.NodeID
	location
	clock *sim.Clock
	disk  *vfs.Memory
	salts *rand.Rand

	snapshots int // entries between two snapshots
	trailing  int // entries that it keeps behind a snapshot

	callers     []*caller // that have had to wait
	caller      *caller   // that runs at this moment
	leaderJob   *job      // the last one
	executedIn  int       // the last process on which Execute was called
	lastContext *callContext

	memberState
	repairState
	dependencyFaults
	tenancy
	admissionState
	retentionState
	kept *machineSnapshot // by a state machine that keeps its own state

	isWitness    bool // Config.Witness; it changes only with the disk
	awaitsUpdate bool // see [runSettings.withRollingUpdate]

	frozen     bool
	hung       bool    // the disk hangs
	inWrite    func()  // a fault that waits for the next write, or nil
	slowDisk   float64 // 0: as usual
	slowApply  float64
	shortUntil time.Duration // see [node.noteShortage]

	isRecovering bool // its first start after a recovery is under way, which meets only the faults of [node.disturbJump]
	isCreated    bool // its replica was created by an operator, and not by a leader

	// The process; replica is nil if none runs, and driver also while it is between two disks.
	process           int // counts the starts of a process
	epoch             int // counts the starts on a disk
	replica           *replica.Replica
	driver            *driver.Probe
	storage           store.Storage
	machine           *stateMachine
	saving            *proto.SaveBatch
	hungWrite         func()            // the write that waits for a hung disk
	task              *driver.ApplyTask // that the applier has not ended
	stepped           *steppedTask      // that task, once it has begun to take steps
	running           *driver.ApplyTask // that it carries out at this moment
	arrived           []proto.Index     // the snapshots that leaders have sent to it
	arrivedIn         proto.Term        // of the leader that has sent the first of them
	restores          int               // how many such tasks have restored a snapshot
	jobs              []*replica.Job    // that have not begun
	durable           proto.HardState
	last              proto.Index // on disk
	awake             bool        // a turn is scheduled
	alarm             *sim.Event
	held              []sim.Held // a buffer for memoryUse
	lastDigest        cachedDigest
	turns             int
	peers             map[proto.NodeID]*peerStream
	chunk             proto.Entries // the entries that the judge read last
	snapshotCorrupted bool          // a snapshot of this machine was corrupted
	triedIn           proto.Term    // see [node.tryReplacedLeaders]
	compacted         proto.Index   // the log was compacted up to here, by this process or the last
}

// peerStream is a node's append stream to another.
type peerStream struct {
	term   proto.Term
	to     *node
	stream *sim.Stream
}

// kill ends the process as a signal does, so the kernel keeps what was written.
func (n *node) kill() { n.crash(vfs.CrashKill, 0) }

// crash ends the process, and the machine too unless the mode is CrashKill. A write under way stops at a random
// point.
func (n *node) crash(mode vfs.CrashMode, seed uint64) {
	if n.host != nil {
		n.host.crash(mode, seed)
		return
	}
	if n.excusesTornLookalike() {
		n.mendFlip()
	}
	n.lastWriteUnknown = n.lastWriteUnknown || n.driver != nil && n.saving != nil
	n.cutTaskShort()
	if n.driver != nil && n.saving != nil && n.random.IntN(4) > 0 {
		n.disk.FailAfter(n.disk.Operations() + 2 + int(n.random.ExpFloat64())) // mostly before the sync
		_ = n.storage.Save(*n.saving)                                          // the process is gone before the result
		n.world.Count("writes cut short")
	} else if n.driver != nil {
		n.cutShort()
	}
	if n.driver != nil {
		n.world.Log(sim.Line{Kind: "crash", Node: n.number, Peer: -1, Text: mode.String()})
		n.world.Count("crashes")
	}
	if mode == vfs.CrashKill {
		n.reportGone("leaders that were seen to end")
	}
	if n.driver != nil && n.driver.IsReceiving() {
		n.world.Count("transfers interrupted")
	}
	if n.driver != nil && n.driver.Configuration().IsJoint() {
		n.world.Count("crashes in a joint phase")
	}
	n.keepState(mode != vfs.CrashKill)
	before := n.disk
	n.disk = before.CrashClone(mode, seed)
	if mode != vfs.CrashKill {
		n.countLoss(before)
	}
	if mode != vfs.CrashKill && !n.snapshotCorrupted && n.damage == nil && n.ticket == nil && n.random.IntN(2) == 0 {
		n.corruptSnapshot()
	}
	n.end()
}

func (s *simulation) drawCrashMode() vfs.CrashMode {
	return pick(s.random, vfs.CrashKill, vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter)
}

// setDisk replaces the disk of the machine.
func (n *node) setDisk(disk *vfs.Memory) {
	n.disk = disk
	if n.host != nil {
		n.host.setDisk(disk)
	}
}

// countLoss counts what a power cut did to the disk, by comparing it with the disk before.
func (n *node) countLoss(before *vfs.Memory) {
	is := func(mode vfs.CrashMode) bool {
		return maps.EqualFunc(n.disk.Files(), before.CrashClone(mode, 0).Files(), bytes.Equal)
	}
	switch lost, kept := is(vfs.CrashLose), is(vfs.CrashKeep); {
	case !lost && !kept:
		n.world.Count("writes torn")
	case !kept:
		n.world.Count("writes lost")
	}
}

// heal ends what faults did to the machine.
func (n *node) heal() {
	n.slowDisk, n.slowApply, n.inWrite, n.refusal = 0, 0, nil, nil
	n.clock.SetRate(1)
	n.clock.Hold(false)
	n.disk.Inject(nil)
	n.freeDisk()
	n.freeze(false)
	n.hang(false)
	n.listeners[n.address] = n
	if n.twin != nil {
		other := n.twin.nodes[n.number]
		other.listeners[other.address] = other
	}
}

func (n *node) freeze(frozen bool) {
	n.frozen = frozen
	if !frozen {
		n.wake()
	}
	n.traceState()
}

func (n *node) hang(hung bool) {
	n.hung = hung
	if hungWrite := n.hungWrite; !hung && hungWrite != nil {
		n.hungWrite = nil
		hungWrite()
	}
}

// isInEpoch reports whether the process still serves the disk of that start.
func (n *node) isInEpoch(epoch int) bool { return n.epoch == epoch && n.driver != nil }

// takeSnapshot asks the process for a snapshot, if one runs.
func (n *node) takeSnapshot(done func(proto.Index, error)) {
	if n.replica != nil {
		n.call(0, func(ctx context.Context, r *replica.Replica) { done(r.TakeSnapshot(ctx)) })
	}
}

// askResolve asks the process whether an entry is committed, if one runs.
func (n *node) askResolve(id proto.EntryID, done func(committed bool, err error)) {
	if n.replica != nil {
		n.call(0, func(ctx context.Context, r *replica.Replica) { done(r.Resolve(ctx, id)) })
	}
}

// wake schedules a turn a moment later, so that the turn also handles what arrives meanwhile.
func (n *node) wake() {
	if n.replica == nil || n.frozen || n.awake {
		return
	}
	n.awake = true
	most := 200 * time.Microsecond
	if n.host != nil && n.replica.IsCrowded() { // other goroutines run first
		most *= 2
	}
	n.laterInProcess(n.upTo(most), func() {
		n.awake = false
		n.serve()
	})
}

// serve is a turn of the event loop.
func (n *node) serve() {
	if n.frozen {
		return // freeze(false) wakes it
	}
	var alarm time.Duration
	var err error
	if n.driver == nil {
		alarm, err = n.replica.Turn()
	} else {
		alarm, err = n.turnOnDisk()
	}
	if err != nil {
		n.fail(err)
	}
	if n.replica == nil || n.disturbSteps() {
		return
	}
	if n.alarm == nil {
		n.alarm = n.world.After(0, n.wake)
	}
	n.alarm.Reset(n.clock.Until(min(alarm, n.clock.Now()+time.Hour)))
}

// turnOnDisk makes a turn, and passes its result to the judge.
func (n *node) turnOnDisk() (time.Duration, error) {
	compared, wasAsleep := n.driver.Comparison(), n.isAsleep()
	alarm, err := n.replica.Turn()
	n.checkComparison(compared)
	if n.turns++; n.turns%50 == 0 { // it reads the whole log
		n.driver.CheckInvariants()
	}
	n.driver.CheckWaiting()
	if err == nil && n.settings.cluster == "" && n.foundsAgain() {
		n.members.foundedTwice = n.excuse(secondCluster, true)
	}
	isUndecided := n.last == 0 && (n.settings.waits || n.driver.Last() == core.BootstrapIndex) // a bootstrap counts once it is durable
	if err == nil && !n.members.foundedTwice && !isUndecided {
		n.noteShortage()
		n.observe()
		n.checkWitnessRules()
		n.checkRetention()
		n.traceState()
	}
	if err == nil && n.host != nil {
		n.checkSharing()
		n.countSleep(wasAsleep)
	}
	return alarm, err
}

func (n *node) numberOf(id proto.NodeID) int {
	if id == "" {
		return -1
	}
	return int(id[0] - 'a')
}

func (n *node) written() {
	batch := *n.saving
	n.saving = nil
	if n.lies != nil && n.lies(n) {
		batch = proto.SaveBatch{}
	}
	if n.excusesTrustInSnapshot(batch) {
		n.excuseLoss()
	}
	n.saved(batch, n.storage.Save(batch))
}

// saved records the result of a write, and passes it to the replica.
func (n *node) saved(batch proto.SaveBatch, err error) {
	if err != nil {
		if errors.As(err, new(*store.UnsavedError)) || errors.Is(err, vfs.ErrNoSpace) {
			n.world.Count("writes that waited for room")
		}
		n.replica.Saved(err)
		return
	}
	if batch.HardState != nil {
		n.durable = *batch.HardState
	}
	if first := batch.Entries.First(); first > 0 && first <= n.last {
		n.world.Count("suffixes truncated")
	}
	n.recordDisk()
	if n.isLeftAlone(batch) {
		n.restartAlone()
	}
	n.replica.Saved(nil)
}

func (n *node) count(err error, good, bad string) {
	if err != nil {
		good = bad
	}
	n.world.Count(good)
}

// upTo draws a duration below most.
func (n *node) upTo(most time.Duration) time.Duration {
	return time.Duration(n.random.Int64N(int64(most)))
}
