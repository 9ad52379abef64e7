package simulation

import (
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/replica"
	"github.com/raft/raft/internal/sim"
	"github.com/raft/raft/internal/test/testenv"
)

// lease returns the length of a lease, or 0 without leases.
func (s runSettings) lease() time.Duration {
	if !s.leases {
		return 0
	}
	return replica.LeaseFor(electionTimeout, s.clockDrift)
}

// clockBound returns the bound on clock faults that leases rely on. Within it, a lease on one clock always ends
// before an election timeout on any other. There is no bound without leases, or if the run is meant to exceed it.
func (s runSettings) clockBound() sim.Bound {
	if !s.leases || s.exceedsDrift {
		return sim.Bound{}
	}
	return sim.Bound{
		Rate: s.clockDrift / 4, Leap: time.Duration(s.clockDrift / 5 * float64(electionTimeout)), Rest: 2 * electionTimeout,
	}
}

// commitTime records when an index was first seen committed.
type commitTime struct {
	index proto.Index
	shown []time.Duration // by the clock of each machine
}

// recordCommit records the time if the commit index has advanced.
func (s *simulation) recordCommit() {
	index := proto.Index(s.judge.Committed())
	if index <= s.committed() {
		return
	}
	commit := commitTime{index: index}
	for _, n := range s.nodes {
		commit.shown = append(commit.shown, n.clock.Now())
	}
	s.commits = append(s.commits, commit)
}

// committed returns the highest index that was seen committed on any node.
func (s *simulation) committed() proto.Index {
	if len(s.commits) == 0 {
		return 0
	}
	return s.commits[len(s.commits)-1].index
}

// committedBefore returns what was committed before the clock of the machine showed a time.
func (n *node) committedBefore(shown time.Duration) proto.Index {
	at, _ := slices.BinarySearchFunc(n.commits, shown, func(c commitTime, shown time.Duration) int { return int(c.shown[n.number] - shown) })
	if at == 0 {
		return 0
	}
	return n.commits[at-1].index
}

// readRegister has a client read a register, and calls back when that has ended.
func (n *node) readRegister(client int, command string, options proto.ReadOptions, timeout time.Duration, ended func()) {
	r := pendingRead{node: n, options: options, core: n.driver, round: n.driver.Round(), sees: n.mustSee(options)}
	op := n.oracle.BeginRead(client, n.number, n.world.Now(), command, r.isWeak())
	n.read(options, timeout, func(index proto.Index, err error) {
		op.Return, op.Outcome = n.world.Now(), sim.Refused
		switch {
		case err == nil:
			op.Outcome, op.Index, op.Response = sim.Done, uint64(index), n.machine.store.Apply(command)
			r.check(command, index)
		case err == errTimeout:
			n.world.Count("reads given up")
		case errors.Is(err, proto.ErrNotAccepted):
			n.world.Count("reads refused")
		default:
			n.simulation.judge.Failf("documented errors", "a read ends with %v", err)
		}
		ended()
	})
}

// mustSee returns the index that a read which begins now must cover.
func (n *node) mustSee(o proto.ReadOptions) proto.Index {
	switch {
	case o.Level == proto.ReadLocal:
		return o.MinIndex
	case o.MaxStaleness > 0:
		return max(o.MinIndex, n.committedBefore(n.clock.Now()-o.MaxStaleness))
	default:
		return max(o.MinIndex, n.committed())
	}
}

// pendingRead is a read under way.
type pendingRead struct {
	*node
	options proto.ReadOptions
	core    *core.Probe // which outlasts a node that stops in the turn that ends the read
	round   uint64      // of the node's heartbeats, when it began
	sees    proto.Index // the index that it must cover
}

// reliesOnClocks reports whether the read may be stale, because it may use a lease while clocks exceed their
// bound.
func (r pendingRead) reliesOnClocks() bool {
	return r.options.Level == proto.ReadLinearizable && r.settings.leases && r.settings.exceedsDrift
}

func (r pendingRead) isWeak() bool {
	return r.options.Level == proto.ReadLocal || r.options.MaxStaleness > 0 || r.reliesOnClocks()
}

// check checks a read that has returned an index against the current state machine.
func (r pendingRead) check(command string, index proto.Index) {
	missing, misses := r.oracle.Misses(r.machine.n, uint64(r.sees))
	stale := misses || index < r.sees
	switch {
	case stale && r.options.MinIndex < r.sees && r.reliesOnClocks():
		r.world.Count("stale reads by a lease")
	case stale:
		r.simulation.judge.Failf("reads see what was committed",
			"%q with %+v on node %s sees what is applied at %d, and must see all up to %d; it misses %v",
			command, r.options, r.id, index, r.sees, missing)
	}
	r.count()
}

// count counts a successful read by its kind.
func (r pendingRead) count() {
	c, o := r.core, r.options
	r.world.Count([]string{"reads, linearizable", "reads, confirmed", "reads, local"}[o.Level])
	if o.MinIndex > 0 {
		r.world.Count("reads of what was written")
	}
	switch m, _ := c.Configuration().Member(r.id); {
	case o.Level == proto.ReadLocal:
	case o.MaxStaleness > 0:
		r.world.Count("reads of bounded staleness")
	case m.Role == proto.Learner:
		r.world.Count("reads on learners")
	case c.Role() != proto.Leader:
		r.world.Count("reads on followers")
	case o.Level == proto.ReadLinearizable && r.settings.leases && c.Round() == r.round && len(c.Configuration().Incoming) > 1:
		r.world.Count("reads by a lease")
	default:
		r.world.Count("reads on leaders")
	}
}

// readAll requires that every healthy member answers a read.
func (s *simulation) readAll(stop func() bool) error {
	deadline := s.world.Now() + 10*electionTimeout
	answered := map[proto.NodeID]bool{}
	lacks := func(n *node) bool { return !answered[n.id] }
	for s.world.Now() < deadline && !stop() && slices.ContainsFunc(s.healthyMembers(), lacks) {
		for _, n := range s.healthyMembers() {
			if lacks(n) && n.driver != nil {
				command := fmt.Sprintf("%s.%d get k0", n.id, s.world.Events())
				n.readRegister(-1, command, proto.ReadOptions{Level: proto.ReadConfirmed}, clientTimeout, func() { answered[n.id] = true })
			}
		}
		s.world.RunUntil(s.world.Now()+electionTimeout, stop)
	}
	if !stop() && slices.ContainsFunc(s.healthyMembers(), lacks) {
		return fmt.Errorf("liveness: not all members answer reads: %v, %s", answered, s)
	}
	return s.judge.Err()
}

// newLeaseRun returns a run of three nodes with leases, in which the same faults hit each leader again and again.
func newLeaseRun(seed uint64, faults ...sim.Fault) *simulation {
	var plan sim.Plan
	for at := time.Second; at < 10*time.Second; at += 3 * time.Second {
		for _, f := range faults {
			f.At, f.Leader = at+f.At, true
			plan = append(plan, f)
		}
	}
	s := newSimulation(seed, plan)
	for s.settings.nodes != 3 {
		seed += 1000
		s = newSimulation(seed, plan)
	}
	s.settings.leases, s.settings.exceedsDrift, s.settings.clockDrift = true, false, 0.1
	s.settings.faultPhase, s.settings.clients, s.settings.thinkTime = 10*time.Second, 12, 10*time.Millisecond
	s.setClocks()
	return s
}

// setClocks applies the settings to the clocks.
func (s *simulation) setClocks() {
	for _, n := range s.nodes {
		n.clock.Bound = s.settings.clockBound()
	}
}

// LS5: if clocks drift by more than leases allow for, lease reads are stale and confirmed reads are not. This
// shows that the judge can see a stale read. Here a leader is cut off and paused, with its clock, while the others
// elect another.
func TestLS5LeasesBeyondTheBoundAreStale(t *testing.T) {
	t.Parallel()
	stale := func(levels ...proto.ReadLevel) (stale, confirmed int) {
		for seed := range uint64(3) {
			s := newLeaseRun(1+seed, sim.Fault{For: 2 * time.Second, Kind: sim.Isolate}, sim.Fault{For: 3 * time.Second / 2, Kind: sim.Pause})
			s.settings.exceedsDrift, s.settings.levels = true, levels
			s.setClocks()
			require.NoError(t, s.run(), "seed %d", 1+seed)
			stale += s.world.Counts()["stale reads by a lease"]
			confirmed += s.world.Counts()["reads, confirmed"]
		}
		return stale, confirmed
	}
	some, _ := stale(proto.ReadLinearizable, proto.ReadConfirmed, proto.ReadLocal)
	require.Positive(t, some)
	none, confirmed := stale(proto.ReadConfirmed)
	require.Zero(t, none)
	require.Positive(t, confirmed)
}

// LS5: within the bound no read is stale. A leader gets the answers to its heartbeats late, and is then cut off.
// Its clock is as slow as allowed, or leaps. Or it is frozen until the others have a new leader, and only then
// handles those answers.
func TestLS5LeasesWithinTheBoundAreNotStale(t *testing.T) {
	t.Parallel()
	var faults []sim.Fault
	for behind := 1; behind < 3+spareNodes; behind++ {
		faults = append(faults,
			sim.Fault{For: electionTimeout / 2, Kind: sim.Clog, Peer: behind},
			sim.Fault{At: heartbeatInterval, For: 2 * time.Second, Kind: sim.OneWay, Peer: behind, Seed: 1},
			sim.Fault{At: 2 * heartbeatInterval, For: 2 * time.Second, Kind: sim.Clog, Peer: behind})
	}
	byLease := 0
	for i, clock := range []sim.Fault{
		{Kind: sim.Drift, For: 2 * time.Second},
		{Kind: sim.Leap, Level: 1},
		{Kind: sim.Freeze, At: 2 * heartbeatInterval, For: 900 * time.Millisecond},
	} {
		for seed := range testenv.Size[uint64](1, 3) {
			s := newLeaseRun(10*uint64(1+i)+seed, append(slices.Clip(faults), clock)...)
			require.NoError(t, s.run(), "seed %d", s.seed)
			byLease += s.world.Counts()["reads by a lease"]
		}
	}
	require.Positive(t, byLease)
}

// LS5: a leader may answer by its lease while it commits a change that leaves one voter. That voter restarts
// within the lease. It is a majority by itself, and must still wait for the lease to end.
func TestLS5SoleVoterWaitsForTheLeaseAfterARestart(t *testing.T) {
	t.Parallel()
	restarts := 0
	for seed := range testenv.Size[uint64](3, 10) {
		s := newLeaseRun(100+seed, sim.Fault{Kind: sim.LeaveOne, Seed: seed},
			sim.Fault{At: 3 * time.Second / 2, Kind: sim.Promote}, sim.Fault{At: 2 * time.Second, Kind: sim.Promote})
		require.NoError(t, s.run(), "seed %d", s.seed)
		restarts += s.world.Counts()["changes that left one voter, which restarted at once"]
	}
	require.Positive(t, restarts)
}
