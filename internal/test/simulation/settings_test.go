package simulation

import (
	"math/rand/v2"
	"time"

	"github.com/raft/raft/internal/driver/compare"
	"github.com/raft/raft/internal/procedure"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
)

const (
	heartbeatInterval = 100 * time.Millisecond
	electionTimeout   = 500 * time.Millisecond
	dequeueBytes      = 1 << 10 // of proposals that a turn dequeues
	inflightBytes     = 2 << 10 // under way to one follower
)

// runSettings are drawn for each seed.
type runSettings struct {
	nodes        int
	cacheBytes   int
	batchBytes   int
	window       int
	segmentBytes int64
	volumeBytes  int64 // the size of each disk; 0: unknown
	pending      int   // the most bytes of proposals that a node queues
	unapplied    int   // the most bytes of entries that are not applied
	snapshots    int   // entries between two snapshots; 0: no snapshots
	trailing     int   // entries that are kept behind one
	uneven       bool  // members draw their own values for the two above
	chunkBytes   int
	snapshotRate int           // bytes per second
	faultPhase   time.Duration // the length of the phase with faults
	clients      int
	thinkTime    time.Duration // of a client, between two commands
	rushes       bool          // clients often send one command right after another

	cluster      string            // its name, which only groups of hosts have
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
	checksums    compare.Source

	largest       int  // bytes of the few large commands; 0: there are none
	appliesSingly bool // most state machines have no ApplyBatch
	verifies      bool // drivers check their invariants after every step

	repairs         bool   // Config.Repair
	hasBlanks       bool   // version 0.4.0 has begun the cluster
	allJoin         bool   // all nodes have Join and the same Peers
	waits           bool   // see [foundingRun]
	onlyMembers     bool   // Admit refuses every node that is not a member
	lacksAdmit      bool   // with onlyMembers: Admit is nil
	labels          bool   // some nodes have Config.Metadata
	updates         bool   // see [runSettings.withRollingUpdate]
	disturbs        bool   // see [node.disturbSteps]
	targetStep      string // see [simulation.runScenario]
	removeDeadAfter time.Duration

	witnessBytes     int  // Config.WitnessBytes; 0: no machine is a witness
	listsWitness     bool // the Peers of the founders have it
	hasSecondWitness bool // another machine is one too
	readers          int  // of the feed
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
	settings.checksums = []compare.Source{compare.NoChecksums, compare.NoChecksums, compare.MachineChecksum, compare.UnknownChecksum}[random.IntN(4)]
	settings.appliesSingly, settings.verifies = random.IntN(3) == 0, random.IntN(40) == 0
	if random.IntN(10) == 0 && min(settings.pending, settings.snapshotRate) > replica.LargeCommand { // that rate also paces followers that catch up
		settings.largest = replica.LargeCommand
	}
	isPlain := !settings.twins && !settings.turnover
	settings.repairs, settings.allJoin = isPlain && random.IntN(5) > 0, isPlain && random.IntN(4) == 0
	settings.onlyMembers, settings.labels, settings.disturbs = random.IntN(2) == 0, random.IntN(5) == 0, random.IntN(3) == 0
	settings.lacksAdmit = settings.onlyMembers && random.IntN(2) == 0
	if settings.hasBlanks = random.IntN(4) == 0; !settings.hasBlanks {
		settings.faultPhase += 5 * electionTimeout // for the founding
	}
	if isPlain && random.IntN(5) == 0 {
		settings.removeDeadAfter = time.Duration(1+random.IntN(4)) * electionTimeout
	}
	if steps := procedure.AllSteps(); isPlain && settings.nodes >= 3 && random.IntN(8) == 0 {
		return settings.targeting(steps[random.IntN(len(steps))], random)
	}
	return settings
}
