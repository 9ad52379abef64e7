package simulation

import (
	"errors"
	iofs "io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// The state of a durable machine lies outside the host's directory. A host without its directory cannot tell whether that
// is lost or only not mounted, so the state must stay until the group has admitted a new replica.

// admissionState is what a node knows about its earlier replicas. It outlasts a wipe.
type admissionState struct {
	formerDisks  []uint64      // the incarnations that have left its host since the state was last discarded
	refusedUntil time.Duration // until then Admit takes no new disk of it
	wasAdmitted  bool          // Admit has taken one since its host started without its directory
	wasForgotten bool          // the group has had no place for it since the state was last discarded

	inheritsState bool // from another run, see [hostRun.loseAllDirectories]
}

// openMachine does what HostConfig.Open does. It may find the database busy or missing, and the call for a replica that runs
// already may fail.
func (n *node) openMachine(isNew bool) (replica.MachineFuncs, error) {
	isBusy := (!n.faultsOver || n.host.hasBusyDatabases) && !n.isRecovering && n.random.IntN(12) == 0
	switch {
	case n.replica != nil && !n.isRecovering && n.random.IntN(16) == 0: // also after the faults, because most admissions come that late
		return replica.MachineFuncs{}, errNotOpened
	case isNew:
		n.checkDiscard()
		n.kept, n.formerDisks, n.wasForgotten = nil, nil, false
	case isBusy:
		n.world.Count("databases that were busy")
		return replica.MachineFuncs{}, errNotOpened
	case n.kept == nil && n.settings.durable && n.tenant.IsNew() && n.random.IntN(2) == 0:
		n.world.Count("databases that did not exist")
		return replica.MachineFuncs{}, iofs.ErrNotExist
	}
	n.machine = &stateMachine{node: n, store: sim.NewStore()}
	return n.machine.resume(), nil
}

// refusesToBeginAnew reports whether a replica ends because it must keep the state of another run, and counts that.
func (n *node) refusesToBeginAnew(cause error) bool {
	refuses := n.inheritsState && errors.Is(cause, proto.ErrOtherDisk) && strings.Contains(cause.Error(), proto.KeepState)
	if refuses && n.replica == nil {
		n.world.Count("foundings refused over a state")
	} else if refuses {
		n.world.Count("new groups that were refused a state")
	}
	return refuses
}

// noteFormerDisk records that the present incarnation leaves the host, while its state stays.
func (n *node) noteFormerDisk() {
	if n.kept != nil && n.kept.Index == farTrialIndex { // it passes for a newer state now, so an operator has to delete it
		n.kept = nil
	}
	if n.durable.Incarnation > 0 {
		n.formerDisks = append(n.formerDisks, n.durable.Incarnation)
	}
}

// hasOldState reports whether the state machine belongs to an earlier replica, and only waits to be discarded.
func (n *node) hasOldState() bool {
	return len(n.formerDisks) > 0 && !slices.Contains(n.formerDisks, n.durable.Incarnation)
}

// checkDiscard requires that the group does not count on the replica whose state is about to be discarded.
func (n *node) checkDiscard() {
	if n.kept == nil || n.kept.Index == 0 || n.hasTombstone {
		return
	}
	if slices.ContainsFunc(n.formerDisks, n.isCountedAs) {
		n.judge.Failf("nothing is destroyed before admission", "%s discards its state of entry %d, and entry %d counts on it: %v",
			n.id, n.kept.Index, n.members.committedIndex, n.members.committed)
	}
	for i, end := range n.members.recovered {
		if kept := n.history.kept[i]; kept < n.kept.Index && n.kept.Index < end {
			n.judge.Failf("nothing is destroyed before admission", "%s discards its state of entry %d, and a recovery has kept only entry %d", n.id, n.kept.Index, kept)
		}
	}
	n.world.Count("old states discarded after an admission")
}

// isCountedAs reports whether the node is a member with an incarnation, in all configurations that are in force.
func (n *node) isCountedAs(disk uint64) bool {
	return !slices.ContainsFunc(append(n.inForce(), n.members.committed), func(one proto.Configuration) bool {
		return !one.Slot(n.id).IsMember() || one.Slot(n.id).Incarnation != disk
	})
}

// directoryImage is the directory of a host that is down, with what the simulation knows about its replicas.
type directoryImage struct {
	disk         *vfs.Memory
	offlineFiles []string
	replicas     []node              // as in hostMachine.replicas
	findings     []divergenceFinding // of each
}

// image returns the directory as it would be if the process ended now.
func (m *hostMachine) image() directoryImage {
	image := directoryImage{disk: m.disk.CrashClone(vfs.CrashKill, 0), offlineFiles: slices.Clone(m.offlineFiles)}
	for _, n := range m.replicas {
		was := *n
		was.lastWriteUnknown = n.lastWriteUnknown || n.saving != nil
		if n.replica != nil && n.settings.durable && !n.isWitness {
			was.kept = n.machine.state()
		}
		image.replicas, image.findings = append(image.replicas, was), append(image.findings, *n.finding())
	}
	return image
}

// mount gives an image to a host that was wiped. The judge still takes its replicas for lost.
func (m *hostMachine) mount(image directoryImage) {
	m.setDisk(image.disk)
	m.offlineFiles = image.offlineFiles
	m.replicas[0].freeDisk()
	for i, was := range image.replicas {
		n := m.replicas[i]
		n.hasKnownGroup, n.hasTombstone, n.isDeleting = was.hasKnownGroup, was.hasTombstone, was.isDeleting
		*n.finding() = image.findings[i]
		n.excessBytes, n.excessUpTo, n.pinned, n.pinnedBy = was.excessBytes, was.excessUpTo, was.pinned, was.pinnedBy
		n.durable, n.last, n.lastWriteUnknown, n.compacted = was.durable, was.last, was.lastWriteUnknown, was.compacted
	}
}

// isSettled reports whether all groups have begun, and no replica is damaged, or amid a repair or a deletion.
func (m *hostMachine) isSettled() bool {
	return m.count(func(n *node) bool { return !n.hasBegun() || n.isDamaged() || n.ticket != nil || n.isDeleting }) == 0
}

// startWithoutDirectory restarts a host with an empty directory, and gives it its own back after a time. Most groups
// admit no new disk meanwhile.
func (m *hostMachine) startWithoutDirectory(lasts time.Duration, random *rand.Rand) {
	if m.lacksDirectory || !m.isSettled() || !m.mayWipe() {
		return
	}
	m.crash(vfs.CrashKill, 0)
	own := m.image()
	m.wipe()
	m.lacksDirectory = true
	for _, n := range m.replicas {
		n.wasAdmitted = n.settings.lacksAdmit // then nothing holds an admission back
		if random.IntN(4) > 0 {
			n.refusedUntil = m.settings.faultPhase
		}
	}
	m.note("hosts started without their directory", "")
	m.start()
	if random.IntN(2) == 0 {
		m.createAll()
	}
	m.world.After(lasts, func() { m.returnDirectory(own) })
}

// createAll is a program that calls Create at each start, with the peers of the first. A sole founder without a state would begin
// a second group if it were cut off.
func (m *hostMachine) createAll() {
	for _, n := range m.replicas {
		if peers := n.simulation.peers; peers[n.id] != "" && n.moves == 0 && len(peers) > 1 {
			n.create(peers)
			m.world.Count("calls of Create at a start")
		}
	}
}

// returnDirectory restarts a host with its own directory, once its groups can spare the other. A replica on which its
// group still counts must run again. An operator deletes the others, because their states may be gone.
func (m *hostMachine) returnDirectory(own directoryImage) {
	switch {
	case m.faultsOver: // it was a wipe
		return
	case !m.mayWipe():
		m.world.After(heartbeatInterval, func() { m.returnDirectory(own) })
		return
	}
	m.wipe()
	m.mount(own)
	m.lacksDirectory = false
	var replaced []*node
	for i, was := range own.replicas {
		n, disk := m.replicas[i], was.durable.Incarnation
		if was.lost || n.wasAdmitted || !slices.Contains(n.formerDisks, disk) || !n.isCountedAs(disk) {
			replaced = append(replaced, n)
			continue
		}
		n.lost, n.refusedUntil = false, m.world.Now()+slowAdmitTime+electionTimeout // a request may still be under way
		n.judge.Exclude(n.number, false)
		m.world.Count("replicas that got their directory back")
		if n.kept != nil {
			m.world.Count("durable states that outlasted a start without the directory")
		}
	}
	m.note("directories that returned", "")
	m.start()
	for _, n := range replaced {
		n.discardReplica()
	}
}
