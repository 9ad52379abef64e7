package simulation

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/host"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/wal"
)

// What must hold for a host, besides what the judges of its groups check.

// maxSnapshots is how many snapshots a host may write at once, how many it may send, and how many it may receive.
const maxSnapshots = 4

// What a usual batch of entries takes at most, and what a forwarded call counts.
const batchBytes, callBytes = 4 << 10, 8 << 10

// checkSharing checks the use of the host's budgets after a turn. It counts the work itself, and not the slots.
func (n *node) checkSharing() {
	m := n.host
	if n.driver != nil {
		if n.wasBare {
			n.bareUpTo = n.driver.Last()
		}
		n.wasBare = n.hasNothingToCompact()
	}
	var writes, sends, receives int
	for _, other := range m.replicas {
		if other.driver == nil {
			continue
		}
		sends += other.driver.Transfers()
		if other.isWritingSnapshot() && m.clock.Now() < other.capturingSince+8*electionTimeout { // one that hangs loses its slot
			writes++
		}
		if p := other.replica.Probe(); p.IsReceiving() && m.clock.Now() < p.LastChunk()+electionTimeout {
			receives++
		}
	}
	most := cmp.Or(m.sizes.slots, maxSnapshots)
	if max(writes, sends, receives) > most {
		m.judge.Failf("bounded snapshots", "%s writes %d, sends %d and receives %d, with %d slots for each", m.id, writes, sends, receives, most)
	}
	m.checkBudgets()
	if others := m.sizes.othersLacking; others > 0 && m.shared.Budgets.Lacking.Load() > others {
		m.world.Count("turns in a shortage of room")
	}
	for kind, count := range [...]int{writes, sends, receives} {
		if count == most {
			m.world.Count([...]string{"turns without a slot to write", "turns without a slot to send", "turns without a slot to receive"}[kind])
		}
	}
}

// checkBudgets checks MemoryBytes and LogBytes. Each group may exceed the first by a batch and a forwarded call, and the second by its pin.
func (m *hostMachine) checkBudgets() {
	b, groups, memory := m.shared.Budgets, int64(len(m.groups)), int64(m.sizes.memoryBytes)
	_, live := m.shared.Log().LiveBytes(0)
	batch, proposed := int64(max(batchBytes, m.largestBatch)), int64(0)
	for _, g := range m.groups {
		batch = max(batch, int64(g.settings.largestProposal()))
		proposed += int64(max(batchBytes, g.settings.largestProposal()) + callBytes + g.settings.largestProposal())
	}
	for _, n := range m.replicas {
		live -= n.pinnedBytes()
	}
	if excess := live - int64(m.sizes.logBytes); excess > 0 && !m.excusesLongLog(excess) {
		m.judge.Failf("shared budgets", "%s holds %d bytes of entries in its log beyond LogBytes: %s", m.id, excess, m.describe())
	}
	for _, use := range [...]struct {
		what        string
		bytes, most int64
	}{
		{"proposals", b.Proposals.Used(), memory/4 + proposed},
		{"received entries", b.Received.Used(), memory/4 + groups*batch},
		{"cached entries", b.Caches.Used(), memory/2 + groups*batch},
	} {
		if use.bytes > use.most || use.bytes < 0 {
			m.judge.Failf("shared budgets", "%s holds %d bytes of %s, and may hold %d: %s", m.id, use.bytes, use.what, use.most, m.describe())
		}
	}
}

// pinnedBytes returns what the log keeps in place of a state. A pin ends with its replica, and the entries stay until the next one compacts them.
func (n *node) pinnedBytes() int64 {
	if n.pinned > 0 && n.pinnedBy != n.replica {
		n.excessBytes, n.excessUpTo = n.excessBytes+n.pinned, max(n.excessUpTo, n.last)
	}
	n.pinned, n.pinnedBy = 0, n.replica
	if n.driver != nil {
		n.pinned = min(n.driver.Pinned(), 2*int64(n.ballast+4*batchBytes)) // twice a snapshot and the slack of its hold
	}
	return n.pinned
}

// noteExcess records entries that a log may take beyond its part of LogBytes. A replica takes all while it has
// nothing to compact, and always those that a leader needs to serve or to change the members.
func (n *node) noteExcess(entries proto.Entries) {
	if n.host.shared.Log().Contents(uint64(n.group)).Compacted.Index >= uint64(n.excessUpTo) {
		n.excessBytes = 0
	}
	bytes := entries.Size() + wal.RunOverhead*len(proto.RunsOf(entries))
	if bytes > 0 && !n.wasBare && entries.First() > n.bareUpTo && !n.hasNothingToCompact() && hasCommands(entries) {
		bytes = n.bytesForEmptyWitness(entries)
	}
	if bytes > 0 {
		n.excessBytes, n.excessUpTo = n.excessBytes+int64(bytes), max(n.excessUpTo, proto.LastIndex(entries))
	}
}

// bytesForEmptyWitness returns the size of the batches that reach a witness when it may forget all earlier commands.
func (n *node) bytesForEmptyWitness(entries proto.Entries) (bytes int) {
	if !n.isWitness {
		return 0
	}
	floor, last := n.driver.Compacted().Index, proto.Index(0)
	for i := entries.First() - 1; i > max(floor, last); i-- {
		stored, err := n.readUncorrupted(i, i)
		if err != nil {
			return 0
		}
		for e := range stored.All() {
			floor = max(floor, proto.FloorIn(e))
			if isCommand(e) {
				last = e.Index
			}
		}
	}
	for _, run := range proto.RunsOf(entries) {
		for e := range proto.EntriesFrom(proto.EntriesUpTo(entries, run.Last()), run.First, math.MaxInt).All() {
			floor = max(floor, proto.FloorIn(e))
			if isCommand(e) && last <= floor {
				bytes += len(run.Body) + wal.RunOverhead
			}
			if isCommand(e) {
				last = run.Last()
			}
		}
	}
	return bytes
}

// hasNothingToCompact reports whether all committed entries are compacted, or all that a sync can cover.
func (n *node) hasNothingToCompact() bool {
	commit, compacted := n.driver.Commit(), n.driver.Compacted().Index
	return commit == compacted || n.settings.durable && n.replica.Probe().Reached() == commit && n.machine.index <= compacted
}

// isWritingSnapshot reports whether the node writes a snapshot that needs a slot. That of a restore comes from the log
// and not from a view, and needs none.
func (n *node) isWritingSnapshot() bool {
	if n.task != nil && n.task.Restore != (proto.EntryID{}) { // that has cancelled the job, which only closes its view
		return false
	}
	if !n.machine.hasView || !slices.ContainsFunc(n.jobs, func(j *replica.Job) bool { return j.Kind == replica.JobWriteView }) {
		return false
	}
	_, isSnapshot := n.driver.CapturedSnapshot()
	return isSnapshot
}

// checkReturned checks a host on which no replica runs.
func (m *hostMachine) checkReturned() {
	b := m.shared.Budgets
	held := [...]int64{b.Proposals.Used(), b.Received.Used(), b.Caches.Used(), int64(b.Writes.Taken()), int64(b.Sends.Taken()), int64(b.Receives.Taken()),
		int64(b.Elections.Taken()), b.Lacking.Load() - m.sizes.othersLacking}
	if held != [len(held)]int64{} || b.MemoryBytes() != 0 {
		m.judge.Failf("stopped replicas hold nothing", "%s has lent %v of proposals, received entries, caches, writes, sends, receives, elections and lacks of room", m.id, held)
	}
	m.world.Count("budgets found returned")
}

// checkFiles checks the size of a log that has nothing to write or to clean, against the bound that package wal states.
func (m *hostMachine) checkFiles() {
	log := m.shared.Log()
	_, live := log.LiveBytes(0)
	for _, key := range log.Keys() {
		live += int64(wal.RunOverhead + len(log.Label(key)) + len(log.Contents(key).State))
	}
	files, most := log.FileBytes(), 3*live+8*m.settings.segmentBytes
	most += max(0, int64(m.largestWrite)-m.settings.segmentBytes) // that bound assumes small batches, and a file ends only after one
	if files > most && m.settings.volumeBytes == 0 && m.failure == nil && files-m.offlineBytes() > most {
		m.judge.Failf("bounded files", "the log of %s takes %d bytes for %d live ones, more than %d: %v", m.id, files, live, most, m.fileSizes())
	}
	for _, n := range m.replicas {
		if n.tenant != nil && n.tenant.LogLevel() >= part.LogLong {
			m.world.Count("logs that were too long")
		}
	}
}

// noteWrite records the size of the entries that the next write takes.
func (m *hostMachine) noteWrite() {
	bytes := 0
	for _, n := range m.replicas {
		if n.saving != nil {
			bytes += n.saving.Entries.Size()
		}
	}
	m.largestWrite = max(m.largestWrite, bytes)
}

// fileSizes returns the size of each file on the disk.
func (m *hostMachine) fileSizes() map[string]int {
	sizes := map[string]int{}
	for name, content := range m.disk.Files() {
		sizes[name] = len(content)
	}
	return sizes
}

// groupDirs returns the names of the directories of replicas.
func (m *hostMachine) groupDirs() []string {
	names, _ := m.disk.ListAll(hostDir + "/groups") // it is made at its first use
	return names
}

// checkDirectories checks that no directory of a deleted replica is left.
func (m *hostMachine) checkDirectories() {
	for _, name := range m.groupDirs() {
		isOwner := func(t *host.Tenant) bool { return strings.HasSuffix(t.Directory().Path, "/"+name) }
		isPending := func(n *node) bool { return n.leavesFiles && strings.HasPrefix(name, fmt.Sprint(n.group, ".")) }
		if !slices.ContainsFunc(m.shared.Tenants(), isOwner) && !slices.ContainsFunc(m.replicas, isPending) {
			m.judge.Failf("bounded files", "%s keeps the directory %s, which belongs to no replica", m.id, name)
		}
	}
}

// checkNewTenant checks a tenant that the host is starting.
func (n *node) checkNewTenant(t *host.Tenant) {
	m := n.host
	switch {
	case n.tenant != nil:
		n.judge.Failf("one replica of a group", "%s starts a second one", n.id)
	case t.IsNew() && n.hasTombstone && !m.isInvited:
		n.judge.Failf("a deleted replica stays deleted", "%s starts one that nobody has asked for", n.id)
	case t.IsNew() && m.shared.Groups() > m.maxGroups:
		n.judge.Failf("bounded groups", "%s has %d, and MaxGroups is %d", n.id, m.shared.Groups(), m.maxGroups)
	}
}

func hasCommands(entries proto.Entries) bool {
	for e := range entries.All() {
		if isCommand(e) {
			return true
		}
	}
	return false
}

func isCommand(e proto.LogEntry) bool {
	return e.Kind != proto.EntryNoop && !proto.IsConfiguration(e.Kind)
}
