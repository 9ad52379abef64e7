package simulation

import (
	"fmt"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/store/vfs"
)

// loseSoleFounder ends some runs. A group that one host has founded gets another voter. Then all hosts restart, the founder
// without its disk, and its program repeats Create. The others can be reached, and are slow to open their replicas.
func (r *hostRun) loseSoleFounder() {
	at := slices.IndexFunc(r.groups[1:], func(g *simulation) bool { return len(g.peers) == 1 }) // group 0 may have plain nodes
	if at < 0 || r.hasFailed() {
		return
	}
	g := r.groups[1+at]
	founder := g.nodes[slices.IndexFunc(g.nodes, func(n *node) bool { return g.peers[n.id] != "" })]
	isSurvivor := func(n *node) bool {
		return n != founder && n.driver != nil && n.last > 0 && n.driver.Configuration().Votes(n.id) && n.driver.Configuration().Votes(founder.id)
	}
	if leader := g.leader(); leader != nil && !slices.ContainsFunc(g.nodes, isSurvivor) {
		operator{g, leader, r.random}.addReplica(func() {})
	}
	if !r.within(4, func() bool { return slices.ContainsFunc(g.nodes, isSurvivor) }) || r.hasFailed() {
		return
	}
	r.world.RunUntil(r.world.Now()+heartbeatInterval, r.hasFailed) // until the survivor has written what it knows
	founder.host.wipe()
	r.sizes.hasPeers = true
	opensFrom := r.world.Now() + founder.upTo(12*electionTimeout)
	for _, m := range r.machines {
		m.crash(vfs.CrashKill, 0)
		if m != founder.host {
			m.opensFrom = opensFrom
		}
		m.start()
	}
	founder.create(map[proto.NodeID]string{founder.id: founder.address})
	r.world.RunUntil(opensFrom+2*electionTimeout, r.hasFailed)
	r.world.Count("sole founders wiped beside a slow Open")
}

// checkHostFounding is called when a replica founds its group.
func (n *node) checkHostFounding() {
	switch {
	case n.hasTombstone:
		n.judge.Failf("a host with a tombstone founds nothing", "%s does", n.id)
	case len(n.simulation.peers) == 1 && n.hasBegun():
		n.judge.Failf("a group is founded once", "%s founds it again, while the hosts of other members run", n.id)
	}
}

// foundByCalls ends some runs. A new group gets replicas that wait. Callers of Found compete for them while hosts crash, and
// then repeat their calls. All lists share host c, so exactly one must succeed.
func (r *hostRun) foundByCalls() error {
	if len(r.groups) == len(groupIDs) || r.hasFailed() {
		return nil
	}
	r.addGroup(groupIDs[len(r.groups)])
	f, lists := &foundingRun{simulation: r.groups[len(r.groups)-1]}, []string{"abc", "ac", "bc"}
	f.settings.waits, f.faultsOver = true, true
	clear(f.peers)
	restart := func(m *hostMachine, mode vfs.CrashMode) {
		m.crash(mode, r.random.Uint64())
		m.start()
		f.nodes[m.number].create(nil)
	}
	for _, m := range r.machines { // with room for one more group
		restart(m, vfs.CrashKill)
	}
	r.world.RunUntil(r.world.Now()+3*electionTimeout, r.hasFailed) // replicas consent two election timeouts after their start
	for range 1 + r.random.IntN(3) {
		list, m := pick(r.random, lists...), r.machines[r.random.IntN(3)]
		r.world.After(m.upTo(10*time.Millisecond), func() { f.call(list, f.nodes[pick(r.random, []byte(list)...)-'a']) })
		r.world.After(m.upTo(30*time.Millisecond), func() { restart(m, r.drawCrashMode()) })
	}
	r.world.RunUntil(r.world.Now()+4*electionTimeout, r.hasFailed)
	for _, list := range lists {
		if f.winner == "" || f.winner == list {
			for _, id := range list {
				f.call(list, f.nodes[id-'a'])
			}
			r.within(12, func() bool { return f.winner != "" })
		}
	}
	if r.hasFailed() {
		return nil
	}
	if f.winner == "" {
		return fmt.Errorf("liveness: repeated calls of Found have begun no group: %s", f.simulation)
	}
	return f.awaitHealth(r.hasFailed)
}
