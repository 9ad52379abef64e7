package simulation

import (
	"cmp"
	"errors"
	"fmt"
	iofs "io/fs"
	"math/rand/v2"
	"path"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
)

// In some runs founders of group 0 begin as plain nodes beside their hosts, which adopt them one by one.

const nodeDir = "data"

// adopt moves a plain node into the host of its machine. The first attempt may meet a crash or a full disk.
func (m *hostMachine) adopt(random *rand.Rand) {
	n := m.groups[0].nodes[m.number]
	if n.host != nil || n.driver == nil || n.last == 0 || m.hasDamagedRecords() { // an adopted node founds nothing
		return
	}
	n.kill()
	m.stop(nil)
	m.replicas[0].freeDisk()
	source := n.disk.Files()
	putAll(m.disk, source, nodeDir)
	attempt := func() error { return recovery.AdoptDir(m.disk, hostDir, nodeDir, n.group, m.salts.Uint64) }
	if random.IntN(4) == 0 {
		m.replicas[0].fillDisk(0)
	} else {
		m.disk.FailAfter(m.disk.Operations() + 1 + random.IntN(40))
	}
	if err := attempt(); err != nil && !m.disk.Crashed() && !errors.Is(err, proto.ErrDiskFull) {
		n.judge.Failf("documented errors", "the adoption of %s ends with %v", n.id, err)
	}
	m.setDisk(m.disk.CrashClone(m.drawCrashMode(), random.Uint64()))
	m.replicas[0].freeDisk()
	m.checkOneCopy(n)
	if err := cmp.Or(attempt(), attempt()); err != nil {
		n.judge.Failf("an adoption can be repeated", "that of %s ends with %v", n.id, err)
		return
	}
	m.checkSecondAdoption(n, source)
	m.note("nodes adopted", "")
	m.adopted = source
	n.host, n.disk, n.hasKnownGroup, m.replicas = m, m.disk, n.last > 0, append(m.replicas, n)
	m.start()
	if m.shared != nil { // a node has no LogBytes
		n.excessBytes, _ = m.shared.Log().LiveBytes(uint64(n.group))
		n.excessUpTo = n.last
	}
}

// putAll copies the files of a node's directory into a directory of a disk.
func putAll(disk *vfs.Memory, files map[string][]byte, dir string) {
	for _, name := range proto.SortedKeys(files) {
		must(disk.Put(path.Join(dir, name[len(nodeDir):]), files[name]))
	}
}

// copyDisk returns a disk for experiments, without a bound on its size.
func (m *hostMachine) copyDisk() *vfs.Memory {
	disk := m.disk.CrashClone(vfs.CrashKeep, 0)
	disk.SetCapacity(2 * m.settings.volumeBytes)
	return disk
}

// checkOneCopy requires that the node and its replica cannot both start, and that an unfinished copy can be discarded.
func (m *hostMachine) checkOneCopy(n *node) {
	disk := m.copyDisk()
	_, sourceErr := store.OpenDiskStorage(disk, nodeDir, wal.Options{ReadOnly: true})
	_, copyErr := recovery.InspectDir(disk, host.GroupPath(hostDir, fmt.Sprint(n.group)))
	switch hasCopy, inactive := m.deleteCopy(disk, n); {
	case (hasCopy && inactive == nil) != (copyErr == nil):
		n.judge.Failf("offline tools see what a host sees", "%s has a copy: %v, with %v, and InspectDir returns %v", n.id, hasCopy, inactive, copyErr)
	case copyErr == nil && sourceErr == nil:
		n.judge.Failf("at most one copy starts", "both the node %s and its replica can", n.id)
	case inactive != nil:
		m.world.Count("adoptions cut short")
	}
}

// deleteCopy has a host delete the replica of a node from a disk. It reports whether there was one, and why that could not start.
func (m *hostMachine) deleteCopy(disk *vfs.Memory, n *node) (hasCopy bool, inactive error) {
	s := m.hostSettings()
	s.FS = disk
	shared, err := host.Open(s, hostEnv{m})
	if err == nil {
		if t := shared.Tenant(n.group); t != nil {
			hasCopy, inactive = true, t.CheckActive()
			t.End(inactive)
		}
		err = errors.Join(shared.Delete(n.group), shared.Close())
	}
	if err != nil {
		n.judge.Failf("a host starts", "%s, after an adoption: %v", m.id, err)
	}
	return hasCopy, inactive
}

// checkSecondAdoption tries an older copy of an adopted directory. It would bring back an incarnation that has forgotten votes.
func (m *hostMachine) checkSecondAdoption(n *node, source map[string][]byte) {
	require := func(disk *vfs.Memory, want error) {
		putAll(disk, source, "older")
		if err := recovery.AdoptDir(disk, hostDir, "older", n.group, m.salts.Uint64); !errors.Is(err, want) {
			n.judge.Failf("a node is adopted once", "an older copy of %s gets %v, want %v", n.id, err, want)
		}
	}
	disk := m.copyDisk()
	require(disk, iofs.ErrExist)
	m.deleteCopy(disk, n)
	require(disk, proto.ErrOtherDisk)
	if other := m.machines[(m.number+1)%len(m.machines)]; other.shared != nil && other.shared.DamageAtStart == nil {
		require(other.copyDisk(), proto.ErrInvalidChange)
	}
}

// checkLateAdoption tries the directory of the adopted node at the end of a run, when a leader may have given the host another
// replica in its place. Whether or not that succeeds, a replica with entries stays as it is. A new directory takes the node.
func (m *hostMachine) checkLateAdoption() {
	if m.adopted == nil {
		return
	}
	disk, place := m.copyDisk(), host.GroupPath(hostDir, "0")
	putAll(disk, m.adopted, "late")
	before, err := recovery.InspectDir(disk, place)
	if err == nil && before.LastIndex > 0 {
		if recovery.AdoptDir(disk, hostDir, "late", 0, m.salts.Uint64) == nil {
			m.world.Count("adoptions that a newer replica had superseded")
		}
		if after, err := recovery.InspectDir(disk, place); err != nil || after.LastIndex != before.LastIndex || after.LastTerm != before.LastTerm {
			m.groups[0].judge.Failf("a node is adopted once", "%s had %+v, and has %+v, %v", m.id, before, after, err)
		}
	}
	putAll(disk, m.adopted, "alone")
	if err := recovery.AdoptDir(disk, "new", "alone", 0, m.salts.Uint64); err != nil {
		m.groups[0].judge.Failf("documented errors", "the adoption of %s by a new directory ends with %v", m.id, err)
	}
}

// checkInspection requires that offline tools find in a stopped host what its replicas have written.
func (m *hostMachine) checkInspection() {
	isEmpty := m.count(func(n *node) bool { return n.durable.Incarnation > 0 }) == 0
	keepsDamage := m.count(func(n *node) bool { return n.isOutdated }) > 0 || m.hadBadRecords && isEmpty // until the first write
	for _, n := range m.replicas {
		found, err := recovery.InspectDir(m.disk, host.GroupPath(hostDir, fmt.Sprint(n.group)))
		switch {
		case keepsDamage && store.IsDamage(err):
		case n.isDamaged() || n.ticket != nil:
		case err == nil && n.deferredTo > n.last && found.LastIndex == n.deferredTo: // a recovery would not wait for the entries before it
		case n.durable.Incarnation == 0 && !errors.Is(err, proto.ErrNoData), n.last > 0 && (err != nil || found.LastIndex != n.last):
			n.judge.Failf("offline tools see what a host sees", "%s has entries up to %d, and InspectDir returns %+v, %v", n.id, n.last, found, err)
		}
		if len(m.groupDirs()) > 0 {
			if _, err := recovery.InspectDir(m.disk, host.GroupPath(hostDir, m.groupDirs()[0])); err == nil {
				n.judge.Failf("offline tools see what a host sees", "%s takes the directory of a replica for a node's", n.id)
			}
		}
	}
	m.world.Count("hosts inspected")
	m.checkOfflineJobs()
}
