package simulation

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// The process of a simulated host: its start, its end, and when its writer runs.

const hostDir, firstSegment = "host", "0000000000000001.wal"

// hostMachine is a machine with a disk and a clock, and the host that may run on it.
type hostMachine struct {
	*hostRun
	number   int
	id       proto.NodeID
	clock    *sim.Clock
	disk     *vfs.Memory
	salts    *rand.Rand
	adopted  map[string][]byte // the files of the plain node that it has adopted
	replicas []*node           // one for each group, whether or not it has a replica here; no plain node

	hung        bool
	slowDisk    float64
	inWrite     func() // a fault that waits for the next write, or nil
	refusesOpen bool
	unopened    *node         // Open refuses it, also after the faults; nil: none
	opensFrom   time.Duration // Open does not return before

	hasBusyDatabases bool // as amid the faults

	lacksDirectory bool              // its own may come back
	olderCopy      *olderCopy        // nil unless it runs from one, and has not noticed
	hadBadRecords  bool              // it has been started on damaged records
	mendBit        func(*vfs.Memory) // before the next start; nil: none is flipped

	offlineFiles []string // of the log, which a recovery has made
	largestWrite int      // of the entries that waited for one write, in bytes
	largestBatch int      // of the entries in one request to it, in bytes

	// The process; shared is nil if none runs.
	process     int // counts the starts
	shared      *host.Host
	maxGroups   int
	pulseAlarms int   // only the last one counts
	failure     error // that has stopped the log; nil: none
	isWriting   bool  // a write is scheduled, or hangs
	isInvited   bool  // the request that the host is routing may bring a deleted replica back
}

func (m *hostMachine) upTo(most time.Duration) time.Duration { return m.replicas[0].upTo(most) }

func (m *hostMachine) setDisk(disk *vfs.Memory) {
	m.disk = disk
	for _, n := range m.replicas {
		n.disk = disk
	}
}

func (m *hostMachine) note(kind, text string) {
	m.world.Count(kind)
	m.world.Log(sim.Line{Kind: kind, Node: m.number, Peer: -1, Text: text})
}

// later calls do after a delay, unless the process has ended by then.
func (m *hostMachine) later(after time.Duration, do func()) {
	process := m.process
	m.world.After(after, func() {
		if m.process == process && m.shared != nil {
			do()
		}
	})
}

// beforeNextEvent is later for what no other event may overtake.
func (m *hostMachine) beforeNextEvent(do func()) {
	process := m.process
	m.world.Poll(func() bool {
		if m.process == process && m.shared != nil {
			do()
		}
		return true
	})
}

func (m *hostMachine) hostSettings() host.Settings {
	s := host.Settings{
		ID: m.id, Address: m.replicas[0].address, Cluster: clusterName, FS: m.disk, Dir: hostDir, Repairs: m.settings.repairs,
		Log:               wal.Options{SegmentBytes: m.settings.segmentBytes, Inline: true, Random: m.salts.Uint64, KeepsReserve: true},
		HeartbeatInterval: heartbeatInterval, ElectionTimeout: electionTimeout, DiskStallLimit: 5 * electionTimeout,
		Random: m.salts.Uint64(), BalanceLeaders: m.sizes.balances, SnapshotRate: m.settings.snapshotRate,
		MemoryBytes: m.sizes.memoryBytes, LogBytes: m.sizes.logBytes, MaxGroups: m.maxGroups,
	}
	if m.sizes.hasSparsePulses {
		s.HeartbeatInterval /= 2 // three of these make the longest period
	}
	if m.sizes.hasPeers || slices.ContainsFunc(m.groups, func(g *simulation) bool { return g.hasNewAddresses }) {
		s.Peers = maps.Clone(m.groups[0].directory)
	}
	return s
}

// start starts a process, unless one runs.
func (m *hostMachine) start() {
	if m.shared != nil {
		return
	}
	if m.mendBit != nil {
		m.mendBit(m.disk)
		m.mendBit = nil
	}
	m.process++
	m.maxGroups, m.failure, m.isWriting = len(m.groups), nil, false
	if m.sizes.isCramped && !m.faultsOver && m.process > 1 {
		m.maxGroups = 1 + m.random.IntN(len(m.groups))
	}
	crashes := !m.faultsOver && m.process > 1 && m.random.IntN(10) == 0
	if crashes {
		m.disk.FailAfter(m.disk.Operations() + 1 + m.random.IntN(6))
	}
	shared, err := host.Open(m.hostSettings(), hostEnv{m})
	switch {
	case crashes:
		m.note("hosts that crashed while starting", "")
		m.setDisk(m.disk.CrashClone(m.drawCrashMode(), m.random.Uint64()))
		m.start()
		return
	case err != nil:
		m.judge.Failf("a host starts", "%s: %v", m.id, err)
		return
	}
	m.shared = shared
	if b, slots := shared.Budgets, m.sizes.slots; slots > 0 {
		b.Writes.Size, b.Sends.Size, b.Receives.Size, b.Elections.Size = slots, slots, slots, slots
	}
	shared.Budgets.Lacking.Add(m.sizes.othersLacking)
	m.note("hosts started", "")
	for _, n := range m.replicas {
		if n.leavesFiles = false; shared.DamageAtStart != nil {
			n.adoptRecords(shared)
		}
		n.reload()
	}
	m.checkDirectories()
	for _, t := range shared.Tenants() {
		hostEnv{m}.Start(t)
	}
	hostEnv{m}.WakeWriter()
	hostEnv{m}.WakePulser()
	m.later(0, m.watchRoom)
}

// crash ends the process, and the machine too unless the mode is CrashKill. The work under way stops at a random point.
func (m *hostMachine) crash(mode vfs.CrashMode, seed uint64) {
	if m.shared != nil {
		m.note("hosts that crashed", mode.String())
		m.cutWorkShort()
		for _, n := range m.replicas {
			n.lastWriteUnknown = n.lastWriteUnknown || n.saving != nil
			if mode == vfs.CrashKill {
				n.reportGone("leaders that were seen to end")
			}
			n.keepState(mode != vfs.CrashKill)
			n.end()
			n.tenant, n.isHealing = nil, false
		}
	}
	m.endProcess(mode, seed)
}

func (m *hostMachine) cutWorkShort() {
	for _, n := range m.replicas {
		n.cutTaskShort()
	}
	switch n := pick(m.random, m.replicas...); {
	case m.disk.Crashed():
	case m.isWriting && m.random.IntN(4) > 0:
		m.disk.FailAfter(m.disk.Operations() + 2 + int(m.random.ExpFloat64())) // mostly before the sync
		m.shared.Write()
		m.world.Count("writes cut short")
	default:
		n.cutShort()
	}
}

func (m *hostMachine) endProcess(mode vfs.CrashMode, seed uint64) {
	m.shared = nil
	m.setDisk(m.disk.CrashClone(mode, seed))
}

// stop ends the process in order. cause is the failure of the host, or nil.
func (m *hostMachine) stop(cause error) {
	m.note("hosts that stopped", fmt.Sprint(cause))
	stopped := proto.StoppedError(m.id, cause)
	isStopped := func(err error) bool { return errors.Is(err, proto.ErrStopped) && err.Error() == stopped.Error() }
	m.shared.Stop(cause, func() {}, func() { // as if no handover had succeeded
		for _, n := range m.replicas {
			if n.replica != nil {
				n.reportGone("leaders that were seen to end")
				n.replica.Stop(cause)
				n.exit()
			} else if n.tenant != nil {
				n.refuseTenant(stopped)
			}
			if _, err := m.shared.Create(n.group, nil); !isStopped(err) || !isStopped(m.shared.Delete(n.group)) {
				m.judge.Failf("documented errors", "%s is stopping, and creates or deletes group %d: %v", m.id, n.group, err)
			}
		}
	})
	m.checkReturned()
	if names, _ := m.disk.List(hostDir); len(names) > 0 && !slices.Contains(names, firstSegment) {
		m.world.Count("logs that were cleaned")
	}
	if err := m.shared.Close(); err != nil && cause == nil && !m.isFaultOfDisk(err) {
		m.judge.Failf("a host stops", "%s: %v", m.id, err)
	}
	m.endProcess(vfs.CrashKill, 0)
}

// isFaultOfDisk reports whether an error comes from an injected fault of the disk.
func (m *hostMachine) isFaultOfDisk(err error) bool {
	return m.disk.Crashed() || errors.Is(err, vfs.ErrIO) || m.settings.volumeBytes > 0 && (errors.Is(err, vfs.ErrNoSpace) || errors.Is(err, wal.ErrNoSpace))
}

// hostEnv is the [host.Env] of a simulated machine.
type hostEnv struct{ m *hostMachine }

func (e hostEnv) Now() time.Duration { return e.m.clock.Now() }

func (e hostEnv) UpdatePeers(addresses map[proto.NodeID]string) {
	for _, n := range e.m.replicas {
		n.addressBook = addresses
	}
}

func (e hostEnv) Start(t *host.Tenant) {
	m, most := e.m, 2*time.Millisecond
	n := m.replicaOf(t.Group)
	n.checkNewTenant(t)
	n.tenant = t
	if !m.faultsOver && m.random.IntN(8) == 0 {
		most = electionTimeout
	}
	m.later(m.upTo(most), func() { n.askFounders(t) })
}

// Fail stops the host before any replica turns again.
func (e hostEnv) Fail(err error) {
	m := e.m
	m.failure = err
	if m.disk.Crashed() {
		return // the crash ends the process
	}
	if !errors.Is(err, vfs.ErrIO) {
		m.judge.Failf("no host has to stop", "%v", err)
	}
	m.beforeNextEvent(func() {
		m.world.Count("hosts whose log failed")
		m.stop(err)
		m.world.After(m.upTo(electionTimeout), m.start)
	})
}

func (e hostEnv) WakeWriter() {
	if m := e.m; !m.isWriting {
		m.isWriting = true
		m.later(m.upTo(2*time.Millisecond)+time.Duration(m.slowDisk*float64(m.upTo(2*time.Second))), m.write)
	}
}

// write is one round of the writer.
func (m *hostMachine) write() {
	if happen := m.inWrite; happen != nil {
		m.inWrite = nil
		happen()
		if m.shared == nil {
			return
		}
	}
	if m.hung {
		m.later(heartbeatInterval/2, m.write)
		return
	}
	if n := pick(m.random, m.replicas...); m.settings.volumeBytes > 0 && !m.faultsOver && n.saving != nil && m.random.IntN(100) == 0 {
		n.fillDisk(0) // after the replicas have counted on the room
		m.world.After(m.upTo(2*electionTimeout), n.freeDisk)
	}
	saves := m.count(func(n *node) bool { return n.saving != nil })
	m.isWriting = false
	m.shared.GatherSaves(func() {}) // nothing else runs within an event
	if !m.shared.Write() {
		m.checkFiles()
		return
	}
	m.world.Count([]string{"writes that only cleaned", "writes of one group", "writes of several groups"}[min(saves, 2)])
	if m.shared.IsBusy() {
		m.world.Count("writes of a busy host")
	} else if m.sizes.isBusy && m.random.IntN(32) > 0 {
		m.shared.Budgets.IsBusy.Store(true)
	}
	if m.failure != nil || m.shared.Log().NeedsCleaning() {
		hostEnv{m}.WakeWriter()
	} else if m.random.IntN(8) == 0 {
		hostEnv{m}.WakeWriter() // for the check of the files
	}
}

// count returns how many replicas satisfy is.
func (m *hostMachine) count(is func(*node) bool) (count int) {
	for _, n := range m.replicas {
		count += int(proto.BoolToUint(is(n)))
	}
	return count
}

// load returns what the log holds of a group.
func (m *hostMachine) load(group proto.GroupID) (proto.StorageState, error) {
	return store.NewHostedStorage(m.shared.Log(), group, nil, m.disk, hostDir, wal.Options{}).Load()
}

func (m *hostMachine) lastEntry(group proto.GroupID) proto.EntryID {
	last := m.shared.Log().Contents(uint64(group)).Last
	return proto.EntryID{Index: proto.Index(last.Index), Term: proto.Term(last.Term)}
}
