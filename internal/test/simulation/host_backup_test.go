package simulation

import (
	"bytes"
	"context"
	"errors"
	"slices"

	"github.com/raft/raft/internal/host"
	"github.com/raft/raft/internal/host/overview"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/store/scrub"
)

// A host backs up all its groups. The writer of the set cannot wait here, so it runs once all backups are taken.

// overview has the shipped code judge the host. view returns a replica that runs.
func (m *hostMachine) overview(view func(*node) *overview.Replica) overview.Overview {
	viewer := overview.Viewer{Host: m.shared, Now: m.clock.Now(), ReplicaOf: func(t *host.Tenant) *overview.Replica {
		if n := m.replicaOf(t.Group); n.driver != nil {
			return view(n)
		}
		return nil
	}}
	return viewer.Overview()
}

func (m *hostMachine) replicaOf(group proto.GroupID) *node {
	return m.groups[slices.Index(groupIDs, group)].nodes[m.number]
}

// viewAtOnce needs no turn of the replica, which may be frozen.
func (n *node) viewAtOnce() *overview.Replica {
	status := func() proto.Status { return n.replica.Status(n.clock.Now()) }
	return &overview.Replica{Replica: n.replica, Scrubber: new(scrub.Scrubber), RequestStatus: func() func() proto.Status { return status }}
}

// backUp writes the host's groups as a set, and calls done if that succeeds.
func (m *hostMachine) backUp(done func()) {
	if !m.isUsable() || m.olderCopy != nil {
		return
	}
	groups, isLeftOut, err := m.overview((*node).viewAtOnce).GroupsToBackUp(m.id, m.shared)
	if err != nil && !errors.Is(err, proto.ErrWitness) {
		m.world.Count("hosts too incomplete for a backup")
	}
	omitted := slices.DeleteFunc(slices.Clone(m.replicas), func(n *node) bool { return !n.isOwedToSet() || slices.Contains(groups, n.group) })
	taken := map[proto.GroupID][]byte{}
	write := func(insists bool) (bool, error) {
		if insists { // as the error advises
			_ = m.shelf.disk.Remove(setDir + "/" + recovery.ManifestName)
		}
		earlier, _ := recovery.ReadSetOn(m.shelf.disk, setDir)
		w := recovery.SetWriter{Groups: groups, IsLeftOut: isLeftOut, Take: takeFrom(taken), Workers: 1}
		_, kept, err := w.WriteOn(context.Background(), m.shelf.disk, setDir)
		if err == nil {
			m.checkOmitted(omitted, earlier)
			done()
		}
		return len(kept) > 0, err
	}
	for _, group := range groups {
		m.replicaOf(group).takeCurrentBackup(func(backup []byte) {
			if taken[group] = backup; len(taken) == len(groups) {
				m.later(0, func() { m.shelf.write(m.groups, write) })
			}
		})
	}
}

// takeCurrentBackup calls done with a backup that must have all acknowledged writes, if it gets one in time.
func (n *node) takeCurrentBackup(done func([]byte)) {
	if n.driver == nil {
		return
	}
	committed := n.committed()
	n.call(3*electionTimeout, func(ctx context.Context, r *replica.Replica) {
		var backup bytes.Buffer
		if r.BackupCurrent(ctx, &backup) != nil {
			return
		}
		if missing, misses := n.oracle.Misses(n.commandsInSnapshot(backup.Bytes()), uint64(committed)); misses {
			n.judge.Failf("a set has all acknowledged writes", "the backup of %s lacks %v", n.id, missing)
		}
		n.shelf.register(n, backup.Bytes())
		done(backup.Bytes())
	})
}

// isOwedToSet reports whether the group counts on a state here. One whose replica an operator has deleted may be left out, and so
// may one that is being added.
func (n *node) isOwedToSet() bool {
	c := n.members.committed
	isNew := !n.lost && (n.driver == nil || n.driver.Applied() < c.Index)
	return c.Votes(n.id) && !n.isWitness && !n.hasTombstone && !n.isDeleting && !isNew
}

// checkOmitted judges a set that lacks the groups of these replicas. Amid the faults no leader may have reached a host that has lost its
// disk, which then knows of a group only by the earlier set.
func (m *hostMachine) checkOmitted(omitted []*node, earlier []recovery.GroupBackup) {
	m.world.Count("sets of one host")
	for _, n := range omitted {
		wasListed := slices.ContainsFunc(earlier, func(b recovery.GroupBackup) bool { return b.Group == n.group })
		if n.isOwedToSet() && (wasListed || n == m.unopened && n.leader() != nil) {
			m.judge.Failf("a set has all groups of its host", "that of %s lacks group %d, which the earlier set has: %t: %s", m.id, n.group, wasListed, n.simulation)
		}
	}
}

// backsUpSoon repeats the job until it succeeds, and reports whether it has.
func (m *hostMachine) backsUpSoon(attempts int) (isDone bool) {
	for ; attempts > 0 && !isDone; attempts-- {
		m.backUp(func() { isDone = true })
		m.within(1, func() bool { return isDone })
	}
	return isDone && !m.hasFailed()
}

// backUpWipedHost ends some runs. A host writes a set and loses its disk. Its job goes on while it cannot open one of its replicas.
func (r *hostRun) backUpWipedHost() {
	members := pick(r.random, r.groups[1:]...).healthyDataMembers() // group 0 may have plain nodes
	if len(members) < 3 {
		return
	}
	n := pick(r.random, members...)
	n.host.backsUpSoon(2)
	n.host.wipe()
	n.host.unopened = n
	n.host.start()
	n.host.backsUpSoon(6)
	r.world.Count("backups asked of a wiped host")
}
