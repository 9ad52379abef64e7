package simulation

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/sim"
)

// TestHostSimulation runs whole hosts, each with several groups, under random faults. To replay a failed run:
//
//	go test -run 'TestHostSimulation$' -v ./internal/test/simulation -sim.seed=N
func TestHostSimulation(t *testing.T) {
	if *seedFlag > 0 {
		require.Empty(t, *traceFlag, "a run of hosts has no page")
		v, err := wholeHosts.parseVariant(*seedFlag, *faultsFlag, *untilFlag, *clientsFlag)
		require.NoError(t, err)
		replay(t, v)
		return
	}
	required := slices.Clone(requiredHostEvents)
	for _, kind := range hostFaults {
		required = append(required, kind.String())
	}
	wholeHosts.sweep(t, simulateHosts, required, slices.Concat(requiredRareHostEvents, requiredRareSharedEvents, wardEvents(), lastCopyEvents, lastCopyHostEvents))
}

func simulateHosts(t *testing.T, seed uint64, total *totals) {
	if *witnessFlag && !newHostRun(seed, sim.Plan{}).hasWitness() {
		return
	}
	s := wholeHosts.check(t, seed, total)
	for i, g := range s.hosts.groups {
		g.writeHistory(t, fmt.Sprintf("hosts-%d-group-%d", seed, groupIDs[i]))
	}
	total.add(s)
}

func TestHostSimulationIsDeterministic(t *testing.T) { wholeHosts.checkDeterminism(t) }

// startLoneGroup returns three hosts without faults or clients, once their only group has committed a command.
func startLoneGroup(t *testing.T, logBytes int, isDurable bool) (*hostRun, *simulation) {
	r := newHostRun(1, sim.Plan{}).hosts
	r.sizes = hostSizes{hosts: 3, groups: 1, memoryBytes: amplyBytes, logBytes: logBytes}
	r.settings = runSettings{segmentBytes: 1 << 10, snapshotRate: 1 << 20}
	r.addMachines()
	g := r.groups[0]
	g.settings.pending, g.settings.unapplied, g.settings.durable = 1<<20, 1<<10, isDurable
	g.settings.nodes, g.peers = len(g.nodes), g.directory
	r.endFaults()
	r.tend()
	require.NoError(t, g.awaitHealth(r.hasFailed))
	return r, g
}

func TestDurableGroupCommitsAlthoughItsFoundingFillsLogBytes(t *testing.T) {
	r, _ := startLoneGroup(t, 512, true)
	require.False(t, r.hasFailed())
}

func TestFreshCommandWaitsBehindAFloodOnlyWhileThatAdvances(t *testing.T) {
	r, g := startLoneGroup(t, 2<<10, false)
	began := r.world.Now()
	for range 150 {
		g.flood(func() bool { return r.world.Now() > began })
	}
	require.NoError(t, g.awaitHealth(r.hasFailed))
	require.Greater(t, r.world.Now()-began, 10*electionTimeout, "the queue must outlast the usual wait")

	for _, n := range g.nodes {
		n.isBlocked = true
	}
	g.flood(r.hasFailed)
	require.ErrorContains(t, g.awaitHealth(r.hasFailed), "no fresh command")
}

func TestWipedFounderStaysLostUntilItsFoundingIsDurable(t *testing.T) {
	r := newHostRun(1, sim.Plan{}).hosts
	r.sizes = hostSizes{hosts: 3, groups: 1, memoryBytes: amplyBytes, logBytes: amplyBytes}
	r.settings = runSettings{segmentBytes: 1 << 10, snapshotRate: 1 << 20}
	r.addMachines()
	g, n := r.groups[0], r.groups[0].nodes[0]
	g.settings.nodes, g.peers = len(g.nodes), g.directory
	n.markLost()
	r.endFaults()
	r.tend()
	r.world.RunUntil(20*electionTimeout, func() bool { return !n.lost })
	require.False(t, n.lost)
	require.Positive(t, n.last)
}
