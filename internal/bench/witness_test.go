package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestWitnessIsWeighed(t *testing.T) {
	m, _ := smoke(t, "ours,plain,dragonboat", witnessRows(), func(m *matrix) {
		m.stateMiB, m.ours = 32, `{"SnapshotBytes": 1048576, "TrailingEntries": 10}`
	})
	require.Len(t, m.cells(), 2)
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	var report strings.Builder
	witnessCosts.write(&report, rs)
	require.Contains(t, report.String(), "| added to a cluster that has the state | 8 |")
}
