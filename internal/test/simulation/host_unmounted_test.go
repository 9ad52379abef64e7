package simulation

import (
	"fmt"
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

// outgrownBy is more entries than a group gets in that run. One that has outgrown an old state passes for its group.
const outgrownBy proto.Index = 16

// loseAllDirectories ends a run whose hosts have stopped.
func (r *hostRun) loseAllDirectories() error {
	random := r.world.Random("all directories")
	again := newHostRun(r.seed, sim.Plan{}).hosts
	again.sizes, again.settings, again.shelf = r.sizes, r.settings, r.shelf
	again.addMachines()
	heirs := map[*node]*node{}
	r.machines[0].excuseLoss()
	for i, m := range r.machines {
		m.setDisk(vfs.NewMemory())
		again.machines[i].hasBusyDatabases = true
		lacksDatabases := random.IntN(3) == 0
		for _, n := range m.replicas {
			heir := again.groups[slices.Index(r.groups, n.simulation)].nodes[i]
			if n.kept == nil || lacksDatabases || n.kept.Index < outgrownBy || heir.host == nil || heir.isWitness {
				n.kept = nil
				continue
			}
			heirs[n], heir.kept, heir.inheritsState = heir, n.kept, true
			if len(n.members.committed.Members) == 1 {
				r.world.Count("lone replicas that lost their directory")
			}
		}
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

// runPrograms starts the hosts. Their programs call Create at once, or when the hosts have listened for their groups.
func (r *hostRun) runPrograms() {
	wait := func(timeouts time.Duration) { r.within(timeouts, func() bool { return false }) }
	r.endFaults()
	wait(pick[time.Duration](r.shelf.random, 0, 0, 5))
	r.tend()
	wait(8)
	for range 2 {
		for _, g := range r.groups {
			if leader := g.leader(); leader != nil && g.settings.durable && !g.changing() {
				operator{g, leader, r.random}.addReplica(func() {})
			}
		}
		r.backUp()
		wait(2)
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
