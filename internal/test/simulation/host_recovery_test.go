package simulation

import (
	"bytes"
	"fmt"
	"maps"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
)

// An operator recovers one group on a stopped host, deletes its replicas on the others, and adds these hosts again.
// The other groups go on, and their judges notice if the recovery has touched them.

// LoseMajority recovers the replica of one group on a machine.
func (h hostInjector) LoseMajority(i int) {
	g := h.pickGroup(h.random)
	n, m := g.nodes[i], h.machines[i]
	isPlain := func(n *node) bool { return n.host == nil }
	switch {
	case h.faultsOver || slices.ContainsFunc(g.nodes, isPlain) || !g.hasBegun() || n.last <= core.BootstrapIndex || n.isWitness:
	case !n.isUnsound() && m.mendBit == nil:
		n.recoverHosted()
	}
}

// tryRecovery follows damage to the log. A recovery of a copy of the disk must be refused, and change nothing.
func (n *node) tryRecovery(disk *vfs.Memory) {
	before := disk.Files()
	_, err := recovery.RecoverDir(disk, host.GroupPath(hostDir, fmt.Sprint(n.group)), proto.Member{ID: n.id}, n.history.draw(n))
	if isSame := maps.EqualFunc(before, disk.Files(), bytes.Equal); err == nil || !isSame {
		n.judge.Failf("recovery", "the log of %s is damaged, and a recovery ends with %v; the files are the same: %t", n.id, err, isSame)
	}
	n.world.Count("recoveries refused over a damaged log")
}

// recoverHosted is [node.recoverAlone] on a host.
func (n *node) recoverHosted() {
	m := n.host
	m.crash(vfs.CrashKill, 0)
	before := m.disk.Files()
	if !n.recoverDir(host.GroupPath(hostDir, fmt.Sprint(n.group))) {
		return
	}
	m.noteOfflineFiles(before)
	n.succeedOthers()
}

// runTool runs a tool on the directory of a stopped host. If the machine crashes meanwhile, it counts that and repeats the run.
func (m *hostMachine) runTool(cutShort string, attempt func() error) error {
	before := m.disk.Files()
	if m.random.IntN(3) == 0 {
		m.disk.FailAfter(m.disk.Operations() + 1 + m.random.IntN(30))
	}
	err := attempt()
	isCutShort := m.disk.Crashed()
	m.setDisk(m.disk.CrashClone(m.drawCrashMode(), m.random.Uint64()))
	if isCutShort {
		m.world.Count(cutShort)
		err = attempt()
		m.setDisk(m.disk.CrashClone(m.drawCrashMode(), m.random.Uint64()))
	}
	m.noteOfflineFiles(before)
	return err
}

// noteOfflineFiles records the files of the log that a tool has added to these.
func (m *hostMachine) noteOfflineFiles(before map[string][]byte) {
	isOld := func(name string) bool { return before[name] != nil }
	m.offlineFiles = append(m.offlineFiles, slices.DeleteFunc(segmentsIn(m.disk.Files()), isOld)...)
}

// succeedOthers has the operator delete the other replicas, and start this one, which was recovered.
func (n *node) succeedOthers() {
	for _, other := range n.nodes {
		if other != n {
			other.eraseDisk()
			other.inUse = other.host != nil
		}
		other.lost = false
	}
	n.world.Poll(func() bool { // after the callers that these stops have answered, whose results belong to the old history
		n.startRecovered()
		return true
	})
}

// startRecovered starts the host of a survivor, whose replica opens at once and begins a new history.
func (n *node) startRecovered() {
	n.lastWriteUnknown, n.failing, n.isRecovering = true, failingNone, true
	defer func() { n.isRecovering = false }()
	kept := n.recordLoss(n, host.GroupPath(hostDir, fmt.Sprint(n.group)))
	n.host.start()
	if n.tenant != nil {
		n.runTenant(nil)
	}
	if n.driver == nil {
		n.judge.Failf("recovery", "the recovered replica on %s does not start", n.id)
		return
	}
	n.resumeClients(n, kept)
	n.growTo(max(2, n.settings.nodes))
}

// offlineBytes returns what is left of the files that recoveries have added to the log. These have the shipped size, and
// not the tiny one of the run.
func (m *hostMachine) offlineBytes() (size int64) {
	for name, content := range m.disk.Files() {
		if slices.Contains(m.offlineFiles, name) {
			size += int64(len(content))
		}
	}
	return size
}

// discardReplica has the host run on a working disk, and stops and deletes its replica of the group, if there is one.
func (n *node) discardReplica() {
	m := n.host
	if !m.isUsable() {
		m.crash(vfs.CrashKill, 0)
		m.start()
	}
	m.disk.Inject(nil)
	n.freeDisk()
	if n.replica != nil {
		n.stop()
	} else if n.tenant != nil {
		n.refuseTenant(errNotOpened)
	}
	if !m.isUsable() { // the last write has failed
		n.discardReplica()
	} else if m.shared.Tenant(n.group) != nil && !n.deleteReplica() {
		n.judge.Failf("documented errors", "%s cannot delete its replica from a working disk", n.id)
	}
}

// growTo has an operator add voters, one after another, while the faults last and the group has fewer members.
func (s *simulation) growTo(members int) {
	s.world.After(s.nodes[0].upTo(electionTimeout), func() {
		leader := s.leader()
		if s.faultsOver || leader != nil && len(leader.driver.Configuration().Members) >= members {
			return
		}
		if leader != nil && !s.changing() {
			operator{s, leader, s.random}.addReplica(func() { s.world.Count("voters added after a recovery") })
		}
		s.growTo(members)
	})
}
