package simulation

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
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
	sweep(t, simulateHosts, required, requiredRareHostEvents)
}

func simulateHosts(t *testing.T, seed uint64, total *totals) {
	for i, g := range wholeHosts.check(t, seed, total).hosts.groups {
		if *historiesFlag != "" {
			g.writeHistory(t, fmt.Sprintf("hosts-%d-group-%d", seed, groupIDs[i]))
		}
	}
}

func TestHostSimulationIsDeterministic(t *testing.T) { wholeHosts.checkDeterminism(t) }
