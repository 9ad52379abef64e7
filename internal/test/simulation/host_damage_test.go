package simulation

import (
	"bytes"
	"errors"
	"fmt"
	iofs "io/fs"
	"math/rand/v2"
	"path"
	"slices"

	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/testenv"
)

// A host loses its disk only if each of its groups can spare it.

// Wipe erases the disk of a host.
func (h hostInjector) Wipe(i int, _ uint64) {
	if m := h.machines[i]; m.mayWipe() {
		m.wipe()
	}
}

// mayWipe also keeps one founder of each group that knows of it. Founders that all return empty cannot tell that
// from a first start.
func (m *hostMachine) mayWipe() bool {
	return !m.faultsOver && !slices.ContainsFunc(m.replicas, func(n *node) bool {
		remembers := func(other *node) bool {
			return other != n && other.hasKnownGroup && other.keepsDirectory() && n.simulation.peers[other.id] != ""
		}
		return !n.maySpare() || n.hasKnownGroup && !slices.ContainsFunc(n.nodes, remembers)
	})
}

// keepsDirectory reports whether the node's directory is only replaced if its groups can spare it.
func (n *node) keepsDirectory() bool { return n.host == nil || n.host.olderCopy == nil }

func (m *hostMachine) wipe() {
	m.excuseLoss()
	m.crash(vfs.CrashKill, 0)
	for _, n := range m.replicas {
		n.giveUp()
		n.noteFormerDisk()
		n.repairState, n.tenancy = repairState{}, tenancy{host: m, group: n.group}
		n.forgetDisk()
	}
	m.insertEmptyDisk()
	m.endSilence()
	m.note("hosts wiped", "")
}

// segmentsIn returns the names of the files of the log, the newest first.
func segmentsIn(files map[string][]byte) []string {
	names := slices.DeleteFunc(proto.SortedKeys(files), func(name string) bool { return path.Dir(name) != hostDir || path.Ext(name) != ".wal" })
	slices.Reverse(names)
	return names
}

// Corrupt flips a bit in an entry or in the newest snapshot of one group.
func (h hostInjector) Corrupt(i int, seed uint64) {
	m, random := h.machines[i], rand.New(rand.NewPCG(seed, 3))
	n := h.pickGroup(random).nodes[i]
	if n.host == nil || !m.isUsable() || n.driver == nil || n.isUnsound() || n.ticket != nil || !n.hasBegun() || h.faultsOver {
		return
	}
	if !n.isSpare() {
		if random.IntN(3) > 0 {
			return
		}
		h.world.Count("replicas damaged that no group could spare")
	}
	files, bit := m.disk.Files(), byte(1)<<random.IntN(8)
	if name := n.newestSnapshot(); name != "" && random.IntN(3) == 0 && !n.excusesRotAmidCompaction() {
		n.flip(name, files[name][:1+random.IntN(len(files[name]))], bit)
		n.noteDamage("snapshots corrupted", random)
	} else if n.flipEntry(files, bit, random, seed%4 == 0) {
		n.tryRecovery(m.copyDisk())
		n.noteDamage("logs corrupted", random)
	}
}

// isCompacting reports whether a compaction is on its way to the disk.
func (n *node) isCompacting() bool {
	storage, _, err := n.openStorageOn(n.disk.CrashClone(vfs.CrashLose, 0), wal.Options{ReadOnly: true})
	if err != nil {
		return false
	}
	state, err := storage.Load()
	return err == nil && state.Compacted.Index < n.driver.Compacted().Index
}

// flipEntry flips a bit in a command that the log keeps, and reports whether it has found one. With isLate it takes the last
// command, unless that is in the last batch.
func (n *node) flipEntry(files map[string][]byte, bit byte, random *rand.Rand, isLate bool) bool {
	var kept []proto.Entries
	var commands []proto.LogEntry
	for next := proto.Index(n.host.shared.Log().Contents(uint64(n.group)).Compacted.Index) + 1; next <= n.last; {
		entries, err := n.storage.Entries(next, n.last, amplyBytes)
		if err != nil {
			n.judge.Failf("reading back", "node %s cannot read entry %d: %v", n.id, next, err)
			return false
		}
		for e := range entries.All() {
			if e.Kind == proto.EntryCommand {
				commands = append(commands, e)
			}
		}
		kept, next = append(kept, entries), proto.LastIndex(entries)+1
	}
	if len(commands) == 0 {
		return false
	}
	e, end := pick(random, commands...), settledBytes
	if isLate {
		e, end = commands[len(commands)-1], testenv.DurableBytes
	}
	for _, name := range segmentsIn(files) {
		at := bytes.LastIndex(files[name][:end(files[name])], e.Data)
		if at < 0 {
			continue
		}
		n.flip(name, files[name][:at+1], bit)
		if _, err := n.storage.Entries(e.Index, e.Index, 1); err != nil {
			n.damage.entries, n.damage.isLate = kept, at >= settledBytes(files[name])
			if n.damage.isLate {
				n.world.Count("last batches corrupted")
			}
			return true
		}
		n.toggle() // it was a copy
		n.damage = nil
	}
	return false
}

// readAroundDamage reads one entry for the judge, as it was written.
func (n *node) readAroundDamage(index proto.Index) (proto.Entries, error) {
	entries, err := n.storage.Entries(index, index, 1)
	if err == nil || n.damage == nil {
		return entries, err
	}
	for _, kept := range n.damage.entries {
		if index >= kept.First() && index <= proto.LastIndex(kept) {
			return proto.EntriesFrom(kept, index, 1), nil
		}
	}
	return entries, err
}

// corruptRecords flips a bit in the head of a batch. A scrub finds that, or the next start.
func (m *hostMachine) corruptRecords(random *rand.Rand, atStart bool) {
	switch {
	case m.faultsOver:
		return
	case !m.isUsable() || atStart && (!m.isSettled() || m.lacksDirectory || !m.mayWipe()):
		m.world.After(heartbeatInterval, func() { m.corruptRecords(random, atStart) })
		return
	}
	files := m.disk.Files()
	name := pick(random, segmentsIn(files)...)
	at := bytes.LastIndex(files[name][:random.IntN(1+settledBytes(files[name]))], []byte("btch"))
	if at < 0 || m.hung || m.olderCopy != nil || m.shared.DamageAtStart != nil {
		return
	}
	at += random.IntN(41) // or in the first byte of its records
	bit := byte(1) << random.IntN(8)
	flip := func(disk *vfs.Memory) {
		if content := disk.Files()[name]; len(content) > at && bytes.Equal(content[:at], files[name][:at]) { // cleaning may have removed it
			_ = disk.Corrupt(name, int64(at), bit)
		}
	}
	m.note("records corrupted", name)
	m.excuseLoss()
	if atStart {
		m.startOnDamagedRecords(flip)
		return
	}
	flip(m.disk)
	scrub := func() error { return m.shared.ScrubLog(func(int) error { return nil }) }
	if !store.IsDamage(scrub()) {
		m.judge.Failf("scrubbing finds damage", "%s overlooks byte %d of %s", m.id, at, name)
	}
	for m.failure == nil && m.shared.Log().NeedsCleaning() {
		m.shared.Write()
	}
	switch {
	case !m.isUsable(): // the damaged file may stay, or come back
		m.mendBit = flip
	case scrub() == nil:
		m.world.Count("logs rewritten")
	case m.settings.volumeBytes == 0:
		m.judge.Failf("a running host rewrites its log", "%s keeps the damage in %s: %v", m.id, name, scrub())
	default:
		flip(m.disk)
	}
}

// startOnDamagedRecords restarts a host with a flipped bit. From then on none of its present replicas may promise anything.
func (m *hostMachine) startOnDamagedRecords(flip func(*vfs.Memory)) {
	image, s := m.image(), m.hostSettings()
	flip(image.disk)
	s.FS, s.Repairs = image.disk.CrashClone(vfs.CrashKill, 0), false
	m.requireRefusal(s, "damaged records", func(err error) bool { return errors.Is(err, proto.ErrCorrupt) })
	if s.Repairs = m.settings.repairs; !s.Repairs {
		return
	}
	m.tryStartOnDamagedHeads(s)
	if _, err := host.Open(s, trialEnv{hostEnv{m}}); err != nil {
		m.requireRefusal(s, "damaged records that no repair can replace", store.IsDamage)
		return
	}
	pick(m.random, m.replicas...).tryRecovery(image.disk.CrashClone(vfs.CrashKill, 0))
	m.wipe()
	m.mount(image)
	for i, n := range m.replicas {
		n.kept = image.replicas[i].kept
	}
	m.hadBadRecords = true
	m.note("hosts started on damaged records", "")
	m.start()
}

// trialEnv serves a host that is opened beside the running one, which must keep its addresses.
type trialEnv struct{ hostEnv }

func (trialEnv) UpdatePeers(map[proto.NodeID]string) {}

// tryStartOnDamagedHeads starts a host on a copy of the disk in which the first batch of each file is damaged. That may
// hide whose log it is, and the labels of its groups.
func (m *hostMachine) tryStartOnDamagedHeads(s host.Settings) {
	disk := m.copyDisk()
	files, flips := disk.Files(), 0
	for _, name := range segmentsIn(files) {
		if at := bytes.Index(files[name][:settledBytes(files[name])], []byte("btch")); at >= 0 && disk.Corrupt(name, int64(at), 1) == nil {
			flips++
		}
	}
	if flips == 0 {
		return
	}
	s.FS, files = disk, disk.Files()
	trial, err := host.Open(s, trialEnv{hostEnv{m}})
	if err == nil {
		err = trial.DamageAtStart
	}
	after := disk.Files()
	isChanged := slices.ContainsFunc(segmentsIn(files), func(name string) bool { return !bytes.Equal(files[name], after[name]) })
	if !store.IsDamage(err) || isChanged {
		m.judge.Failf("a start reports a damaged log, and keeps it", "%s gets %v; files changed: %t", m.id, err, isChanged)
	}
	m.world.Count("starts on damaged heads")
}

// adoptRecords lets the judge know what a host has found in its damaged log. It may have forgotten a replica, or a deletion.
func (n *node) adoptRecords(h *host.Host) {
	var found proto.HardState
	_ = proto.UnmarshalHardState(&found, h.Log().Contents(uint64(n.group)).State) // no state: no incarnation
	n.lastWriteUnknown, n.isOutdated = true, h.Tenant(n.group) != nil
	if found.Incarnation == n.durable.Incarnation && n.isOutdated == (found.Incarnation > 0) && n.hasTombstone == h.HasDeleted(n.group) {
		n.formerDisks = nil
		return
	}
	n.durable, n.last, n.hasTombstone = found, 0, h.HasDeleted(n.group)
	n.world.Count("replicas or deletions that damaged records hid")
}

// tryBadStart starts a host on a copy of the disk, with another ID, with nodes among its groups, or without its log.
func (m *hostMachine) tryBadStart(seed uint64) {
	if m.shared != nil || m.count(func(n *node) bool { return n.last > 0 }) == 0 {
		return
	}
	s, disk := m.hostSettings(), m.copyDisk()
	s.FS = disk
	switch {
	case seed%3 == 0:
		s.ID = "other"
		m.requireRefusal(s, "the directory of another host", func(err error) bool { return err != nil })
	case seed%3 == 1:
		for group := range 1 + seed%2 {
			putAll(disk, map[string][]byte{nodeDir + "/" + firstSegment: nil}, fmt.Sprint(hostDir, "/groups/", 100+group))
		}
		m.requireRefusal(s, "nodes among its groups", func(err error) bool { return errors.Is(err, iofs.ErrExist) })
	case len(m.groupDirs()) > 0:
		names, err := disk.List(hostDir)
		for _, name := range names {
			err = errors.Join(err, disk.Remove(hostDir+"/"+name))
		}
		if err != nil {
			panic(err)
		}
		m.requireRefusal(s, "groups without their log", store.IsDamage)
	}
}

func (m *hostMachine) requireRefusal(s host.Settings, what string, isRight func(error) bool) {
	if _, err := host.Open(s, hostEnv{m}); !isRight(err) {
		m.judge.Failf("a bad start is refused", "%s starts with %s, and gets %v", m.id, what, err)
	}
	m.world.Count(fmt.Sprint("starts refused over ", what))
}

// hasDamagedRecords reports whether offline tools refuse the log.
func (m *hostMachine) hasDamagedRecords() bool {
	h, err := host.OpenOfflineHost(m.copyDisk(), hostDir, wal.Options{ReadOnly: true})
	if err == nil {
		_ = h.Abandon() // the disk is a copy
	}
	return store.IsDamage(err)
}
