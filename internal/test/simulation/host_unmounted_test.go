package simulation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// All hosts start without their directories, and some without their databases too. Their programs do what they did at the first
// start: they call Create, add the other hosts, and take backups. The remaining databases and the backups are the only copies.
//
// To the library that is a first start, and groups without any state do begin anew. So it is a run of its own, with its own
// judges, which shares nothing with this one but the databases and the shelf.

// loseAllDirectories ends a run whose hosts have stopped.
func (r *hostRun) loseAllDirectories() error {
	random := r.world.Random("all directories")
	again := newHostRun(r.seed, sim.Plan{}).hosts
	again.sizes, again.settings, again.shelf = r.sizes, r.settings, r.shelf
	again.addMachines()
	defer func() { endCallers(again.groups...) }()
	heirs := map[*node]*node{}
	r.machines[0].excuseLoss()
	for i, m := range r.machines {
		m.setDisk(vfs.NewMemory())
		again.machines[i].hasBusyDatabases = true
		*again.machines[i].salts = *m.salts // the same seed would give a new group the random number of the old one
		lacksDatabases := random.IntN(3) == 0
		for _, n := range m.replicas {
			heir := again.groups[slices.Index(r.groups, n.simulation)].nodes[i]
			if n.kept == nil || lacksDatabases || heir.host == nil || heir.isWitness {
				n.kept = nil
				continue
			}
			heirs[n], heir.kept, heir.inheritsState = heir, n.kept, true
			if len(n.members.committed.Members) == 1 {
				r.world.Count("lone replicas that lost their directory")
			}
		}
	}
	for _, g := range again.groups {
		g.mayFoundElsewhere(random)
	}
	r.audit("a fault")

	again.runPrograms()
	for n, heir := range heirs {
		n.kept = heir.kept
	}
	r.audit("a start without the directories")
	for kind, count := range again.world.Counts() {
		r.world.Counts()[kind] += count
	}
	r.world.Count("starts of all hosts without their directories")
	if err := again.verdict(); err != nil && !r.hasFailed() {
		return fmt.Errorf("%w, after all hosts have started without their directories", err)
	}
	return nil
}

// mayFoundElsewhere may make a host without a state the only initial member, so that the group begins anew.
func (s *simulation) mayFoundElsewhere(random *rand.Rand) {
	isPlain := func(n *node) bool { return n.host == nil }
	at := slices.IndexFunc(s.nodes, func(n *node) bool { return n.kept == nil && !n.isWitness })
	if s.settings.durable && at >= 0 && !slices.ContainsFunc(s.nodes, isPlain) && random.IntN(2) == 0 {
		n := s.nodes[at]
		s.peers, s.settings.nodes = map[proto.NodeID]string{n.id: n.address}, 1
	}
}

// runPrograms starts the hosts. Their programs call Create at once, or when the hosts have listened for their groups.
func (r *hostRun) runPrograms() {
	wait := func(timeouts time.Duration) { r.within(timeouts, func() bool { return false }) }
	r.endFaults()
	wait(pick[time.Duration](r.shelf.random, 0, 0, 5))
	last := r.groups[len(r.groups)-1]
	peers := last.peers
	if r.random.IntN(2) == 0 { // it is created later, so that its initial members invite each other
		last.peers = nil
	}
	r.tend()
	wait(10)
	last.peers = peers
	wait(4)
	for _, g := range r.groups {
		for commands := r.random.IntN(150); commands > 0 && g.leader() != nil && g.settings.durable; commands-- { // so that it may outgrow the old states
			g.commitsSoon(r.hasFailed)
		}
		if leader := g.leader(); leader != nil && g.settings.durable && !g.changing() {
			operator{g, leader, r.random}.addReplica(func() {})
			for _, n := range g.nodes {
				if n.inheritsState && n.tenant == nil && n.host.shared != nil && r.random.IntN(2) == 0 {
					n.create(g.peers)
				}
			}
		}
	}
	r.backUp()
	wait(3)
	for _, m := range r.machines {
		if m.count(func(n *node) bool { return n.inheritsState }) > 0 && m.count(func(n *node) bool { return !n.inheritsState && n.last > 0 && n.settings.durable }) == 0 {
			m.wipe() // its volume is missing again
			m.start()
			wait(6)
		}
	}
	for _, m := range r.machines {
		m.crash(vfs.CrashKill, 0)
	}
}

// audit audits all groups.
func (r *hostRun) audit(suspect string) {
	for _, g := range r.groups {
		g.audit(suspect)
	}
}
