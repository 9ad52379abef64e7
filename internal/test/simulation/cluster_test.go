package simulation

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/vfs"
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
	nodes      []*node
	peers      map[proto.NodeID]string // Config.Peers of the founding members
	listeners  map[string]*node        // by the address at which they listen
	directory  map[proto.NodeID]string // the current addresses, which operators give to a node that starts
	random     *rand.Rand              // for delays of disks and the like
	settings   runSettings
	faultsOver bool // the phase with faults has ended
	members    memberRecords
	commits    []commitTime
	trace      *sim.Trace  // nil unless the run is recorded
	twin       *simulation // a second cluster with the same ids and addresses, or nil

	hasNewAddresses bool // see [simulation.restartWithAddresses]

	divergence divergenceState
	history    historyState

	calls      []*procedureCall
	stepsSeen  map[replica.TaskStep]bool
	stepCounts map[string]int // how often each step was taken

	lies func(*node) bool // reports whether a disk drops the write that it acknowledges
}

// runSettings are drawn for each seed.
type runSettings struct {
	nodes        int
	cacheBytes   int
	batchBytes   int
	window       int
	segmentBytes int64
	pending      int  // the most bytes of proposals that a node queues
	unapplied    int  // the most bytes of entries that are not applied
	snapshots    int  // entries between two snapshots; 0: no snapshots
	trailing     int  // entries that are kept behind one
	uneven       bool // members draw their own values for the two above
	chunkBytes   int
	snapshotRate int           // bytes per second
	faultPhase   time.Duration // the length of the phase with faults
	clients      int
	thinkTime    time.Duration // of a client, between two commands

	twins        bool              // there are two clusters
	forwards     bool              // nodes forward commands to the leader
	leases       bool              // leaders answer reads by their clocks
	clockDrift   float64           // the drift that leases allow for
	exceedsDrift bool              // clocks drift by more than that
	levels       []proto.ReadLevel // of reads
	maxSessions  int
	turnover     bool // members are replaced all the time, each with a new id
	durable      bool // state machines keep their own state
	sessionBytes int  // the bound on the replies that sessions keep
	checksums    core.ChecksumSource

	largest       int  // bytes of the few large commands; 0: there are none
	appliesSingly bool // most state machines have no ApplyBatch
	verifies      bool // drivers check their invariants after every step

	repairs         bool   // Config.Repair
	allJoin         bool   // all nodes have Join and the same Peers
	onlyMembers     bool   // Admit refuses every node that is not a member
	labels          bool   // some nodes have Config.Metadata
	disturbs        bool   // see [node.disturbSteps]
	targetStep      string // see [simulation.runScenario]
	removeDeadAfter time.Duration
}

func drawSettings(random *rand.Rand) runSettings {
	settings := runSettings{
		nodes:        []int{1, 2, 3, 3, 3, 3, 3, 3, 5, 5, 5, 5}[random.IntN(12)],
		cacheBytes:   []int{1, 2 << 10, 1 << 20}[random.IntN(3)],
		batchBytes:   []int{300, 4 << 10, 1 << 20}[random.IntN(3)],
		window:       []int{1, 4, 64}[random.IntN(3)],
		segmentBytes: []int64{1 << 10, 4 << 10, 64 << 10}[random.IntN(3)],
		pending:      []int{1 << 10, 1 << 20}[random.IntN(2)],
		unapplied:    []int{1 << 10, 1 << 20}[random.IntN(2)],
		snapshots:    []int{0, 5, 5, 5, 5, 10, 10, 10, 10, 20, 20, 20}[random.IntN(12)],
		trailing:     []int{1, 5, 10}[random.IntN(3)],
		chunkBytes:   []int{100, 300, 1 << 20}[random.IntN(3)],
		snapshotRate: []int{8 << 10, 1 << 20}[random.IntN(2)],
		faultPhase:   time.Duration(2000+random.IntN(4000)) * time.Millisecond,
		clients:      1 + random.IntN(6),
		thinkTime:    time.Duration(5+random.IntN(40)) * time.Millisecond,
		forwards:     random.IntN(2) == 0,
		leases:       random.IntN(2) == 0,
		clockDrift:   []float64{0.1, 0.3, 0.6}[random.IntN(3)],
		exceedsDrift: random.IntN(4) == 0,
		levels:       []proto.ReadLevel{proto.ReadLinearizable, proto.ReadConfirmed, proto.ReadLocal},
		maxSessions:  []int{1, 3, 6, 20}[random.IntN(4)],
		sessionBytes: []int{1, 150, 500, 4 << 10}[random.IntN(4)],
	}
	if settings.turnover = random.IntN(40) == 0; settings.turnover {
		settings.clients, settings.faultPhase = 1, 10*time.Second
	}
	settings.durable = random.IntN(4) == 0
	settings.uneven = settings.snapshots > 0 && random.IntN(3) == 0
	settings.twins = settings.nodes == 3 && random.IntN(8) == 0
	settings.checksums = []core.ChecksumSource{core.NoChecksums, core.NoChecksums, core.MachineChecksum, core.UnknownChecksum}[random.IntN(4)]
	settings.appliesSingly, settings.verifies = random.IntN(3) == 0, random.IntN(40) == 0
	if random.IntN(10) == 0 && min(settings.pending, settings.snapshotRate) > replica.LargeCommand { // that rate also paces followers that catch up
		settings.largest = replica.LargeCommand
	}
	isPlain := !settings.twins && !settings.turnover
	settings.repairs, settings.allJoin = isPlain && random.IntN(5) > 0, isPlain && random.IntN(4) == 0
	settings.onlyMembers, settings.labels, settings.disturbs = random.IntN(2) == 0, random.IntN(5) == 0, random.IntN(3) == 0
	if settings.allJoin {
		settings.faultPhase += 6 * electionTimeout // for the founding
	}
	if isPlain && random.IntN(5) == 0 {
		settings.removeDeadAfter = time.Duration(1+random.IntN(4)) * electionTimeout
	}
	if steps := procedure.AllSteps(); isPlain && settings.nodes >= 3 && random.IntN(8) == 0 {
		return settings.targeting(steps[random.IntN(len(steps))], random)
	}
	return settings
}

// newSimulation returns the run of a seed, ready to begin. If plan is nil, it is drawn from the seed.
func newSimulation(seed uint64, plan sim.Plan) *simulation {
	w := sim.NewWorld(seed)
	s := newCluster(w, "", drawSettings(w.Random("settings")))
	s.seed, s.plan = seed, plan
	if plan == nil && s.settings.targetStep == "" {
		s.plan = sim.DrawPlan(w.Random("plan"), len(s.nodes), s.settings.faultPhase)
	}
	if s.settings.twins {
		s.addTwin()
	}
	return s
}

// newCluster returns the machines of a cluster. The name separates its random numbers from those of its twin.
func newCluster(w *sim.World, name string, settings runSettings) *simulation {
	s := &simulation{
		name: name, world: w, judge: sim.NewJudge(), oracle: sim.NewOracle(),
		peers: map[proto.NodeID]string{}, listeners: map[string]*node{}, directory: map[proto.NodeID]string{},
		members: memberRecords{
			added: map[proto.NodeID]proto.Index{}, named: map[proto.NodeID][]uint64{}, acked: map[proto.NodeID]ackedChange{},
			permitted: map[proto.NodeID]time.Duration{}, permitting: map[proto.NodeID]int{},
		},
		stepsSeen: map[replica.TaskStep]bool{}, stepCounts: map[string]int{},
		random: w.Random(name + "machines"), settings: settings,
	}
	s.network = w.NewNetwork(s.settings.nodes+spareNodes, sim.Quality{Delay: 50 * time.Microsecond, Jitter: time.Millisecond})
	for i := range s.settings.nodes + spareNodes {
		id := proto.NodeID('a' + rune(i))
		founds := i < s.settings.nodes
		s.directory[id] = addressOf(id)
		if founds {
			s.peers[id] = s.directory[id]
		}
		n := &node{
			simulation: s, number: i, id: id, disk: vfs.NewMemory(),
			memberState: memberState{inUse: founds, joins: !founds || settings.allJoin},
			location:    location{address: addressOf(id)},
			clock:       w.NewClock(time.Duration(s.random.Int64N(int64(time.Hour))), 1+(s.random.Float64()-0.5)/50),
			salts:       w.Random(name + "salts of " + string(id)),
		}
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
	clusters := []*simulation{s}
	if s.twin != nil {
		clusters = append(clusters, s.twin)
	}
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
		}
		s.world.After(after, n.start)
	}
	for i := range s.settings.clients {
		startClient(s, i)
	}
	startSnapshotOperator(s)
	s.scheduleProxyOutage()
	if s.settings.turnover {
		s.replaceMembers()
	}
	if s.settings.targetStep != "" {
		s.runScenario(s.world.Random("drills"))
	}
	s.world.Inject(s.plan, s.network, injector{s})
}

// checkLiveness ends all faults, except those of a minority. The other members must soon have a leader and commit
// a fresh command. Then they must converge, with no change under way.
func (s *simulation) checkLiveness(stop func() bool) error {
	s.faultsOver = true
	s.network.Heal()
	s.world.Log(sim.Line{Kind: "all faults end", Node: -1, Peer: -1})
	for _, n := range s.nodes {
		n.heal()
		n.retired = n.retired && !s.mayBelong(n)
		n.start()
	}
	s.undoHopelessDamage()
	var away []*node
	if s.random.IntN(2) == 0 && !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.isDamaged() || n.ticket != nil }) {
		away = s.minority()
	}
	for _, n := range away {
		n.keptAway = true
	}
	for _, n := range away {
		s.keepAway(n)
	}
	fresh, err := s.awaitFreshCommand(stop)
	if err == nil {
		err = s.awaitRepairs(stop)
	}
	if err == nil {
		err = s.awaitIntents(stop)
	}
	if err == nil {
		err = s.awaitConvergence(fresh, len(away) > 0, stop)
	}
	if err == nil {
		err = s.awaitNaming(stop)
	}
	if err == nil {
		err = s.readAll(stop)
	}
	if err == nil {
		err = s.awaitCalls(stop)
	}
	if err == nil {
		s.loseFounders(stop)
	}
	return err
}

// awaitFreshCommand waits up to 10 election timeouts for a fresh command to be done, and returns it. If members
// that moved have not found each other by then, an operator gives them the new addresses, and they get as long
// again.
func (s *simulation) awaitFreshCommand(stop func() bool) (fresh string, err error) {
	done := func() bool {
		return stop() || fresh != "" && slices.ContainsFunc(s.healthyMembers(), hasApplied(fresh))
	}
	attempt := 0
	try := func(timeout time.Duration) {
		for end := s.world.Now() + timeout; s.world.Now() < end && !done(); attempt++ {
			if leader := s.leader(); leader != nil && fresh == "" {
				command := fmt.Sprintf("fresh%d put fresh %d", attempt, attempt)
				op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
				leader.propose(op, func() {
					if op.Outcome == sim.Done {
						fresh = command
					}
				})
			}
			s.world.RunUntil(s.world.Now()+electionTimeout/10, stop)
		}
	}
	if s.settings.allJoin && (s.committed() <= core.FoundingIndex || !s.isFounded()) {
		try(time.Duration(s.settings.nodes+1) * 11 * electionTimeout) // a founder waits ten timeouts for each silent node
	}
	tryAfterStart := func() {
		if slices.ContainsFunc(s.nodes, (*node).isDamaged) {
			try(lastCopyTime)
		}
		try(10 * electionTimeout)
	}
	if tryAfterStart(); !done() && s.restartWithAddresses() {
		tryAfterStart() // a start may find damage that the running node had not met
	}
	if !done() {
		return "", fmt.Errorf("liveness: no fresh command was done in time: %s", s)
	}
	return fresh, nil
}

// awaitConvergence waits until all healthy members have applied the command fresh, and no change or call is under
// way.
func (s *simulation) awaitConvergence(fresh string, someAreAway bool, stop func() bool) error {
	const bytesPerEntry = 200 // at most, with the configurations of many members
	began, timeout := s.world.Now(), 20*electionTimeout
	timeout += time.Duration(s.committed()) * bytesPerEntry * time.Second / time.Duration(s.settings.snapshotRate)
	if leader := s.leader(); leader != nil && leader.driver.HasSnapshotFailed() {
		timeout += core.SnapshotRetryDelay
	}
	if slices.ContainsFunc(s.nodes, (*node).isDamaged) {
		timeout += lastCopyTime
	}
	if someAreAway {
		timeout *= 3 // their leader may have only bad links
	}
	equal := func() bool {
		return stop() || s.isStable() && !slices.ContainsFunc(s.healthyMembers(), not(hasApplied(fresh))) &&
			!slices.ContainsFunc(s.healthyMembers(), (*node).hasCallers)
	}
	for restarted := false; s.world.Now() < began+timeout && !equal(); {
		if s.world.Now() > began+10*electionTimeout {
			restarted = restarted || s.leader() == nil && s.restartWithAddresses()
			s.correctAddresses()
		}
		s.world.RunUntil(s.world.Now()+electionTimeout/10, stop)
	}
	if !equal() {
		return fmt.Errorf("liveness: the members did not converge in time: %s", s)
	}
	return nil
}

// keepAway leaves a node dead, or able to disturb the others but not to help them.
func (s *simulation) keepAway(n *node) {
	away := s.random.IntN(4)
	s.world.Count("nodes kept away")
	if away == 0 {
		n.kill()
		return
	}
	for _, other := range s.nodes {
		if other.keptAway {
			continue
		}
		fault := sim.Fault{For: time.Hour, Kind: sim.OneWay, Node: n.number, Peer: other.number, Seed: s.random.Uint64()}
		switch away {
		case 1: // it cannot send
		case 2: // it cannot receive
			fault.Node, fault.Peer = fault.Peer, fault.Node
		case 3:
			fault.Kind = sim.Flap
		}
		s.world.Inject(sim.Plan{fault}, s.network, injector{s})
	}
}

// hasApplied returns a predicate that reports whether a node has applied a command.
func hasApplied(command string) func(*node) bool {
	return func(n *node) bool { return n.driver != nil && slices.Contains(n.machine.recent, command) }
}

func not(is func(*node) bool) func(*node) bool {
	return func(n *node) bool { return !is(n) }
}

// leader returns the leader of the highest term that is not frozen, or nil.
func (s *simulation) leader() (leader *node) {
	for _, n := range s.nodes {
		if n.driver != nil && !n.frozen && n.driver.Role() == proto.Leader && (leader == nil || n.driver.Term() > leader.driver.Term()) {
			leader = n
		}
	}
	return leader
}

func (s *simulation) String() string {
	text := fmt.Sprintf("at %v", s.world.Now())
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
			st.Reason+n.replica.Probe().BlockedReason(), n.driver.Configuration().Index, n.driver.Configuration())
	}
	return text
}

const (
	heartbeatInterval = 100 * time.Millisecond
	electionTimeout   = 500 * time.Millisecond
	dequeueBytes      = 1 << 10 // of proposals that a turn dequeues
	inflightBytes     = 2 << 10 // under way to one follower
)

// firstTwinClient is the number of the first client of the second cluster.
const firstTwinClient = 100

// addTwin adds a second cluster with the same ids, addresses and Peers, in a separate network. Its only fault is
// that an address sometimes leads into the other network.
func (s *simulation) addTwin() {
	settings := s.settings
	settings.clients, settings.snapshots = 1, 0
	s.twin = newCluster(s.world, "other cluster: ", settings)
	s.twin.plan, s.twin.twin = sim.Plan{}, s
}

// Misdirect makes the address of a founding member lead to its twin in the other cluster. It spares the cases that
// no node can detect. A node that does not know its cluster yet would be admitted or stopped there. A founder that
// leads alone would be stopped, because it looks as if it had lost its disk. Any newcomer would be admitted, so
// runs with turnover have no such fault.
func (m injector) Misdirect(i int, is bool) {
	if m.twin == nil || m.faultsOver || i >= m.settings.nodes || m.settings.turnover {
		return
	}
	for _, cluster := range []*simulation{m.simulation, m.twin} {
		own, other := cluster.nodes[i], cluster.twin.nodes[i]
		switch {
		case !is:
			cluster.listeners[own.address] = own
		case other.driver != nil && other.driver.Commit() > 1 && !other.driver.StandsAlone():
			cluster.listeners[own.address] = other
			m.world.Count("addresses that led to another cluster")
		}
		for _, n := range cluster.nodes {
			if p := n.peers[own.id]; p != nil {
				p.stream.Break()
			}
		}
	}
}

// replaceMembers adds and removes hundreds of members, as in a deployment where each start has a new id. What the
// others keep about them must not pile up.
func (s *simulation) replaceMembers() {
	random := s.world.Random("turnover")
	kinds := []sim.FaultKind{sim.AddLearner, sim.AddLearner, sim.AddVoter, sim.Remove, sim.Remove, sim.Remove, sim.Joint}
	var act func()
	act = func() {
		if s.faultsOver {
			return
		}
		injector{s}.Operate(sim.Fault{Kind: kinds[random.IntN(len(kinds))], Seed: random.Uint64()})
		s.world.After(time.Duration(random.Int64N(int64(20*time.Millisecond))), act)
	}
	s.world.After(time.Second, act)
}

// rename gives a machine an empty disk and an id that was never used.
func (n *node) rename() {
	n.eraseDisk()
	delete(n.listeners, n.address)
	n.names++
	n.id = proto.NodeID(fmt.Sprintf("%c%d", n.id[0], n.names))
	n.address = addressOf(n.id)
	n.listeners[n.address], n.directory[n.id] = n, n.address
	n.world.Count("members with a new id")
}

func addressOf(id proto.NodeID) string { return string(id) + ".example:1" }

// location is the address of a node, and the addresses that its transport knows.
type location struct {
	address     string
	moves       int
	names       int // how many ids it had before
	addressBook map[proto.NodeID]string
}

// find returns the node that a request to a member reaches. That may be another node, or a placeholder without a
// process.
func (n *node) find(id proto.NodeID) *node {
	if to := n.listeners[n.addressBook[id]]; to != nil {
		return to
	}
	return &node{simulation: n.simulation, number: n.numberOf(id)}
}

// Move stops a machine and gives it another address. Only nodes that start later are given that address.
func (m injector) Move(i int) {
	if n := m.node(i); !m.faultsOver && n.inUse && m.isFounded() {
		n.kill()
		n.move()
		m.world.Count("members that moved")
	}
}

// MoveAll moves all machines at once.
func (m injector) MoveAll() {
	if m.faultsOver || !m.isFounded() {
		return
	}
	for _, n := range m.nodes {
		n.kill()
		n.move()
	}
	m.world.Count("clusters that moved")
}

// isFounded reports whether no founder still depends on its Peers to find the others.
func (s *simulation) isFounded() bool {
	return !s.settings.allJoin || !slices.ContainsFunc(s.nodes[:s.settings.nodes], func(n *node) bool { return n.last == 0 && !n.emptied })
}

func (n *node) move() {
	delete(n.listeners, n.address)
	n.address = n.nextAddress()
	n.moves++
	n.listeners[n.address], n.directory[n.id] = n, n.address
}

func (n *node) nextAddress() string { return fmt.Sprintf("%s.example:%d", n.id, 2+n.moves) }

// restartWithAddresses restarts the members with current Peers, if any has moved. An operator must do so when no
// member is left that both sides can reach.
func (s *simulation) restartWithAddresses() bool {
	if !slices.ContainsFunc(s.nodes, func(n *node) bool { return n.moves > 0 }) {
		return false
	}
	s.world.Count("clusters that were started again with new addresses")
	s.hasNewAddresses = true
	for _, n := range s.nodes {
		if n.replica != nil && !n.keptAway {
			n.kill()
			n.start()
		}
	}
	return true
}

// correctAddresses has an operator give the leader the addresses of moved members, which may be unable to reach
// it.
func (s *simulation) correctAddresses() {
	leader := s.leader()
	if leader == nil || s.changing() {
		return
	}
	var changes []proto.MemberChange
	for _, m := range leader.driver.Configuration().Members {
		if address := s.directory[m.ID]; m.Address != address {
			m.Address = address
			changes = append(changes, proto.MemberChange{Kind: proto.ChangeUpdate, Member: m})
		}
	}
	if len(changes) > 0 {
		s.world.Count("addresses that operators corrected")
		operator{simulation: s, leader: leader}.ask(leader.driver.Configuration().Index, changes, func(proto.Index, error) {})
	}
}
