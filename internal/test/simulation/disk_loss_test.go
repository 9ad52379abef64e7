package simulation

import (
	"slices"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// Wipe erases the disk of a member. The member returns with Join, or with its settings as a founder.
func (m injector) Wipe(i int, seed uint64) {
	n := m.node(i)
	isMisled := m.twin != nil && m.twin.listeners[n.address] == n // the other cluster would admit a founder without entries
	isOver := len(m.members.recovered) > 0                        // after a recovery, Peers would found another cluster
	joins := seed%2 == 1 || i >= m.settings.nodes || isMisled || isOver || m.settings.allJoin
	isNeeded := i < m.settings.nodes && !m.hasBegun() && !m.settings.allJoin // with its Peers, for the first start
	if joins && isNeeded || !m.mayLose(n, joins) {
		m.world.Count("disks that were not lost")
		return
	}
	if n.joins || joins || m.isNamed(n) {
		n.markLost()
	}
	n.eraseDisk()
	n.joins = joins
	m.world.Count("disks lost")
	if !joins {
		m.world.Count("founding members that came back with an empty disk")
	}
}

// mayLose reports whether the cluster survives if a member loses its disk now.
func (s *simulation) mayLose(n *node, joins bool) bool {
	isVital := slices.ContainsFunc(s.possibleConfigurations(), func(one proto.Configuration) bool {
		return !s.isQuorum(one, func(other *node) bool { return other != n && !other.isUnsound() && !other.isBlankIn(one) })
	})
	maySwap := s.settings.removeDeadAfter > 0 && len(s.possibleConfigurations()) > len(s.inForce()) // which may remove any voter
	if s.faultsOver || !n.inUse || n.retired || n.lost || !s.mayBelong(n) {
		return false
	}
	return !s.excuse(lostMajority, isVital || maySwap || s.changing()) && !s.excuse(forgottenVote, !s.mayForget(n, joins))
}

// mayForget reports whether a machine may lose its disk. It may if the log names that disk, or if it has promised
// nothing yet. In between, a founding member that loses its disk could vote twice, undetected. It may return as a
// founding member only once every node that knows the cluster has the entry that names its disk.
func (s *simulation) mayForget(n *node, joins bool) bool {
	isUnsure := func(other *node) bool { return other.lastWriteUnknown } // its disk may know of a change that adds this one
	switch {
	case slices.ContainsFunc(s.nodes, isUnsure):
		return false
	case n.durable.Joined || n.joins && n.last == 0:
		return true
	case s.isNamed(n):
		return joins || !slices.ContainsFunc(s.nodes, n.isNamelessAt)
	default: // a name that is not committed yet may still be lost
		return n.durable.VotedFor == "" && n.last <= 1 && !slices.Contains(s.members.named[n.id], n.durable.Incarnation)
	}
}

// isNamelessAt reports whether another node knows that the cluster has had a leader, but would accept any disk of
// this founding member.
func (n *node) isNamelessAt(other *node) bool {
	entries := other.durable.Configurations
	if other == n || len(entries) == 0 || other.last <= 1 && other.durable.Term <= core.BootstrapTerm {
		return false
	}
	last, err := proto.DecodeConfiguration(0, entries[len(entries)-1].Data)
	if err != nil {
		panic(err)
	}
	return last.Incarnation(n.id) == proto.AnyInitialMember
}

// isNamed reports whether a configuration that is committed names the disk of a machine.
func (s *simulation) isNamed(n *node) bool {
	return slices.ContainsFunc(s.inForce(), func(one proto.Configuration) bool {
		if one.Index == core.BootstrapIndex { // a node that restarts fills its blanks from a later entry, which may be uncommitted
			var err error
			if one, err = proto.DecodeConfiguration(one.Index, one.Data); err != nil {
				panic(err)
			}
		}
		return n.durable.Incarnation > 0 && one.Index <= s.committed() && one.Origins[n.id].Incarnation == n.durable.Incarnation
	})
}

// mayStop reports whether a node may stop because another disk counts in its place. Another disk must have been
// named at some time, and no committed configuration may name its own.
func (n *node) mayStop() bool {
	others := slices.DeleteFunc(slices.Clone(n.members.named[n.id]), func(disk uint64) bool { return disk == n.durable.Incarnation })
	return len(others) > 0 && !n.isNamed(n)
}

// recordOtherDisk records that the node has answered a request meant for another disk. From then on it knows that
// the cluster exists, and that it does not count.
func (n *node) recordOtherDisk(from *node, request proto.PeerRequest) {
	var h proto.Header
	switch m := request.(type) {
	case *proto.VoteRequest:
		h = m.Header
	case *proto.Heartbeat:
		h = m.Header
	case *proto.AppendEntries:
		h = m.Header
	}
	if heard := n.members.heardFromCluster; heard != nil && h.Disk%2 == 1 && from.number >= n.settings.nodes && n.last == 0 {
		epoch := n.epoch
		n.world.After(heartbeatInterval, func() { heard[n] = heard[n] || n.epoch == epoch }) // it is on its disk by then
	}
	if n.driver != nil && n.last == 0 && h.Disk%2 == 1 && h.Disk != n.durable.Incarnation && n.driver.IsNew() {
		n.calledIn = n.epoch
	}
	if n.driver != nil && n.otherDiskTerm == 0 && h.Disk%2 == 1 && h.Disk != n.durable.Incarnation {
		n.otherDiskTerm = n.driver.Term() + proto.Term(proto.BoolToUint(n.driver.VotedFor() != "")) // no vote is taken back
	}
}

// bootstrapsAgain reports whether a node has just founded a second cluster, in the one case that cannot be prevented.
// A founding member has lost its disk, and was not informed within three heartbeats of its start, or later. It
// then finds enough others that have no entry of the first cluster.
func (n *node) foundsAgain() bool {
	c := n.driver
	if first := c.TermAt(2); c.Role() != proto.Leader || first != c.Term() || n.committed() < 2 {
		return false
	}
	voters, lost := 0, 0
	for _, other := range n.nodes[:n.settings.nodes] {
		switch {
		case other.durable.Term != c.Term() || other.durable.VotedFor != n.id || other.durable.Joined || other != n && other.last > 1:
		case other.emptied && (other.otherDiskTerm > 0 && other.otherDiskTerm <= c.Term() || other.clock.Now() < other.since+3*heartbeatInterval):
			return false
		default:
			voters++
			lost += int(proto.BoolToUint(other.emptied))
		}
	}
	return 2*voters > n.settings.nodes && lost > 0
}

// eraseDisk gives a machine an empty disk. On a host, whose other groups go on, it deletes the replica.
func (n *node) eraseDisk() {
	n.excuseLoss()
	if n.host != nil {
		n.discardReplica()
		return
	}
	if n.replica != nil {
		n.kill()
	}
	n.disk, n.kept, n.repairState = vfs.NewMemory(), nil, repairState{}
	n.forgetDisk()
}

// forgetDisk records that the log and the snapshots are gone.
func (n *node) forgetDisk() {
	n.emptied, n.joins, n.otherDiskTerm, n.lastWriteUnknown, n.snapshotCorrupted, n.compacted = true, true, 0, false, false, 0
	n.durable, n.last, n.retainedFrom = proto.HardState{}, 0, 0
	n.judge.Forget(n.number)
	n.world.Log(sim.Line{Kind: "lose disk", Node: n.number, Peer: -1})
}

// markLost records that the disk of a machine is not the one that counts.
func (n *node) markLost() {
	n.lost, n.lostAt = true, n.members.committedIndex
	n.judge.Exclude(n.number, true)
}

// isBlankIn reports whether a leader of the configuration may take the vote of this member, because it has not heard from it.
func (n *node) isBlankIn(one proto.Configuration) bool {
	return one.Index > core.BootstrapIndex && one.Incarnation(n.id) == proto.AnyInitialMember
}
