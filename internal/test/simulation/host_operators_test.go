package simulation

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
)

// Operators create, stop, move and delete replicas. They never give up more replicas than a group can spare.

// hasBegun reports whether a leader of the group has committed an entry.
func (s *simulation) hasBegun() bool {
	return s.committed() > core.BootstrapIndex || len(s.members.recovered) > 0
}

// tend looks after all replicas, again and again.
func (r *hostRun) tend() {
	for _, m := range r.machines {
		for _, n := range m.replicas {
			isEarly := n.simulation == r.groups[len(r.groups)-1] && r.world.Now() < r.sizes.lateGroupAt
			if m.isUsable() && !n.keptAway && (r.faultsOver || !isEarly && r.random.IntN(8) > 0) {
				n.tend()
			}
		}
	}
	r.world.After(electionTimeout/2+r.machines[0].upTo(electionTimeout), r.tend)
}

// isUsable reports whether a host runs, and is not about to end.
func (m *hostMachine) isUsable() bool {
	return m.shared != nil && m.failure == nil && !m.disk.Crashed()
}

// tend does what the documentation asks of an operator. A member whose host was wiped gets no help.
func (n *node) tend() {
	isFounder := !n.hasBegun() && n.simulation.peers[n.id] != ""
	t := n.host.shared.Tenant(n.group)
	if t == nil {
		if isFounder || n.hasTombstone && n.isNeeded() {
			n.create(n.usualPeers())
		}
		return
	}
	switch hasEnded, cause := t.Ended(); {
	case !hasEnded:
		isWiped := n.lost && !n.hasTombstone
		if n.driver != nil && n.ticket == nil && n.driver.Configuration().Index == 0 && (isFounder || !isWiped && n.isNeeded()) && len(t.Peers()) == 0 {
			n.stop() // it waits to be added
			n.create(n.usualPeers())
		}
	case errors.Is(cause, proto.ErrOtherDisk), store.IsDamage(cause) && !n.settings.repairs && n.mayBeReplaced():
		n.delete()
	case isFounder || n.mayBelong(n) && !n.isLeftOut():
		n.create(n.usualPeers())
	case n.random.IntN(2) == 0 && n.mayDelete():
		n.delete()
	}
}

// mayBeReplaced reports whether an operator may delete a damaged replica, because the others are a majority with all committed entries.
func (n *node) mayBeReplaced() bool {
	leader := n.simulation.leader()
	return n.lost || leader != nil && leader.driver.Commit() >= n.committed() && n.isSpare()
}

// isNeeded reports whether the group keeps a place for the host, which is vacant or names another incarnation.
func (n *node) isNeeded() bool {
	slot := n.members.committed.Slot(n.id)
	return slot.ID != "" && (slot.IsVacant || slot.Incarnation != n.durable.Incarnation) && n.mayBelong(n)
}

// usualPeers returns the other members, or the founders while the group or this founder has not begun. A founder with
// other Peers would decline its invitation.
func (n *node) usualPeers() map[proto.NodeID]string {
	if !n.hasBegun() || n.simulation.peers[n.id] != "" && n.last == 0 && !n.lost && n.members.committed.Incarnation(n.id) == proto.AnyInitialMember {
		return n.simulation.peers
	}
	peers := map[proto.NodeID]string{}
	for _, m := range n.members.committed.Members {
		if m.ID != n.id {
			peers[m.ID] = n.directory[m.ID]
		}
	}
	return peers
}

// startHosted starts the host of a node, or its replica if only that has stopped.
func (n *node) startHosted() {
	if n.host.shared == nil {
		n.host.start()
	} else if t := n.host.shared.Tenant(n.group); t != nil {
		n.create(t.Peers())
	}
}

// create calls Create, and checks its result.
func (n *node) create(peers map[proto.NodeID]string) {
	m, before := n.host, n.tenant
	if !m.isUsable() || m.olderCopy != nil {
		return
	}
	m.isInvited = true
	t, err := m.shared.Create(n.group, peers)
	m.isInvited = false
	switch {
	case err == nil && t == n.tenant && before == nil:
		m.note("replicas created", fmt.Sprint(n.name, peers))
		n.isCreated = true
	case err == nil && t == before:
		n.world.Count("calls of Create that found a replica")
	case errors.Is(err, proto.ErrOverloaded) && m.shared.Groups() >= m.maxGroups:
		n.world.Count("replicas refused over MaxGroups")
	case errors.Is(err, proto.ErrNotAccepted) && m.shared.IsDraining():
		n.world.Count("replicas refused over a drain")
	case errors.Is(err, proto.ErrOtherDisk) && n.hasTombstone && len(peers) == 1:
		n.world.Count("sole founders refused over a tombstone")
	default:
		n.judge.Failf("documented errors", "Create on %s returns %v, or starts a second replica", n.id, err)
	}
}

// maySpare reports whether the group survives if the node loses its data now.
func (n *node) maySpare() bool {
	if n.mayBeInvited() && !n.isQuorum(proto.Configuration{Incoming: proto.SortedKeys(n.simulation.peers)}, func(other *node) bool { return other != n && !other.lost }) {
		return false
	}
	if n.lost || !n.mayBelong(n) {
		return !n.changing() && (n.durable.Incarnation == 0 && !n.lastWriteUnknown || n.mayForget(n, true))
	}
	return n.mayLose(n, true)
}

// mayBeInvited reports whether another founder may count on the node's incarnation, even before any has begun.
func (n *node) mayBeInvited() bool {
	return !n.hasBegun() && n.simulation.peers[n.id] != "" && n.durable.Incarnation > 0
}

// mayDelete is maySpare for a deletion, whose tombstone would keep a group from being founded.
func (n *node) mayDelete() bool { return n.hasBegun() && n.maySpare() }

// giveUp records that the node's data may vanish at any moment.
func (n *node) giveUp() {
	if n.mayBelong(n) || n.mayBeInvited() {
		n.markLost()
	}
}

// delete deletes a replica that has stopped, whatever has become of the other copies. The machine may crash meanwhile.
func (n *node) delete() {
	m := n.host
	if !m.isUsable() || m.shared.Tenant(n.group) == nil {
		return
	}
	n.wasCounted = !n.lost
	n.excuseLoss()
	n.giveUp()
	if !n.faultsOver && n.random.IntN(3) == 0 {
		m.crashAtOperation(n.random.IntN(8), nil, m.upTo(electionTimeout))
	} else if n.settings.volumeBytes == 0 && n.random.IntN(2) == 0 { // a full disk may refuse it before any operation
		n.raceWithDeletion()
	}
	n.deleteReplica()
}

// deleteReplica calls Delete, and reports whether that has succeeded.
func (n *node) deleteReplica() bool {
	m := n.host
	n.isDeleting, n.lastWriteUnknown = true, true
	err := m.shared.Delete(n.group)
	switch {
	case err == nil:
		n.recordDeletion()
		m.note("replicas deleted", n.name)
		m.checkDirectories()
	case m.isFaultOfDisk(err):
		n.leavesFiles = true
		m.note("deletions cut short", n.name)
	default:
		n.judge.Failf("documented errors", "Delete on %s returns %v", n.id, err)
	}
	n.reload()
	return err == nil
}

// raceWithDeletion calls Create and Delete in the middle of the next file operation, as another goroutine may.
func (n *node) raceWithDeletion() {
	m := n.host
	m.disk.Inject(func(vfs.Op) error {
		m.disk.Inject(nil)
		_, created := m.shared.Create(n.group, nil)
		if deleted := m.shared.Delete(n.group); !errors.Is(created, proto.ErrChangeInProgress) || !errors.Is(deleted, proto.ErrChangeInProgress) {
			n.judge.Failf("documented errors", "%s is deleting the group, and Create and Delete return %v and %v", n.id, created, deleted)
		}
		n.world.Count("calls during a deletion")
		return nil
	})
}

// recordDeletion records a tombstone. The state machine keeps its state until the next Open.
func (n *node) recordDeletion() {
	n.repairState, n.hasTombstone, n.wasCounted = repairState{}, true, false
	n.noteFormerDisk()
	n.forgetDisk()
}

// drawPeers draws what an operator may pass to Create.
func (n *node) drawPeers(random *rand.Rand) map[proto.NodeID]string {
	switch p := random.IntN(4); {
	case p == 0:
		return nil
	case p == 1 && n.hasTombstone && n.host.shared != nil && n.host.shared.Tenant(n.group) == nil:
		return map[proto.NodeID]string{n.id: n.address}
	case p < 3 && n.moves == 0:
		return n.simulation.peers
	default:
		return n.usualPeers()
	}
}

// recreate stops a replica, deletes it, and creates it again.
func (n *node) recreate(random *rand.Rand) {
	if n.replica == nil || !n.host.isUsable() {
		return
	}
	if err := n.host.shared.Delete(n.group); !errors.Is(err, proto.ErrDataDirInUse) {
		n.judge.Failf("documented errors", "the replica on %s runs, and Delete returns %v", n.id, err)
	}
	n.stop()
	if n.mayDelete() {
		n.delete()
	}
	n.world.After(n.upTo(electionTimeout), func() {
		if !n.faultsOver {
			n.create(n.drawPeers(random))
		}
	})
}

// moveReplica adds a voter on a host that is no member, if there is one, and then removes a member.
func (o operator) moveReplica() {
	removeOne := func() {
		if o.leader = o.simulation.leader(); o.leader != nil && !o.faultsOver {
			m, _ := o.pick(proto.Voter, proto.Learner)
			o.remove("members removed", m.ID)
		}
	}
	if !o.addReplica(removeOne) {
		removeOne()
	}
}

// addReplica adds a voter on a host that is no member, and calls then on success. It reports whether there is such a host.
func (o operator) addReplica(then func()) bool {
	others := slices.DeleteFunc(slices.Clone(o.nodes), func(n *node) bool { return o.mayBelong(n) || n.isUnsound() })
	if len(others) == 0 {
		return false
	}
	n := pick(o.random, others...)
	if n.host == nil && o.settings.cluster == "" {
		n.eraseDisk()
		n.inUse, n.retired = true, false
		n.start()
	}
	m := o.member(n.id, proto.Voter)
	p := procedure.NewLeaderCall(proto.ForwardAddVoter, proto.NewMemberCall(m), 0)
	o.call(o.leader, p, []proto.MemberChange{{Kind: proto.ChangeAdd, Member: m}}, func(index proto.Index, err error) {
		o.counting("voters added")(index, err)
		if err == nil {
			o.world.After(0, then)
		}
	})
	return true
}

// isLeftOut reports whether the faults are over, and the leader's log does not name this node. A replica that an operator
// creates then asks to join for ever.
func (n *node) isLeftOut() bool {
	leader := n.simulation.leader()
	return n.faultsOver && leader != nil && leader.driver.Configuration().Slot(n.id).ID == ""
}
