package simulation

import (
	"slices"

	proto "github.com/raft/raft/internal/proto"
)

// A lone replica commits without a message, so no silence keeps an older copy of it from doing harm. Such a copy starts only after the
// faults, when a durable state is sure to prove it. In some runs all groups begin alone on one host.

// outgrowCopy ends some runs. The directory of a host is copied. Its groups commit, and take other hosts or move there. Then the host
// starts from that copy, and one durable state stays ahead of its log.
func (r *hostRun) outgrowCopy() error {
	at := slices.IndexFunc(r.groups[1:], func(g *simulation) bool { return g.settings.durable }) // group 0 may have plain nodes
	if at < 0 || len(r.groups[1+at].healthyDataMembers()) == 0 {
		return nil
	}
	proof := pick(r.random, r.groups[1+at].healthyDataMembers()...)
	m := proof.host
	if !m.isSettled() {
		return nil
	}
	image := m.image()
	for _, n := range m.replicas {
		n.commitsSoon(r.hasFailed)
		if !n.isSpare() {
			n.addAll(r)
		}
		if n.mayBelong(n) && r.random.IntN(3) == 0 {
			n.moveAway()
		}
	}
	if err := r.awaitAllHealth(); err != nil || r.hasFailed() || m.count((*node).isSpare) < len(m.replicas) || !m.isSettled() {
		return err
	}
	was := image.replicas[slices.Index(m.replicas, proof)]
	if proof.keepState(false); !image.isOutgrownBy(&was, proof.kept) {
		return nil
	}
	if slices.ContainsFunc(image.replicas, func(n node) bool { return n.mayCommitAlone() }) {
		r.world.Count("older copies of lone replicas")
	}
	r.world.After(0, func() { m.startFrom(image, func(n *node) bool { return n == proof }) })
	r.world.RunUntil(r.world.Now()+noticeTime+heartbeatInterval, r.hasFailed)
	return r.awaitAllHealth()
}

// isSpare reports whether the group needs nothing of this node.
func (n *node) isSpare() bool {
	return !n.changing() && !slices.ContainsFunc(n.possibleConfigurations(), func(one proto.Configuration) bool {
		return !n.isQuorum(one, func(other *node) bool { return other != n && !other.isUnsound() })
	})
}

// moveAway removes a member that its group can spare.
func (n *node) moveAway() {
	if leader := n.simulation.leader(); leader != nil && n.isSpare() {
		operator{n.simulation, leader, n.random}.remove("members removed", n.id)
		n.host.within(4, func() bool { return !n.mayBelong(n) })
	}
}

// mayCommitAlone reports whether a configuration on the disk needs no other voter.
func (n node) mayCommitAlone() bool {
	n.driver = nil
	return slices.ContainsFunc(n.configurations(), func(one proto.Configuration) bool {
		return n.isQuorum(one, func(other *node) bool { return other.id == n.id })
	})
}
