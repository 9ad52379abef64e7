package simulation

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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

// tryReplacedLeaders follows a commit. It has a client read at once from each member that still leads an earlier term, which a
// random client seldom does. Its lease must have ended.
func (n *node) tryReplacedLeaders() {
	for _, old := range n.nodes {
		if old.driver == nil || old.driver.Role() != proto.Leader || old.driver.Term() >= n.driver.Term() || old.triedIn == n.driver.Term() {
			continue
		}
		old.triedIn = n.driver.Term()
		old.later(0, func() {
			old.readRegister(-1, fmt.Sprintf("%s.%d get k0", old.id, n.world.Events()), proto.ReadOptions{Level: old.settings.levels[0]}, clientTimeout, func() {})
			if !n.settings.exceedsDrift {
				n.world.Count("leases of replaced leaders tried")
			}
		})
	}
}

// checkLease freezes a leader until another has committed, which has [node.tryReplacedLeaders] read from it.
func (w *ward) checkLease() error {
	g := pick(w.random, w.groups...)
	old := g.leader()
	isSpare := func() bool {
		isOther := func(n *node) bool { return n != old }
		return g.leader() == old && g.isQuorum(g.members.committed, isOther) && g.isQuorum(old.driver.Configuration(), isOther)
	}
	if old == nil || !g.settings.leases || !isSpare() {
		return nil
	}
	old.readRegister(-1, fmt.Sprintf("%s.%d get k0", old.id, w.world.Events()), proto.ReadOptions{Level: old.settings.levels[0]}, clientTimeout, func() {})
	w.pass(old.upTo(2 * heartbeatInterval))
	if !isSpare() || g.changing() {
		return w.awaitReadiness()
	}
	committed := g.committed()
	w.eachOn(old.number, func(n *node) { n.freeze(true) })
	if !w.within(recoveryTime, func() bool { return g.committed() > committed }) && old.frozen { // the end of an earlier fault may thaw it
		return fmt.Errorf("liveness: nobody takes the place of the frozen leader %s: %s", old.id, g)
	}
	w.pass(time.Millisecond)
	w.cure()
	return w.awaitReadiness()
}

// newLeaseRun returns a run of three members with leases, one of them sometimes a witness, in which the same faults hit each leader again and again.
func newLeaseRun(seed uint64, faults ...sim.Fault) *simulation {
	var plan sim.Plan
	length := 4*electionTimeout + testenv.Size(4*time.Second, 10*time.Second) // the first start takes four timeouts
	for at := 6 * electionTimeout; at < length; at += 3 * time.Second {
		for _, f := range faults {
			f.At, f.Leader = at+f.At, true
			plan = append(plan, f)
		}
	}
	for drawDataSettings(sim.NewWorld(seed)).nodes != 3 {
		seed += 1000
	}
	w := sim.NewWorld(seed)
	settings := drawDataSettings(w)
	if seed%1000%3 == 2 {
		settings = settings.drawWitness(w.Random("witness"))
		plan = slices.DeleteFunc(plan, func(f sim.Fault) bool { return f.Peer >= settings.nodes+spareNodes }) // it may take the place of a machine
	}
	s := newRunOf(w, seed, settings, plan)
	s.settings.leases, s.settings.exceedsDrift, s.settings.clockDrift = true, false, 0.1
	s.settings.faultPhase, s.settings.clients, s.settings.thinkTime = length, 12, 10*time.Millisecond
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
//
// Scenario LS5.
func TestLeasesBeyondTheBoundAreStale(t *testing.T) {
	t.Parallel()
	counts := func(seed uint64, levels ...proto.ReadLevel) map[string]int {
		s := newLeaseRun(seed, sim.Fault{For: 2 * time.Second, Kind: sim.Isolate}, sim.Fault{For: 3 * time.Second / 2, Kind: sim.Pause})
		s.settings.exceedsDrift, s.settings.levels = true, levels
		s.setClocks()
		require.NoError(t, s.run(), "seed %d", seed)
		return s.world.Counts()
	}
	stale := strayClock.event()
	seed := uint64(20) // few short runs have a stale read, and any change of timing moves them
	for counts(seed, proto.ReadLinearizable, proto.ReadConfirmed, proto.ReadLocal)[stale] == 0 {
		seed++
		require.Less(t, seed, uint64(60), "no run has a stale read")
	}
	for later := range testenv.Size[uint64](1, 3) {
		confirmed := counts(seed+later, proto.ReadConfirmed)
		require.Zero(t, confirmed[stale])
		require.Positive(t, confirmed["reads, confirmed"])
	}
}

// LS5: within the bound no read is stale. A leader gets the answers to its heartbeats late, and is then cut off.
// Its clock is as slow as allowed, or leaps. Or it is frozen until the others have a new leader, and only then
// handles those answers.
//
// Scenario LS5.
func TestLeasesWithinTheBoundAreNotStale(t *testing.T) {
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
//
// Scenario LS5.
func TestSoleVoterWaitsForTheLeaseAfterARestart(t *testing.T) {
	t.Parallel()
	restarts := 0
	for seed := uint64(0); seed < testenv.Size[uint64](4, 10) || restarts == 0; seed++ {
		require.Less(t, seed, uint64(50), "no voter has restarted at once")
		s := newLeaseRun(100+seed, sim.Fault{Kind: sim.LeaveOne, Seed: seed},
			sim.Fault{At: 3 * time.Second / 2, Kind: sim.Promote}, sim.Fault{At: 2 * time.Second, Kind: sim.Promote})
		require.NoError(t, s.run(), "seed %d", s.seed)
		restarts += s.world.Counts()["changes that left one voter, which restarted at once"]
	}
}
