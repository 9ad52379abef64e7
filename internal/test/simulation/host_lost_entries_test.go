package simulation

import (
	"context"
	"slices"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/recovery"
	"github.com/raft/raft/internal/store/vfs"
)

// A restore from a set, or the recovery of a replica that lags, begins a history without commands that readers have got and durable
// states have applied. The other groups must go on. Faults seldom leave time for all that, so some runs end with it.

// restoreFromSet ends some runs. A host writes a set. Later the group's replicas are deleted, and it is restored on any of its hosts.
func (r *hostRun) restoreFromSet() error {
	g := r.pickReadGroup()
	members := g.healthyDataMembers()
	if len(members) == 0 || !pick(r.random, members...).host.backsUpSoon(4) {
		return nil
	}
	n := pick(r.random, members...)
	return r.loseEntries(g, func() {
		if set := n.shelved(); len(set) > 0 { // a late job may have replaced it
			n.restoreHosted(set)
		}
	})
}

// shelved returns the backup of the node's group in the set, if there is one. A restore of several would write them in any order.
func (n *node) shelved() []recovery.GroupBackup {
	set, _ := recovery.ReadSetOn(n.shelf.disk, setDir)
	return slices.DeleteFunc(set, func(b recovery.GroupBackup) bool { return b.Group != n.group })
}

// planRestore has one group of the set restored amid the faults. The oracle knows one history, so the group must have had no other.
func (r *hostRun) planRestore() {
	n := pick(r.shelf.random, pick(r.shelf.random, r.groups[1:]...).nodes...) // group 0 may have plain nodes
	r.world.After(n.upTo(2*electionTimeout), func() {
		set, m := n.shelved(), n.host
		if len(set) > 0 && len(n.history.kept) == 0 && !r.faultsOver && !n.isWitness && m.mendBit == nil && m.olderCopy == nil && m.isSettled() {
			r.world.Count("groups restored amid the faults")
			n.restoreHosted(set)
		}
	})
}

// recoverLaggard ends some runs. A host stops, and later its replica of one group is recovered.
func (r *hostRun) recoverLaggard() error {
	g := r.pickReadGroup()
	members := g.healthyDataMembers()
	if len(members) < 3 {
		return nil
	}
	n := pick(r.random, members...)
	if n.isDamaged() { // its recovery is refused, see [node.tryRecovery]
		return nil
	}
	n.host.crash(vfs.CrashKill, 0)
	return r.loseEntries(g, n.recoverHosted)
}

// pickReadGroup prefers a group with readers.
func (r *hostRun) pickReadGroup() *simulation {
	groups := r.groups[1:] // group 0 may have plain nodes
	if at := slices.IndexFunc(groups, func(g *simulation) bool { return len(g.readers) > 0 }); at >= 0 {
		return groups[at]
	}
	return pick(r.random, groups...)
}

// loseEntries commits some commands before a new history begins, and more of them afterwards. So that history would reach the
// readers if it went on with the next index.
func (r *hostRun) loseEntries(g *simulation, beginHistory func()) error {
	commit := func(commands int) {
		for ; commands > 0 && g.commitsSoon(r.hasFailed); commands-- {
		}
	}
	commit(4)
	r.within(1, func() bool {
		return !slices.ContainsFunc(g.readers, func(one *reader) bool { return one.next <= g.committed() })
	})
	if r.hasFailed() {
		return nil
	}
	r.world.After(0, beginHistory)
	r.world.RunUntil(r.world.Now()+heartbeatInterval, r.hasFailed)
	commit(8)
	return r.awaitAllHealth()
}

// restoreHosted is [simulation.restore] on a host. The durable state of the deleted replica stays.
func (n *node) restoreHosted(set []recovery.GroupBackup) {
	m := n.host
	for _, other := range n.nodes {
		other.eraseDisk()
	}
	m.crash(vfs.CrashKill, 0)
	restore := recovery.HostRestore{Member: proto.Member{ID: n.id, Address: n.address}, Backups: set, From: n.shelf.disk, Draw: n.history.draw(n)}
	if err := m.runTool("restores of a host cut short", func() error { return restore.IntoDir(context.Background(), m.disk, hostDir) }); err != nil {
		n.judge.Failf("recovery", "a set cannot be restored on %s: %v", n.id, err)
		return
	}
	n.world.Count("groups restored from a set")
	if n.kept != nil && n.kept.Index > set[0].Info.Index {
		n.world.Count("groups restored beside a newer state")
		if !n.hasTombstone { // the replica would keep it, and stop
			n.kept, n.formerDisks = nil, nil
		}
	}
	n.succeedOthers()
}
