package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// measured makes a result with one sample.
func measured(row, peer string, round int, m metric, v float64) result {
	return result{Row: row, Peer: peer, Round: round, Samples: samples{m: {v}}}
}

// Each of our values is divided by the best one of the same round, because the machine's speed may vary
// between rounds.
func TestRatiosAreThoseOfRounds(t *testing.T) {
	rs := results{
		measured("a", ours, 1, rate, 200), measured("a", "etcdraft", 1, rate, 100),
		measured("a", "hashicorp-wal", 1, rate, 50), measured("a", limit, 1, rate, 400),
		measured("a", ours, 2, rate, 30), measured("a", "etcdraft", 2, rate, 10),
		measured("a", "hashicorp-wal", 2, rate, 20), measured("a", limit, 2, rate, 40),
		measured("a", ours, 3, rate, 1000), measured("a", "etcdraft", 3, rate, 1000),
		measured("a", "hashicorp-wal", 3, rate, 7), measured("a", limit, 3, rate, 1000),
		measured("a", ours, 4, rate, 77),
		measured("b", ours, 1, rate, 9),
	}
	v, ok := rs.timesBest("a", rate)
	require.True(t, ok)
	require.Equal(t, ratio{1.5, 1, 2}, v) // of 2, 1.5 and 1
	v, ok = rs.timesBaseline("a", limit, rate)
	require.True(t, ok)
	require.Equal(t, ratio{.75, .5, 1}, v) // of 0.5, 0.75 and 1
	_, ok = rs.timesBest("b", rate)
	require.False(t, ok)
}

// A round without one of the others, which may be the best, is not compared with the rest.
func TestRatiosAreThoseOfWholeRounds(t *testing.T) {
	rs := results{
		measured("a", ours, 1, rate, 200), measured("a", "etcdraft", 1, rate, 100), measured("a", "hashicorp-wal", 1, rate, 50),
		measured("a", ours, 2, rate, 200), measured("a", "hashicorp-wal", 2, rate, 50),
	}
	failed := measured("a", "etcdraft", 2, rate, 100)
	failed.Error = "it has crashed"
	for _, rs := range []results{rs, append(rs, failed)} {
		v, ok := rs.timesBest("a", rate)
		require.True(t, ok)
		require.Equal(t, 2., v.median)
	}
}

// Where less is better the best is the least.
func TestLeastIsBest(t *testing.T) {
	rs := results{measured("a", ours, 1, wrote, 300), measured("a", "etcdraft", 1, wrote, 200), measured("a", "hashicorp-wal", 1, wrote, 600)}
	best, ok := rs.best("a", wrote, libraries())
	require.True(t, ok)
	require.Equal(t, "etcdraft", best)
	v, _ := rs.timesBest("a", wrote)
	require.Equal(t, 1.5, v.median)
}

// Some peer is always lucky in a few trials, so all trials are compared together.
func TestElectionsAreComparedTogether(t *testing.T) {
	rs := results{
		measured("a", ours, 1, wrote, 200), measured("a", "etcdraft", 1, wrote, 100), measured("a", "hashicorp-wal", 1, wrote, 400),
		measured("a", ours, 2, wrote, 200), measured("a", "etcdraft", 2, wrote, 400), measured("a", "hashicorp-wal", 2, wrote, 100),
	}
	v, ok := rs.timesBest("a", wrote)
	require.True(t, ok)
	require.Equal(t, ratio{.8, .8, .8}, v)
}

// Latencies are compared with those of the peer with the highest rate, not with a peer that answers few
// requests quickly.
func TestLatenciesAreComparedWithTheFastest(t *testing.T) {
	rs := results{
		{Row: "a", Peer: ours, Round: 1, Samples: samples{rate: {100}, p99: {30}}},
		{Row: "a", Peer: "etcdraft", Round: 1, Samples: samples{rate: {90}, p99: {60}}},
		{Row: "a", Peer: "hashicorp-wal", Round: 1, Samples: samples{rate: {10}, p99: {15}}},
	}
	v, _ := rs.timesBest("a", p99)
	require.Equal(t, .5, v.median)
}

func TestMedian(t *testing.T) {
	for _, test := range []struct {
		values []float64
		want   float64
	}{{[]float64{5}, 5}, {[]float64{9, 1, 2}, 2}, {[]float64{4, 1, 2, 9}, 3}} {
		v, ok := median(test.values)
		require.True(t, ok)
		require.Equal(t, test.want, v)
	}
	_, ok := median(nil)
	require.False(t, ok)
}

// A crash may leave half a line. That cell counts as not measured, and the next one is
// whole.
func TestHalfALineIsNotMeasured(t *testing.T) {
	name := filepath.Join(t.TempDir(), "results.jsonl")
	none, err := readResults(name)
	require.NoError(t, err)
	require.Empty(t, none)

	require.NoError(t, appendResult(name, measured("a", ours, 1, rate, 1)))
	whole, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, appendResult(name, measured("b", ours, 1, rate, 2)))
	both, err := os.ReadFile(name)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(name, both[:len(whole)+(len(both)-len(whole))/2], 0o644))
	require.NoError(t, appendResult(name, measured("c", ours, 1, rate, 3)))

	rs, err := readResults(name)
	require.NoError(t, err)
	require.Equal(t, results{measured("a", ours, 1, rate, 1), measured("c", ours, 1, rate, 3)}, rs)
	require.True(t, rs.has("a", ours, 1))
	require.False(t, rs.has("b", ours, 1))
	require.False(t, rs.has("a", ours, 2))
}

// A failed cell counts as not measured, and enters no figure.
func TestErrorsAreNotMeasurements(t *testing.T) {
	failed := measured("a", ours, 1, rate, 1)
	failed.Error = "it has crashed"
	rs := results{failed}
	require.False(t, rs.has("a", ours, 1))
	require.Empty(t, rs.values("a", ours, rate))
	require.Contains(t, summary(rs), "- ours in a, round 1: it has crashed\n")
	rs = append(rs, measured("a", ours, 1, rate, 2))
	require.Equal(t, []float64{2}, rs.values("a", ours, rate))
	require.NotContains(t, summary(rs), "crashed")
}

func TestRepeatedFailureIsStatedOnce(t *testing.T) {
	var rs results
	for round := 1; round <= 3; round++ {
		rs = append(rs, measured("a", ours, round, gaveUp, 100), measured("b", ours, round, failures, float64(round/2+1)))
	}
	require.Equal(t, []string{
		"ours in a, rounds 1, 2, 3: not every group had taken a write after 100 s",
		"ours in b, round 1: 1 operations",
		"ours in b, rounds 2, 3: 2 operations",
	}, describeFailures(rs))
}

// Results with other settings name them, and do not enter the documentation.
func TestSettingsAreNamed(t *testing.T) {
	m := matrix{ours: `{"LogCacheBytes": 7}`, gogc: "400", profiles: true}
	require.Equal(t, `-ours {"LogCacheBytes": 7} -gogc 400 -profiles`, m.settings())
	var rs results
	for _, c := range (&matrix{peers: peers, rows: rows, rounds: 2}).cells() {
		rs = append(rs, measured(c.row.name(), c.peer.name, c.round, rate, 1))
	}
	require.True(t, rs.fill(nodeSection))
	require.True(t, rs.fill(groupSection))
	require.False(t, slices.DeleteFunc(slices.Clone(rs), func(r result) bool {
		return r.Row == "sleep/10000" && r.Peer == ours && r.Round == 2
	}).fill(sleepSection))
	require.NotContains(t, summary(rs), "With")
	rs[0].Settings = m.settings()
	require.False(t, rs.fill(nodeSection))
	require.Contains(t, summary(rs), ` With -ours {"LogCacheBytes": 7} -gogc 400 -profiles and the defaults.`)
}

// All cells of a file have the same settings. Otherwise a run would report old figures as those of its own settings.
func TestOtherSettingsNeedAnotherFile(t *testing.T) {
	var progress strings.Builder
	m := matrix{peers: peers[:1], rows: rows[:1], rounds: 1, seconds: 1, dir: t.TempDir(), out: t.TempDir(), progress: &progress}
	require.NoError(t, appendResult(resultsFile(m.out), result{Row: rows[0].name(), Peer: peers[0].name, Round: 1, Seconds: 1}))
	require.NoError(t, m.run(t.Context()))
	require.Contains(t, progress.String(), "has all that")
	m.gogc = "400"
	require.ErrorContains(t, m.run(t.Context()), "has cells measured with other settings (the defaults, not -gogc 400)")
	m.gogc, m.ours = "", `{"LogCacheBites": 1}`
	require.ErrorContains(t, m.run(t.Context()), "LogCacheBites")
	m.rounds, m.ours = 0, ""
	require.NoError(t, m.run(t.Context()), "-rounds 0 only writes the report")
}

func TestSummaryNamesRevisions(t *testing.T) {
	a, b := measured("a", ours, 1, rate, 1), measured("a", ours, 2, rate, 1)
	a.Revision, b.Revision = "abc", "def"
	require.Contains(t, summary(results{a, a, b}), "Medians of 2 rounds of 0 s, revision abc and def, ")
}
