package main

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestFeaturesAreComparedWithThePlainRow(t *testing.T) {
	m, _ := smoke(t, "ours,limit", featureRows()[:4])
	require.Len(t, m.cells(), 4)
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	var report strings.Builder
	writeFeatureCosts(&report, rs)
	require.Regexp(t, `\| 1 caller, three data members \| [0-9,]+ \| 1.00 \|`, report.String())
	for _, label := range featureLabels {
		require.Contains(t, report.String(), label)
	}
}
