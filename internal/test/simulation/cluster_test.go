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

// Replicas in a simulated world: all of a node but its goroutines, sockets and kernel. Their storage
// is in files on a disk that crashes, and their messages travel as bytes.

// simulation is one life of a cluster in a world of its own.
type simulation struct {
	seed      uint64
	name      string
	world     *sim.World
	network   *sim.Network
	judge     *sim.Judge
	oracle    *sim.Oracle
	plan      sim.Plan
	nodes     []*simNode
	peers     map[proto.NodeID]string // Config.Peers of the founding members
	places    map[string]*simNode     // who listens at an address
	directory map[proto.NodeID]string // where everybody is, as operators tell who starts
	random    *rand.Rand              // of the cluster's own chances: delays of disks and the like
	settings  simSettings
	over      bool // the faults are
	members   simMembers
	commits   []simCommit
	trace     *sim.Trace  // nil: nobody will look
	twin      *simulation // another cluster of the same template; nil: there is none

	toldAddresses bool // see [simulation.tellAddresses]

	divergence simDivergence
	history    simHistory

	calls      []*simCall
	stepsSeen  map[replica.TaskStep]bool
	stepCounts map[string]int // how often each step was taken

	lies func(*simNode) bool // a disk says that it has written, and has not
}

// simSettings are drawn for each seed.
type simSettings struct {
	nodes        int
	cacheBytes   int
	batchBytes   int
	window       int
	segmentBytes int64
	pending      int  // bytes of proposals that a node takes at most
	unapplied    int  // bytes of entries, likewise
	snapshots    int  // entries after which one is taken; 0: never
	trailing     int  // entries that are kept behind one
	uneven       bool // members have settings of their own for that
	chunkBytes   int
	snapshotRate int           // bytes per second
	faulty       time.Duration // how long the first phase lasts
	clients      int
	thinks       time.Duration // a client, between two commands

	twins        bool              // there are two clusters
	forwards     bool              // nodes send commands on to the leader
	leases       bool              // leaders answer reads by their clocks
	clockDrift   float64           // by which those may differ
	beyond       bool              // they differ more
	levels       []proto.ReadLevel // of reads
	maxSessions  int
	turnover     bool // members come and go all the time, each under a name of its own
	durable      bool // state machines keep their own state
	sessionBytes int  // of replies that are kept in them
	checksums    core.ChecksumSource

	largest  int  // bytes of the few large commands; 0: there are none
	singly   bool // most state machines have no ApplyBatch
	verifies bool // drivers check their invariants after every step

	repairs         bool   // Config.Repair
	alike           bool   // all nodes have Join and the same Peers
	onlyMembers     bool   // Admit refuses strangers
	labels          bool   // some nodes have Config.Metadata
	disturbs        bool   // see [simNode.disturbSteps]
	drill           string // see [simulation.drill]
	removeDeadAfter time.Duration
}

func drawSettings(random *rand.Rand) simSettings {
	settings := simSettings{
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
		faulty:       time.Duration(2000+random.IntN(4000)) * time.Millisecond,
		clients:      1 + random.IntN(6),
		thinks:       time.Duration(5+random.IntN(40)) * time.Millisecond,
		forwards:     random.IntN(2) == 0,
		leases:       random.IntN(2) == 0,
		clockDrift:   []float64{0.1, 0.3, 0.6}[random.IntN(3)],
		beyond:       random.IntN(4) == 0,
		levels:       []proto.ReadLevel{proto.ReadLinearizable, proto.ReadConfirmed, proto.ReadLocal},
		maxSessions:  []int{1, 3, 6, 20}[random.IntN(4)],
		sessionBytes: []int{1, 150, 500, 4 << 10}[random.IntN(4)],
	}
	if settings.turnover = random.IntN(40) == 0; settings.turnover {
		settings.clients, settings.faulty = 1, 10*time.Second
	}
	settings.durable = random.IntN(4) == 0
	settings.uneven = settings.snapshots > 0 && random.IntN(3) == 0
	settings.twins = settings.nodes == 3 && random.IntN(8) == 0
	settings.checksums = []core.ChecksumSource{core.NoChecksums, core.NoChecksums, core.MachineChecksum, core.UnknownChecksum}[random.IntN(4)]
	settings.singly, settings.verifies = random.IntN(3) == 0, random.IntN(40) == 0
	if random.IntN(10) == 0 && min(settings.pending, settings.snapshotRate) > replica.LargeCommand { // that rate also paces followers that catch up
		settings.largest = replica.LargeCommand
	}
	isPlain := !settings.twins && !settings.turnover
	settings.repairs, settings.alike = isPlain && random.IntN(5) > 0, isPlain && random.IntN(4) == 0
	settings.onlyMembers, settings.labels, settings.disturbs = random.IntN(2) == 0, random.IntN(5) == 0, random.IntN(3) == 0
	if settings.alike {
		settings.faulty += 6 * simElectionTimeout // for the founding
	}
	if isPlain && random.IntN(5) == 0 {
		settings.removeDeadAfter = time.Duration(1+random.IntN(4)) * simElectionTimeout
	}
	if steps := procedure.AllSteps(); isPlain && settings.nodes >= 3 && random.IntN(8) == 0 {
		return settings.drillAt(steps[random.IntN(len(steps))], random)
	}
	return settings
}

// newSimulation returns the life of a seed, about to begin. A plan of nil is the
// seed's own.
func newSimulation(seed uint64, plan sim.Plan) *simulation {
	w := sim.NewWorld(seed)
	s := newSimCluster(w, "", drawSettings(w.Random("settings")))
	s.seed, s.plan = seed, plan
	if plan == nil && s.settings.drill == "" {
		s.plan = sim.DrawPlan(w.Random("plan"), len(s.nodes), s.settings.faulty)
	}
	if s.settings.twins {
		s.addTwin()
	}
	return s
}

// newSimCluster returns the machines of a cluster. Its name is for its chances.
func newSimCluster(w *sim.World, name string, settings simSettings) *simulation {
	s := &simulation{
		name: name, world: w, judge: sim.NewJudge(), oracle: sim.NewOracle(), peers: map[proto.NodeID]string{}, places: map[string]*simNode{}, directory: map[proto.NodeID]string{},
		members:   simMembers{added: map[proto.NodeID]proto.Index{}, named: map[proto.NodeID][]uint64{}, orders: map[proto.NodeID]simOrder{}, permitted: map[proto.NodeID]time.Duration{}, permitting: map[proto.NodeID]int{}},
		stepsSeen: map[replica.TaskStep]bool{}, stepCounts: map[string]int{},
		random: w.Random(name + "machines"), settings: settings,
	}
	s.network = w.NewNetwork(s.settings.nodes+simSpares, sim.Quality{Delay: 50 * time.Microsecond, Jitter: time.Millisecond})
	for i := range s.settings.nodes + simSpares {
		id := proto.NodeID('a' + rune(i))
		founds := i < s.settings.nodes
		s.directory[id] = addressOfSim(id)
		if founds {
			s.peers[id] = s.directory[id]
		}
		n := &simNode{
			simulation: s, number: i, id: id, disk: vfs.NewMemory(), simMembership: simMembership{employed: founds, joins: !founds || settings.alike},
			simPlace: simPlace{address: addressOfSim(id)},
			clock:    w.NewClock(time.Duration(s.random.Int64N(int64(time.Hour))), 1+(s.random.Float64()-0.5)/50),
			salts:    w.Random(name + "salts of " + string(id)),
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

// run lives the life and returns the promise that was broken; nil: none.
func (s *simulation) run() error {
	clusters := []*simulation{s}
	if s.twin != nil {
		clusters = append(clusters, s.twin)
	}
	for _, c := range clusters {
		c.begin()
	}
	stop := func() bool {
		return slices.ContainsFunc(clusters, func(c *simulation) bool { return c.judge.Verdict() != nil || c.members.divided })
	}
	s.world.RunUntil(s.settings.faulty, stop)
	s.countCompactions()
	for _, c := range clusters {
		if !stop() {
			if err := c.recoverAll(stop); err != nil {
				return err
			}
		}
	}
	for _, c := range clusters {
		if err := cmp.Or(c.judge.Verdict(), c.oracle.Check()); err != nil {
			return err
		}
	}
	return nil
}

// begin has the machines start, and everybody who has to do with them.
func (s *simulation) begin() {
	founders := s.nodes[:s.settings.nodes]
	late := s.random.IntN(len(founders)) // a member that begins when the others have gone on
	for i, n := range founders {
		after := time.Duration(s.random.Int64N(int64(100 * time.Millisecond)))
		if len(founders) > 1 && i == late && s.settings.snapshots > 0 {
			after += 2 * time.Second
		}
		s.world.After(after, n.start)
	}
	for i := range s.settings.clients {
		newSimClient(s, i)
	}
	newSimOperator(s)
	s.refuseSoon()
	if s.settings.turnover {
		s.replaceMembers()
	}
	if s.settings.drill != "" {
		s.drill(s.world.Random("drills"))
	}
	s.world.Inflict(s.plan, s.network, simMachines{s})
}

// recoverAll ends all faults, but for those of a minority, and requires of the other
// members that something good happens: a leader and a fresh command soon, and all of them equal
// soon after, with no change under way.
func (s *simulation) recoverAll(stop func() bool) error {
	s.over = true
	s.network.Heal()
	s.world.Note(sim.Line{Kind: "all faults end", Node: -1, Peer: -1})
	for _, n := range s.nodes {
		n.heal()
		n.retired = n.retired && !s.mayBelong(n)
		n.start()
	}
	s.watchHopelessRot()
	var away []*simNode
	if s.random.IntN(2) == 0 && !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.isDamaged() || n.ticket != nil }) {
		away = s.minority()
	}
	for _, n := range away {
		n.keptAway = true
	}
	for _, n := range away {
		s.keepAway(n)
	}
	fresh, err := s.goOn(stop)
	if err == nil {
		err = s.awaitRepairs(stop)
	}
	if err == nil {
		err = s.awaitIntents(stop)
	}
	if err == nil {
		err = s.becomeEqual(fresh, len(away) > 0, stop)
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

// goOn waits until a fresh command is done, and returns it. That takes 10 election timeouts at
// most. If members that moved have not found each other by then, they get as long again after
// an operator has told them where the others are.
func (s *simulation) goOn(stop func() bool) (fresh string, err error) {
	done := func() bool { return stop() || fresh != "" && slices.ContainsFunc(s.whole(), applied(fresh)) }
	attempt := 0
	try := func(patience time.Duration) {
		for end := s.world.Now() + patience; s.world.Now() < end && !done(); attempt++ {
			if leader := s.leader(); leader != nil && fresh == "" {
				command := fmt.Sprintf("fresh%d put fresh %d", attempt, attempt)
				op := s.oracle.Begin(-1, leader.number, s.world.Now(), command)
				leader.propose(op, func() {
					if op.Outcome == sim.Done {
						fresh = command
					}
				})
			}
			s.world.RunUntil(s.world.Now()+simElectionTimeout/10, stop)
		}
	}
	if s.settings.alike && (s.committed() <= core.FoundingIndex || !s.isFounded()) {
		try(time.Duration(s.settings.nodes+1) * 11 * simElectionTimeout) // a founder waits ten for each node that is silent
	}
	tryAfterStart := func() {
		if slices.ContainsFunc(s.nodes, (*simNode).isDamaged) {
			try(simLastCopyTime)
		}
		try(10 * simElectionTimeout)
	}
	if tryAfterStart(); !done() && s.tellAddresses() {
		tryAfterStart() // a start finds the damage that a node has worked with
	}
	if !done() {
		return "", fmt.Errorf("liveness: no fresh command was done soon: %s", s)
	}
	return fresh, nil
}

// becomeEqual waits until all members that should are equal.
func (s *simulation) becomeEqual(fresh string, someAreAway bool, stop func() bool) error {
	const bytesPerEntry = 200 // at most, with the configurations of many members
	began, patience := s.world.Now(), 20*simElectionTimeout
	patience += time.Duration(s.committed()) * bytesPerEntry * time.Second / time.Duration(s.settings.snapshotRate)
	if leader := s.leader(); leader != nil && leader.driver.HasSnapshotFailed() {
		patience += core.SnapshotRetryDelay
	}
	if slices.ContainsFunc(s.nodes, (*simNode).isDamaged) {
		patience += simLastCopyTime
	}
	if someAreAway {
		patience *= 3 // whom they follow may have bad links only
	}
	equal := func() bool {
		return stop() || s.isSettled() && !slices.ContainsFunc(s.whole(), not(applied(fresh))) && !slices.ContainsFunc(s.whole(), (*simNode).hasCallers)
	}
	for told := false; s.world.Now() < began+patience && !equal(); {
		if s.world.Now() > began+10*simElectionTimeout {
			told = told || s.leader() == nil && s.tellAddresses()
			s.correctAddresses()
		}
		s.world.RunUntil(s.world.Now()+simElectionTimeout/10, stop)
	}
	if !equal() {
		return fmt.Errorf("liveness: the members did not become equal soon: %s", s)
	}
	return nil
}

// keepAway leaves a node dead, or able to disturb the others and unable to be of use to
// them.
func (s *simulation) keepAway(n *simNode) {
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
		case 1: // it is not heard
		case 2: // it hears nothing
			fault.Node, fault.Peer = fault.Peer, fault.Node
		case 3:
			fault.Kind = sim.Flap
		}
		s.world.Inflict(sim.Plan{fault}, s.network, simMachines{s})
	}
}

// applied tells nodes on which a command was applied from others.
func applied(command string) func(*simNode) bool {
	return func(n *simNode) bool { return n.driver != nil && slices.Contains(n.machine.recent, command) }
}

func not(is func(*simNode) bool) func(*simNode) bool {
	return func(n *simNode) bool { return !is(n) }
}

// leader returns the one of the latest term.
func (s *simulation) leader() (leader *simNode) {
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
		if !n.employed {
			continue
		}
		if n.driver == nil {
			text += fmt.Sprintf("; %s is %s", n.id, map[bool]string{true: "down", false: "between disks"}[n.replica == nil])
			continue
		}
		st := n.driver.Status(n.clock.Now())
		text += fmt.Sprintf("; %s: %v in term %d, last %d, commit %d, applied %d (%s); it knows %d: %v", n.id, st.Role, st.Term, st.LastIndex, st.CommitIndex, st.AppliedIndex, st.Reason+n.replica.Probe().BlockedReason(), n.driver.Configuration().Index, n.driver.Configuration())
	}
	return text
}

const (
	simHeartbeat       = 100 * time.Millisecond
	simElectionTimeout = 500 * time.Millisecond
	simBatch           = 1 << 10 // bytes of proposals that are taken at once
	simWindow          = 2 << 10 // bytes that are under way to a follower
)

// Two clusters from one template: their members have the same ids, addresses and Peers, each
// cluster in a network of its own. Now and then an address leads into the other network.

// simTwinClients is the number of the first client of the second cluster.
const simTwinClients = 100

// addTwin has another cluster live in the same world. Nothing happens to it but what comes
// of the first one.
func (s *simulation) addTwin() {
	settings := s.settings
	settings.clients, settings.snapshots = 1, 0
	s.twin = newSimCluster(s.world, "other cluster: ", settings)
	s.twin.plan, s.twin.twin = sim.Plan{}, s
}

// Misdirect has whoever looks for a founding member find that of the other cluster. One
// that does not know yet which cluster it belongs to would be taken in there, or stopped, and
// nobody could tell. So would a founder that leads alone be stopped: it looks like one that has lost
// its disk. And so would any newcomer be taken in, so no addresses are mixed up where members come
// and go all the time.
func (m simMachines) Misdirect(i int, is bool) {
	if m.twin == nil || m.over || i >= m.settings.nodes || m.settings.turnover {
		return
	}
	for _, cluster := range []*simulation{m.simulation, m.twin} {
		own, other := cluster.nodes[i], cluster.twin.nodes[i]
		switch {
		case !is:
			cluster.places[own.address] = own
		case other.driver != nil && other.driver.Commit() > 1 && !other.driver.StandsAlone():
			cluster.places[own.address] = other
			m.world.Count("addresses that led to another cluster")
		}
		for _, n := range cluster.nodes {
			if p := n.peers[own.id]; p != nil {
				p.stream.Break()
			}
		}
	}
}

// Hundreds of members that come and go in one life of a cluster, as where each start of a
// machine has a name of its own. What the others keep of them must not pile up.

// replaceMembers has one member after the other added and taken out again.
func (s *simulation) replaceMembers() {
	random := s.world.Random("turnover")
	kinds := []sim.FaultKind{sim.AddLearner, sim.AddLearner, sim.AddVoter, sim.Remove, sim.Remove, sim.Remove, sim.Joint}
	var act func()
	act = func() {
		if s.over {
			return
		}
		simMachines{s}.Operate(sim.Fault{Kind: kinds[random.IntN(len(kinds))], Seed: random.Uint64()})
		s.world.After(time.Duration(random.Int64N(int64(20*time.Millisecond))), act)
	}
	s.world.After(time.Second, act)
}

// rename sets up a machine anew, under a name that nobody had before.
func (n *simNode) rename() {
	n.empty()
	delete(n.places, n.address)
	n.names++
	n.id = proto.NodeID(fmt.Sprintf("%c%d", n.id[0], n.names))
	n.address = addressOfSim(n.id)
	n.places[n.address], n.directory[n.id] = n, n.address
	n.world.Count("members with a name of their own")
}

// Where the nodes of a simulation listen, and where others look for them.

func addressOfSim(id proto.NodeID) string { return string(id) + ".example:1" }

// simPlace is where a node is, and what its transport knows of others.
type simPlace struct {
	address string
	moves   int
	names   int // that it had before
	book    map[proto.NodeID]string
}

// find returns whom a request to a member gets to: at an address may be another node, or
// nobody.
func (n *simNode) find(id proto.NodeID) *simNode {
	if to := n.places[n.book[id]]; to != nil {
		return to
	}
	return &simNode{simulation: n.simulation, number: n.numberOf(id)}
}

// Move has a machine stop, and come back at another address. Those that start from then on
// are told so, and the others are not.
func (m simMachines) Move(i int) {
	if n := m.node(i); !m.over && n.employed && m.isFounded() {
		n.kill()
		n.move()
		m.world.Count("members that moved")
	}
}

// MoveAll has all machines do so at once.
func (m simMachines) MoveAll() {
	if m.over || !m.isFounded() {
		return
	}
	for _, n := range m.nodes {
		n.kill()
		n.move()
	}
	m.world.Count("clusters that moved")
}

// isFounded reports whether no founder has to find the others by its Peers any more.
func (s *simulation) isFounded() bool {
	return !s.settings.alike || !slices.ContainsFunc(s.nodes[:s.settings.nodes], func(n *simNode) bool { return n.last == 0 && !n.emptied })
}

func (n *simNode) move() {
	delete(n.places, n.address)
	n.address = n.nextAddress()
	n.moves++
	n.places[n.address], n.directory[n.id] = n, n.address
}

func (n *simNode) nextAddress() string { return fmt.Sprintf("%s.example:%d", n.id, 2+n.moves) }

// tellAddresses has an operator start the members again with Peers that say where all are now,
// if some have moved. It takes that if nobody is left whom both they and the others know.
func (s *simulation) tellAddresses() bool {
	if !slices.ContainsFunc(s.nodes, func(n *simNode) bool { return n.moves > 0 }) {
		return false
	}
	s.world.Count("clusters that were started again with new addresses")
	s.toldAddresses = true
	for _, n := range s.nodes {
		if n.replica != nil && !n.keptAway {
			n.kill()
			n.start()
		}
	}
	return true
}

// correctAddresses has an operator tell the leader where members are, who may neither know it
// nor be known to them.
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
		simOperator{simulation: s, leader: leader}.ask(leader.driver.Configuration().Index, changes, func(proto.Index, error) {})
	}
}
