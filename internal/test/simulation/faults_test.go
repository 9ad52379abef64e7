package simulation

import (
	"math/rand/v2"
	"time"

	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// injector implements [sim.Machines]. It ignores faults once their phase has ended.
type injector struct{ *simulation }

func (m injector) node(i int) *node { return m.nodes[i] }

// Kill ends a process, sometimes with an orderly stop.
func (m injector) Kill(i int) {
	switch n := m.node(i); {
	case m.faultsOver:
	case n.replica != nil && !n.frozen && !n.hung && n.random.IntN(8) == 0:
		n.stop()
	default:
		n.kill()
	}
}

func (m injector) PowerCut(i int, seed uint64) {
	if m.faultsOver {
		return
	}
	modes := []vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}
	mode := modes[rand.New(rand.NewPCG(seed, 1)).IntN(len(modes))]
	m.world.Count("power cut, " + mode.String())
	m.node(i).crash(mode, seed)
}

func (m injector) InWrite(i int, happen func()) {
	if !m.faultsOver {
		m.node(i).inWrite = happen
	}
}

func (m injector) Start(i int) {
	if !m.faultsOver {
		m.node(i).inWrite = nil
		m.node(i).disk.Inject(nil)
		m.node(i).start()
	}
}

func (m injector) Freeze(i int, frozen bool) { m.node(i).freeze(frozen && !m.faultsOver) }

func (m injector) SlowDisk(i int, by float64) { m.node(i).slowDisk = m.unlessOver(by) }

func (m injector) HangDisk(i int, hung bool) { m.node(i).hang(hung && !m.faultsOver) }

func (m injector) SlowApply(i int, by float64) { m.node(i).slowApply = m.unlessOver(by) }

func (m injector) Clock(i int) *sim.Clock { return m.node(i).clock }

func (m injector) FailSync(i int, seed uint64) {
	if !m.faultsOver {
		m.node(i).disk.Inject(vfs.Nth(vfs.OpSync, 1+int(seed%5), vfs.ErrIO))
	}
}

func (m injector) Leader() int {
	if n := m.latestLeader(); n != nil {
		return n.number
	}
	return -1
}

func (m injector) unlessOver(by float64) float64 {
	if m.faultsOver {
		return 0
	}
	return by
}

// scheduleRestart kills the process soon, and restarts it. Callers use it at the worst moments.
func (n *node) scheduleRestart() {
	n.world.After(n.upTo(200*time.Millisecond), func() { injector{n.simulation}.Kill(n.number) })
	n.world.After(500*time.Millisecond, func() { injector{n.simulation}.Start(n.number) })
}
