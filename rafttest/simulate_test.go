package rafttest

import (
	"errors"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

func TestTheReportedSeedReplaysAFailure(t *testing.T) {
	wrong := []opener{opens(plain, "forgets"), opens(silent, "merges"), opens(onFile, "writes in Close"), opens(streamed, "keeps its scratch file")}
	for i, open := range testenv.Size(wrong[:1], wrong) {
		report := reportOf(t, func(t testing.TB) { Simulate(t, open, draw, Simulation{Lives: 100}) })
		found := regexp.MustCompile(`Seed: (\d+)`).FindStringSubmatch(report)
		require.NotNil(t, found, "machine %d", i)
		seed, err := strconv.ParseUint(found[1], 10, 64)
		require.NoError(t, err)
		t.Log("found with seed", seed)
		require.Equal(t, report, reportOf(t, func(t testing.TB) { Simulate(t, open, draw, Simulation{Seed: seed, Lives: 1}) }))
	}
}

func TestTheJudgeSeesTheHistory(t *testing.T) {
	t.Parallel()
	var h History
	judge := func(seen History) error {
		if h = seen; h.Seed < 3 {
			return nil
		}
		return errors.New("not this one")
	}
	report := reportOf(t, func(t testing.TB) { Simulate(t, rightMachines["plain"], draw, Simulation{Judge: judge}) })
	require.Contains(t, report, "not this one\nTo replay this run, set Seed: 3")
	require.NotEmpty(t, h.Log)
	for _, op := range h.Operations {
		require.GreaterOrEqual(t, op.Return, op.Call)
		if op.Err != nil {
			require.NotEqual(t, errors.Is(op.Err, raft.ErrNotAccepted), errors.Is(op.Err, raft.ErrOutcomeUnknown))
			continue
		}
		applied := h.Log[slices.IndexFunc(h.Log, func(a Applied) bool { return a.Index == op.Result.Index })]
		require.Equal(t, op.Command, applied.Data)
		require.Equal(t, op.Result.Response, applied.Response)
	}
}
