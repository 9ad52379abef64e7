package simulation

import (
	"cmp"
	"encoding"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/store/vfs"
)

// The simulation runs replicas, which are all of a node but its goroutines, sockets and kernel. Their files are on
// a disk that crashes, and their messages travel as bytes.

// simulation is one run of a cluster.
type simulation struct {
	seed       uint64
	name       string
	world      *sim.World
	network    *sim.Network
	judge      *sim.Judge
	oracle     *sim.Oracle
	plan       sim.Plan
	faults     sim.Machines // carries out the faults that are aimed at this cluster
	nodes      []*node
	peers      map[proto.NodeID]string // Config.Peers of the founding members
	listeners  map[string]*node        // by the address at which they listen
	directory  map[proto.NodeID]string // the current addresses, which operators give to a node that starts
	random     *rand.Rand              // for delays of disks and the like
	settings   runSettings
	lullUntil  time.Duration // no client calls before
	faultsOver bool          // the phase with faults has ended
	members    memberRecords
	commits    []commitTime
	trace      *sim.Trace  // nil unless the run is recorded
	twin       *simulation // a second cluster with the same ids and addresses, or nil

	hosts *hostRun // nil unless this is the frame of a run of hosts

	hasNewAddresses bool          // see [simulation.restartWithAddresses]
	restoreErr      error         // of the last restore
	undoneAt        time.Duration // when [node.undoFlip] has last mended a file
	ballast         int           // bytes that each snapshot has beyond the state
	floodDone       int           // how many commands of floods are done

	jobRecords jobRecords
	witnesses  witnessRecords
	readers    []*reader
	divergence divergenceState
	history    historyState
	copies     copyLedger
	shelf      *shelf // the groups of a run of hosts share it

	calls      []*procedureCall
	stepsSeen  map[replica.TaskStep]bool
	stepCounts map[string]int // how often each step was taken

	wardCheck func(*ward) error // if set, the run ends in a ward, with this check

	lies func(*node) bool // reports whether a disk drops the write that it acknowledges
}

// newSimulation returns the run of a seed, ready to begin. If plan is nil, it is drawn from the seed.
func newSimulation(seed uint64, plan sim.Plan) *simulation {
	w := sim.NewWorld(seed)
	return newRunOf(w, seed, drawDataSettings(w).withWitness(w.Random("witness")).withReaders(w.Random("readers")), plan)
}

// drawDataSettings draws the settings of a run without a witness or readers.
func drawDataSettings(w *sim.World) runSettings {
	return drawSettings(w.Random("settings")).withSmallDisks(w.Random("small disks")).withRollingUpdate(w.Random("update"))
}

func newRunOf(w *sim.World, seed uint64, settings runSettings, plan sim.Plan) *simulation {
	s := newCluster(w, "", settings)
	s.seed, s.plan = seed, plan
	if plan == nil && s.settings.targetStep == "" {
		s.plan = s.drawPlan()
	}
	if s.settings.twins {
		s.addTwin()
	}
	return s
}

// newEmptyCluster returns a cluster without machines. The name separates its random numbers from those of others.
func newEmptyCluster(w *sim.World, name string, settings runSettings) *simulation {
	return &simulation{
		name: name, world: w, judge: sim.NewJudge(), oracle: sim.NewOracle(),
		peers: map[proto.NodeID]string{}, listeners: map[string]*node{}, directory: map[proto.NodeID]string{},
		members: memberRecords{
			firstEntries: map[uint64]string{},
			added:        map[proto.NodeID]proto.Index{}, named: map[proto.NodeID][]uint64{}, acked: map[proto.NodeID]ackedChange{},
			permitted: map[proto.NodeID]time.Duration{}, permitting: map[proto.NodeID]int{},
		},
		stepsSeen: map[replica.TaskStep]bool{}, stepCounts: map[string]int{},
		random: w.Random(name + "machines"), settings: settings, shelf: newShelf(w.Random(name + "shelf")),
	}
}

// goodLink is the quality of a link without faults.
var goodLink = sim.Quality{Delay: 50 * time.Microsecond, Jitter: time.Millisecond}

func newNetwork(w *sim.World, machines int) *sim.Network {
	network := w.NewNetwork(machines, goodLink)
	network.SizeOf = func(message any) int {
		if m, ok := message.(encoding.BinaryAppender); ok {
			return len(mustEncode(m))
		}
		return 100 // an error
	}
	network.IsBulk = func(message any) bool {
		_, isChunk := message.(*proto.InstallSnapshot)
		return isChunk
	}
	return network
}

// newCluster returns the machines of a cluster.
func newCluster(w *sim.World, name string, settings runSettings) *simulation {
	s := newEmptyCluster(w, name, settings)
	s.network, s.faults = newNetwork(w, s.settings.nodes+spareNodes), injector{s}
	for i := range s.settings.nodes + spareNodes {
		id := settings.firstID(i)
		founds := i < s.settings.nodes
		s.directory[id] = addressOf(id)
		if founds {
			s.peers[id] = s.directory[id]
		}
		n := &node{
			simulation: s, number: i, id: id, disk: vfs.NewMemory(), awaitsUpdate: settings.updates,
			inUse: founds, joins: !founds || settings.allJoin,
			address: addressOf(id),
			clock:   w.NewClock(time.Duration(s.random.Int64N(int64(time.Hour))), 1+(s.random.Float64()-0.5)/50),
			salts:   w.Random(name + "salts of " + string(id)),
		}
		n.isWitness = settings.isWitnessAt(i)
		n.beginsBlank = founds && settings.hasBlanks && !settings.waits && !n.isWitness && (i == 0 || s.random.IntN(4) > 0)
		n.awaitsUpdate = n.awaitsUpdate && !n.isWitness
		n.clock.Bound = s.settings.clockBound()
		n.disk.KeepAfterFailedSync(s.random.IntN(2) == 0)
		n.snapshots, n.trailing = s.settings.snapshots, s.settings.trailing
		if s.settings.uneven && s.random.IntN(2) == 0 {
			n.snapshots, n.trailing = 3+s.random.IntN(60), 1+s.random.IntN(60)
		}
		s.nodes = append(s.nodes, n)
	}
	return s
}

// run simulates both phases, and returns the first broken invariant, or nil.
func (s *simulation) run() error {
	if s.hosts != nil {
		return s.hosts.run()
	}
	clusters := []*simulation{s}
	if s.twin != nil {
		clusters = append(clusters, s.twin)
	}
	defer endCallers(clusters...)
	for _, c := range clusters {
		c.begin()
	}
	stop := func() bool {
		return slices.ContainsFunc(clusters, func(c *simulation) bool { return c.judge.Err() != nil || c.members.foundedTwice })
	}
	s.world.RunUntil(s.settings.faultPhase, stop)
	s.countCompactions()
	for _, c := range clusters {
		if !stop() {
			if err := c.checkLiveness(stop); err != nil {
				return err
			}
		}
	}
	for _, c := range clusters {
		c.audit("some step")
		if err := cmp.Or(c.judge.Err(), c.oracle.Check()); err != nil {
			return err
		}
	}
	return nil
}

// begin starts the machines, the clients, the operators and the faults.
func (s *simulation) begin() {
	founders := s.nodes[:s.settings.nodes]
	late := s.random.IntN(len(founders)) // this member starts after the others have made progress
	for i, n := range founders {
		after := time.Duration(s.random.Int64N(int64(100 * time.Millisecond)))
		if len(founders) > 1 && i == late && s.settings.snapshots > 0 {
			after += 2 * time.Second
			s.world.After(9*electionTimeout/2, func() { s.foundWithout(n) })
		}
		s.world.After(after, n.start)
	}
	for i := range s.settings.clients {
		startClient(s, i)
	}
	startSnapshotOperator(s)
	startWitnessOperator(s, len(s.plan) > 0)
	startReaders(s)
	s.keepAuditing()
	if len(s.plan) > 0 {
		s.planMissingVolumes(0)
	}
	s.scheduleProxyOutage()
	if s.settings.volumeBytes > 0 {
		startFillingDisks(s)
	}
	if s.settings.turnover {
		s.replaceMembers()
	}
	if s.settings.targetStep != "" {
		s.runScenario(s.world.Random("drills")) // the name seeds the random numbers
	}
	s.world.Inject(s.plan, s.network, injector{s})
}

// leader returns the leader that callers see, or nil. There is none while a witness leads.
func (s *simulation) leader() *node {
	if n := s.latestLeader(); n != nil && !n.isWitness {
		return n
	}
	return nil
}

// latestLeader returns the leader of the highest term that is not frozen, or nil.
func (s *simulation) latestLeader() (leader *node) {
	for _, n := range s.nodes {
		if n.driver != nil && !n.frozen && n.driver.Role() == proto.Leader && (leader == nil || n.driver.Term() > leader.driver.Term()) {
			leader = n
		}
	}
	return leader
}

func (s *simulation) String() string {
	if s.hosts != nil {
		return s.hosts.describe()
	}
	text := fmt.Sprintf("%sat %v", s.name, s.world.Now())
	for _, n := range s.nodes {
		if !n.inUse {
			continue
		}
		if n.driver == nil {
			text += fmt.Sprintf("; %s is %s", n.id, map[bool]string{true: "down", false: "between disks"}[n.replica == nil])
			continue
		}
		st := n.driver.Status(n.clock.Now())
		text += fmt.Sprintf("; %s: %v in term %d, last %d, commit %d, applied %d (%s); it knows %d: %v",
			n.id, st.Role, st.Term, st.LastIndex, st.CommitIndex, st.AppliedIndex,
			strings.Trim(st.Reason+"; "+n.replica.Probe().BlockedReason(), "; "), n.driver.Configuration().Index, n.driver.Configuration())
	}
	return text
}
