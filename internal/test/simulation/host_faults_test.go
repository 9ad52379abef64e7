package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// hostFaults are the kinds of faults that runs of hosts have.
var hostFaults = []sim.FaultKind{
	sim.Isolate, sim.Split, sim.OneWay, sim.Sever, sim.Flap, sim.BadLink, sim.BadNetwork, sim.Clog,
	sim.Kill, sim.PowerCut, sim.Blackout, sim.Freeze, sim.Drift, sim.Leap, sim.SlowDisk, sim.HungDisk, sim.BadDisk, sim.SlowApply,
	sim.Wipe, sim.Move, sim.Corrupt, sim.BadMachine, sim.BadStart, sim.Transfer,
	sim.CrashAtOperation, sim.BadWrite, sim.FullDisk, sim.CorruptRecords, sim.RefuseOpen, sim.BlockApply, sim.Flood,
	sim.Create, sim.StopReplica, sim.Recreate, sim.MoveReplica, sim.Adopt, sim.Drain,
	sim.Diverge, sim.Restore, sim.LoseMajority, sim.SlowOpen, sim.Unmount, sim.OlderCopy,
}

// drawHostPlan draws the faults of a run. Most runs found their groups in peace, so that there is something to lose.
// Half of them keep only a part of the faults that disturb a whole host, so that the operators get further.
func (r *hostRun) drawHostPlan(random *rand.Rand) sim.Plan {
	peace, isCalm := pick(random, heartbeatInterval, foundingTime, foundingTime, foundingTime), random.IntN(2) == 0
	plan := slices.DeleteFunc(sim.DrawPlanOf(hostFaults, random, r.sizes.hosts, r.settings.faultPhase-peace), func(f sim.Fault) bool {
		return isCalm && f.Kind < sim.Wipe && random.IntN(4) > 0
	})
	for i := range plan {
		plan[i].At, plan[i].Number = plan[i].At+peace, i+1
	}
	return plan
}

// hostInjector implements [sim.Machines] for hosts. It ignores faults once their phase has ended.
type hostInjector struct {
	*hostRun
	target *simulation // of the faults that hit one group; nil: any
}

// pickGroup returns the group that a fault hits.
func (h hostInjector) pickGroup(random *rand.Rand) *simulation {
	return cmp.Or(h.target, pick(random, h.groups...))
}

// hosted returns the injector of a group without plain nodes. What it does to a node's process, it does to the whole host.
func (h hostInjector) hosted() injector { return injector{h.groups[1]} }

func (h hostInjector) PowerCut(i int, seed uint64) { h.hosted().PowerCut(i, seed) }
func (h hostInjector) FailSync(i int, seed uint64) {
	if h.machines[i].shared != nil {
		h.hosted().FailSync(i, seed)
	}
}
func (h hostInjector) Leader() int                { return injector{h.pickGroup(h.random)}.Leader() }
func (h hostInjector) Diverge(i int)              { injector{h.pickGroup(h.random)}.Diverge(i) }
func (h hostInjector) SlowDisk(i int, by float64) { h.machines[i].slowDisk = h.hosted().unlessOver(by) }
func (h hostInjector) HangDisk(i int, hung bool)  { h.machines[i].hung = hung && !h.faultsOver }

// Clock precedes a fault of a clock, which may end the time for which a host waits for the proof of an older copy.
func (h hostInjector) Clock(i int) *sim.Clock {
	m := h.machines[i]
	if m.count((*node).isProof) > 0 {
		m.silence()
	}
	return m.clock
}

// Kill ends a process, sometimes with an orderly stop.
func (h hostInjector) Kill(i int) {
	switch m := h.machines[i]; {
	case h.faultsOver:
	case m.isUsable() && h.random.IntN(4) == 0:
		m.stop(nil)
	default:
		m.crash(vfs.CrashKill, 0)
	}
}

func (h hostInjector) Start(i int) {
	h.machines[i].inWrite = nil
	h.machines[i].start()
}

func (h hostInjector) InWrite(i int, happen func()) {
	if !h.faultsOver {
		h.machines[i].inWrite = happen
	}
}

func (h hostInjector) Freeze(i int, frozen bool) {
	if h.faultsOver { // all have continued, and checkSleep may have frozen one again
		return
	}
	for _, g := range h.groups {
		injector{g}.Freeze(i, frozen)
	}
}

func (h hostInjector) SlowApply(i int, by float64) {
	for j, g := range h.groups {
		if by == 0 || h.random.IntN(len(h.groups)) <= j {
			injector{g}.SlowApply(i, by)
		}
	}
}

// Move stops a machine and gives it another address.
func (h hostInjector) Move(i int) {
	if h.faultsOver || slices.ContainsFunc(h.groups, func(g *simulation) bool { return !g.hasBegun() || !g.isFounded() || g.nodes[i].host == nil }) {
		return
	}
	h.machines[i].crash(vfs.CrashKill, 0)
	for _, n := range h.machines[i].replicas {
		n.move()
	}
	h.world.Count("hosts that moved")
}

func (h hostInjector) FailDependency(f sim.Fault) (end func()) {
	m := h.machines[f.Node]
	if f.Kind == sim.BadStart {
		h.Kill(f.Node)
		m.tryBadStart(f.Seed)
		return m.start
	}
	return injector{h.groups[f.Seed%uint64(len(h.groups))]}.FailDependency(f)
}

// The plans of hosts have none of these.

func (hostInjector) MoveAll()            { panic("not a fault of hosts") }
func (hostInjector) Misdirect(int, bool) { panic("not a fault of hosts") }
func (hostInjector) Backup(int)          { panic("not a fault of hosts") }

// Operate begins a fault that only hosts have, or has an operator do something.
func (h hostInjector) Operate(f sim.Fault) {
	m, random := h.machines[f.Node], rand.New(rand.NewPCG(f.Seed, 5))
	n := pick(random, m.replicas...)
	if h.faultsOver || !m.isUsable() || m.olderCopy != nil {
		return
	}
	switch f.Kind {
	case sim.CrashAtOperation:
		m.crashAtOperation(int(4*random.ExpFloat64()), pick(random, nil, endsCleaning), f.For)
	case sim.BadWrite:
		m.disk.Inject(vfs.Nth(vfs.OpWrite, 1+random.IntN(5), pick[error](random, vfs.ErrIO, &vfs.ShortWrite{Bytes: 20, Err: vfs.ErrIO})))
	case sim.FullDisk:
		if h.settings.volumeBytes > 0 {
			n.exhaustDisk(random.Int64N(32<<10) * random.Int64N(2))
			h.world.After(f.For, n.freeDisk)
		}
	case sim.CorruptRecords:
		m.corruptRecords(random, random.IntN(3) > 0)
	case sim.RefuseOpen:
		m.refusesOpen = true
		h.world.After(f.For, func() { m.refusesOpen = false })
	case sim.SlowOpen:
		m.opensFrom = h.world.Now() + f.For
		if random.IntN(2) == 0 {
			h.Kill(f.Node)
			h.Start(f.Node)
		}
	case sim.Unmount:
		m.startWithoutDirectory(f.For, random)
	case sim.OlderCopy:
		m.copyDirectory(f.For, random.IntN(2) == 0)
	case sim.BlockApply:
		n.isBlocked = true
		h.world.After(f.For, func() { n.isBlocked = n.isBlocked && h.faultsOver })
	case sim.Flood:
		end := h.world.Now() + f.For
		n.flood(func() bool { return h.faultsOver || h.world.Now() > end })
	case sim.Create:
		n.create(n.drawPeers(random))
	case sim.StopReplica:
		if n.replica != nil {
			n.stop()
		}
	case sim.Recreate:
		n.recreate(random)
	case sim.Drain:
		m.shared.SetDraining(true)
		m.later(f.For, func() { m.shared.SetDraining(h.faultsOver && m.shared.IsDraining()) })
	case sim.Adopt:
		m.adopt(random)
	case sim.MoveReplica:
		if leader := n.leader(); leader != nil {
			operator{n.simulation, leader, random}.moveReplica()
		}
	default:
		injector{n.simulation}.Operate(f)
	}
}

// endsCleaning reports whether an operation removes or recycles a file of the log.
func endsCleaning(op vfs.Op) bool {
	return (op.Kind == vfs.OpRemove || op.Kind == vfs.OpRename) && path.Ext(op.Name) == ".wal"
}

// crashAtOperation lets some file operations pass, and crashes the machine at the next. It counts from the first that
// satisfies from, or from now if that is nil. The machine starts again after a pause.
func (m *hostMachine) crashAtOperation(passing int, from func(vfs.Op) bool, pause time.Duration) {
	isCounting := from == nil
	m.disk.Inject(func(op vfs.Op) error {
		if isCounting = isCounting || from(op); !isCounting || op.Number == 0 || passing < 0 {
			return nil
		}
		if passing--; passing >= 0 {
			return nil
		}
		m.note("crashes at a file operation", op.String())
		if from != nil {
			m.world.Count("crashes while cleaning")
		}
		m.beforeNextEvent(func() { m.crash(m.drawCrashMode(), m.random.Uint64()) })
		m.world.After(pause, m.start)
		return vfs.ErrCrashed
	})
}

// floodCommandTime is how long each queued command of a flood may delay those behind it. A log with a tiny part of
// LogBytes is full after a few commands, and a full follower is asked once in a heartbeat interval.
const floodCommandTime = heartbeatInterval / 2

// flood proposes long commands at the leader without waiting for them, until isOver says so.
func (s *simulation) flood(isOver func() bool) {
	if isOver() {
		return
	}
	if leader := s.leader(); leader != nil {
		for range 6 {
			command := fmt.Sprintf("flood%d-%s get k0", len(s.oracle.Operations), strings.Repeat("x", 200))
			op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
			leader.propose(op, func() {
				if op.Outcome == sim.Done {
					s.floodDone++
				}
			})
		}
	}
	s.world.After(heartbeatInterval/3, func() { s.flood(isOver) })
}
