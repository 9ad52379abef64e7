package simulation

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/driver/compare"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// A run of hosts has several groups on the same machines. Each group is a [simulation] with a judge, an oracle and
// clients, and has one [node] on each machine. The process, the disk and the addresses belong to the [hostMachine].

// hostRun is one run of whole hosts.
type hostRun struct {
	*simulation // has no nodes; its settings are the defaults of the groups, and its judge hears of the hosts
	sizes       hostSizes
	machines    []*hostMachine
	groups      []*simulation
}

// hostSizes are drawn for each seed.
type hostSizes struct {
	hosts, groups         int
	memoryBytes, logBytes int
	slots                 int  // for each kind of work on snapshots, and for elections; 0: as shipped
	isCramped             bool // hosts that start during the faults may lack room for one group
	hasPeers              bool // hosts start with the current addresses in Peers
	isBusy                bool // hosts mostly count as busy, as if they had many more groups
	balances              bool
	lateGroupAt           time.Duration // operators do not create the last group before
	hasSparsePulses       bool          // they are further apart than the heartbeats of the groups
	hasWitnesses          bool          // most groups have one
	beginsAlone           bool          // the first host is the only initial member of all groups
	othersLacking         int64         // hosts count so many more replicas that lack room, as if they had many more groups
}

const (
	amplyBytes   = 64 << 20            // a budget that no run exhausts
	foundingTime = 6 * electionTimeout // groups without faults have leaders by then
	clusterName  = "simulated"
)

// groupIDs are the numbers of the groups of a run.
var groupIDs = []proto.GroupID{0, 1, math.MaxUint64, 10, 11, 1 << 32, 100}

// newHostRun returns the run of a seed, ready to begin. If plan is nil, it is drawn from the seed.
func newHostRun(seed uint64, plan sim.Plan) *simulation {
	w := sim.NewWorld(seed)
	random := w.Random("host settings")
	r := &hostRun{sizes: drawHostSizes(random)}
	r.simulation = newEmptyCluster(w, "", drawHostSettings(random))
	r.sizes.isBusy, r.sizes.balances = random.IntN(4) == 0, random.IntN(3) == 0
	r.sizes.hasSparsePulses = w.Random("pulse period").IntN(2) == 0
	if shortage := w.Random("shortage"); shortage.IntN(8) == 0 {
		r.sizes.othersLacking = pick[int64](shortage, 8, 1000)
	}
	if late := w.Random("late group"); late.IntN(3) == 0 { // on hosts that have listened, and often amid the faults
		r.sizes.lateGroupAt = foundingTime + time.Duration(2+late.IntN(3))*electionTimeout
	}
	r.sizes.hasWitnesses = w.Random("witness").IntN(4) == 0
	r.sizes.beginsAlone = !r.sizes.hasWitnesses && w.Random("lone replicas").IntN(10) == 0
	r.seed, r.plan, r.hosts, r.network = seed, plan, r, newNetwork(w, r.sizes.hosts)
	if plan == nil {
		r.plan = r.drawHostPlan(w.Random("plan"))
	}
	return r.simulation
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func drawHostSizes(random *rand.Rand) hostSizes {
	return hostSizes{
		hosts: pick(random, 3, 3, 4, 4, 4, 5), groups: pick(random, 2, 2, 2, 2, 2, 2, 2, 2, 2, 3, 3, 3, 3, 3, 4, 7),
		memoryBytes: pick(random, 2<<10, 8<<10, 64<<10, amplyBytes), logBytes: pick(random, 8<<10, 16<<10, 64<<10, amplyBytes),
		slots: pick(random, 0, 1, 1, 2), isCramped: random.IntN(3) == 0, hasPeers: random.IntN(3) == 0,
	}
}

// drawHostSettings draws what all groups have in common.
func drawHostSettings(random *rand.Rand) runSettings {
	s := runSettings{
		segmentBytes: pick[int64](random, 1<<10, 2<<10, 4<<10, 16<<10), snapshotRate: pick(random, 64<<10, 1<<20),
		faultPhase: foundingTime + time.Duration(1500+random.IntN(2000))*time.Millisecond, clients: pick(random, 1, 1, 1, 2),
		leases: random.IntN(4) > 0, clockDrift: pick(random, 0.1, 0.3, 0.6), exceedsDrift: random.IntN(4) == 0, repairs: random.IntN(6) > 0,
	}
	if random.IntN(4) == 0 {
		s.volumeBytes = pick[int64](random, 256<<10, 512<<10)
	}
	return s
}

// drawGroupSettings draws the settings of a plain cluster, and leaves out what hosts do not have or change.
func (r *hostRun) drawGroupSettings(random *rand.Rand) runSettings {
	s, common := drawSettings(random), r.settings
	for s.targetStep != "" {
		s = drawSettings(random)
	}
	s.nodes = min(r.sizes.hosts, pick(random, 1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 5))
	s.segmentBytes, s.volumeBytes, s.snapshotRate, s.faultPhase = common.segmentBytes, common.volumeBytes, common.snapshotRate, common.faultPhase
	s.clients, s.thinkTime = common.clients, s.thinkTime*time.Duration(2+r.sizes.groups)
	s.snapshots = pick(random, 5, 5, 10, 20, 1000) // only LogBytes makes the last take snapshots
	s.cluster, s.allJoin, s.repairs = clusterName, true, common.repairs
	s.leases, s.clockDrift, s.exceedsDrift = s.leases && common.leases, common.clockDrift, common.exceedsDrift
	s.twins, s.turnover, s.verifies = false, false, false
	s.rushes = r.sizes.isBusy
	if s.volumeBytes > 0 || s.snapshotRate < s.largest { // these runs are too small for such a command
		s.largest = 0
	}
	s.checksums = pick(random, s.checksums, compare.NoChecksums) // comparisons keep a group awake, which makes runs slow
	return s
}

// addMachines adds the machines and the groups. It comes after a variant has changed the settings.
func (r *hostRun) addMachines() {
	for i := range r.sizes.hosts {
		id := proto.NodeID('a' + rune(i))
		r.machines = append(r.machines, &hostMachine{
			hostRun: r, number: i, id: id, salts: r.world.Random("salts of " + string(id)),
			clock: r.world.NewClock(time.Duration(r.random.Int64N(int64(time.Hour))), 1+(r.random.Float64()-0.5)/50),
		})
		r.machines[i].clock.Bound = r.settings.clockBound()
	}
	for _, group := range groupIDs[:r.sizes.groups] {
		r.addGroup(group)
	}
	for _, m := range r.machines {
		m.insertEmptyDisk()
	}
}

func (r *hostRun) addGroup(group proto.GroupID) {
	name := fmt.Sprintf("group %d: ", group)
	random := r.world.Random(name + "settings")
	settings := r.drawGroupSettings(random).withReaders(r.world.Random(name + "readers"))
	if own := r.world.Random(name + "witness"); r.sizes.hasWitnesses && len(r.groups) < r.sizes.groups && own.IntN(4) > 0 {
		settings = settings.drawWitness(own)
	}
	g := newEmptyCluster(r.world, name, settings)
	g.seed, g.network, g.faults, g.shelf = r.seed, r.network, hostInjector{r, g}, r.shelf
	order := random.Perm(len(r.machines))
	if r.sizes.beginsAlone {
		slices.Sort(order)
		g.settings.nodes, g.settings.durable = 1, settings.durable || len(r.groups) == 1
	}
	founders := order[:g.settings.nodes]
	for _, m := range r.machines {
		at := location{address: addressOf(m.id)}
		if len(m.replicas) > 0 { // the host may have moved
			at.address, at.moves = m.replicas[0].address, m.replicas[0].moves
		}
		n := &node{
			simulation: g, number: m.number, id: m.id, clock: m.clock, salts: m.salts, location: at,
			snapshots: g.settings.snapshots, trailing: g.settings.trailing,
			inUse: true, joins: true, host: m, group: group,
		}
		n.isWitness = settings.isWitnessAt(slices.Index(order, m.number))
		g.directory[n.id], g.listeners[n.address] = n.address, n
		if slices.Contains(founders, m.number) {
			g.peers[n.id] = n.address
		}
		g.nodes = append(g.nodes, n)
		// An adoption sizes the files of the log by the volume, and they would be large without one.
		if group == 0 && g.peers[n.id] != "" && r.settings.volumeBytes > 0 && random.IntN(2) == 0 {
			n.host, n.disk = nil, vfs.NewMemory()
			r.world.After(n.upTo(heartbeatInterval), n.start)
			r.world.Count("plain nodes beside hosts")
		} else {
			m.replicas = append(m.replicas, n)
		}
	}
	r.groups = append(r.groups, g)
}

// insertEmptyDisk gives the machine a new disk.
func (m *hostMachine) insertEmptyDisk() {
	m.setDisk(vfs.NewMemory())
	m.offlineFiles = nil
	m.disk.KeepAfterFailedSync(m.random.IntN(2) == 0)
	m.disk.SetCapacity(m.settings.volumeBytes)
}

// run simulates both phases, and returns the first broken invariant, or nil.
func (r *hostRun) run() error {
	defer func() { endCallers(r.groups...) }()
	r.addMachines()
	for _, m := range r.machines {
		r.world.After(m.upTo(heartbeatInterval), m.start)
	}
	r.world.After(heartbeatInterval, r.tend)
	for _, g := range r.groups {
		startWitnessOperator(g, len(r.plan) > 0)
		g.keepAuditing()
	}
	if len(r.plan) > 0 {
		r.planBackups()
		r.planRecovery()
		pick(r.shelf.random, r.groups...).planMissingVolumes(foundingTime)
	}
	r.world.After(foundingTime-electionTimeout, func() {
		for i, g := range r.groups {
			for client := range g.settings.clients {
				startClient(g, 10*i+client)
			}
			startReaders(g)
			if r.random.IntN(2) == 0 {
				r.world.After(electionTimeout/2, g.scheduleLulls)
			}
		}
	})
	r.world.Inject(r.plan, r.network, hostInjector{hostRun: r})
	r.world.RunUntil(r.settings.faultPhase, r.hasFailed)
	if !r.hasFailed() {
		if err := r.checkHostLiveness(); err != nil && err != errExcused && !r.hasFailed() {
			return err
		}
	}
	r.audit("some step")
	return r.verdict()
}

// verdict returns the first broken invariant of a run that has ended, or nil.
func (r *hostRun) verdict() error {
	for _, g := range r.groups {
		if err := cmp.Or(g.judge.Err(), g.oracle.Check()); err != nil {
			return fmt.Errorf("%w, in %s", err, g)
		}
	}
	return r.judge.Err()
}

func (r *hostRun) hasFailed() bool {
	return r.judge.Err() != nil || slices.ContainsFunc(r.groups, func(g *simulation) bool { return g.judge.Err() != nil })
}

func (r *hostRun) describe() string {
	text := fmt.Sprintf("%+v", r.sizes)
	for _, g := range r.groups {
		text += fmt.Sprintf("\nfounders %v, settings %+v\n%s", g.peers, g.settings, g)
	}
	return text
}
