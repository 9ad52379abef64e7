package rafttest

import (
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// faultKinds are the faults that a plan may have.
var faultKinds = []sim.FaultKind{
	sim.Isolate, sim.Split, sim.OneWay, sim.Sever, sim.Flap, sim.BadLink, sim.BadNetwork, sim.Clog,
	sim.Kill, sim.PowerCut, sim.Blackout, sim.Pause, sim.Freeze, sim.Drift, sim.Leap,
	sim.SlowDisk, sim.HungDisk, sim.BadDisk, sim.SlowApply, sim.Wipe, sim.Transfer,
}

// faults lets a plan reach the hosts.
type faults struct {
	sim.Machines // nil: faultKinds needs only the methods below
	*run
}

func (f faults) Kill(i int)                   { f.hosts[i].crash(vfs.CrashKill, 0) }
func (f faults) Freeze(i int, frozen bool)    { f.hosts[i].frozen = frozen }
func (f faults) SlowDisk(i int, by float64)   { f.hosts[i].slowDisk = by }
func (f faults) HangDisk(i int, hung bool)    { f.hosts[i].hung = hung }
func (f faults) SlowApply(i int, by float64)  { f.hosts[i].slowApply = by }
func (f faults) InWrite(i int, happen func()) { f.hosts[i].inWrite = happen }
func (f faults) Clock(i int) *sim.Clock       { return f.hosts[i].clock }

func (f faults) PowerCut(i int, seed uint64) {
	f.hosts[i].crash([]vfs.CrashMode{vfs.CrashLose, vfs.CrashKeep, vfs.CrashTear, vfs.CrashScatter}[seed%4], seed)
}

func (f faults) Start(i int) {
	h := f.hosts[i]
	h.inWrite = nil
	h.disk.Inject(nil)
	h.start()
}

func (f faults) FailSync(i int, seed uint64) {
	f.hosts[i].disk.Inject(vfs.Nth(vfs.OpSync, 1+int(seed%5), vfs.ErrIO))
}

func (f faults) Leader() int {
	if leader, _ := f.leader(); leader != nil {
		return leader.number
	}
	return -1
}

// Operate serves sim.Transfer.
func (f faults) Operate(sim.Fault) {
	if leader, _ := f.leader(); leader != nil {
		leader.process.node.TransferLeadership()
	}
}

// Wipe wipes one member at a time, in a cluster that works, so that a majority always remains.
func (f faults) Wipe(i int, _ uint64) {
	if f.replacing != nil || len(f.history.Log) == 0 {
		return
	}
	h := f.hosts[i]
	f.Kill(i)
	h.newDisk()
	f.replacing, h.lost, h.joins = h, true, true
}
