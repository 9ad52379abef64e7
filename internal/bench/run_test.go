package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func namesOf(cells []cell) (names []string) {
	for _, c := range cells {
		names = append(names, c.name())
	}
	return names
}

// In each round all peers do one row, and then the next.
func TestRoundsAreInterleaved(t *testing.T) {
	chosen, err := chooseRows("^Read/callers=256/.*lib=(ours|hashicorp-wal|limit)")
	require.NoError(t, err)
	first := namesOf(cellsOfRound(chosen, 1))
	require.Equal(t, []string{
		"Read/callers=256/on=leader/lib=ours", "Read/callers=256/on=leader/lib=hashicorp-wal", "Read/callers=256/on=leader/lib=limit",
		"Read/callers=256/on=follower/lib=ours", "Read/callers=256/on=follower/lib=limit",
	}, first)
	orders := map[string]bool{}
	for round := 2; round < 1000; round++ {
		later := namesOf(cellsOfRound(chosen, round))
		require.ElementsMatch(t, first[:3], later[:3])
		require.ElementsMatch(t, first[3:], later[3:])
		orders[strings.Join(later, " ")] = true
	}
	require.Len(t, orders, 6*2)
}

// benchstat would take two cells with one name for rounds of the same cell.
func TestNamesAreUnique(t *testing.T) {
	names := namesOf(cellsOfRound(rows, 1))
	require.Len(t, slices.Compact(slices.Sorted(slices.Values(names))), len(names))
}

// A renamed row could no longer be compared with its stored results.
func TestStoredResultsHaveTheNamesOfCells(t *testing.T) {
	files, err := filepath.Glob("results/*.txt")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	names := namesOf(cellsOfRound(rows, 1))
	for _, file := range files {
		text, err := os.ReadFile(file)
		require.NoError(t, err)
		cells := parse(t, text)
		require.NotEmpty(t, cells, file)
		for name := range cells {
			require.Contains(t, names, name, file)
		}
	}
}

func TestEachTrialIsALine(t *testing.T) {
	var out strings.Builder
	samples{outage: {0.25, 0}, peakMemory: {gib}}.print(&out, "Row/lib=ours")
	require.Equal(t, "BenchmarkRow/lib=ours 1 0.25 outage-sec 1073741824 peak-B\nBenchmarkRow/lib=ours 1 0 outage-sec\n", out.String())
}

func TestBadFlagsAreRefused(t *testing.T) {
	_, err := chooseRows("Propose/size=3B")
	require.ErrorContains(t, err, "no cell matches")
	dir := t.TempDir()
	for want, r := range map[string]run{
		"-rounds":      {dir: dir, ours: "{}"},
		"-dir":         {rounds: 1, dir: filepath.Join(dir, "missing"), ours: "{}"},
		"LogCacheByte": {rounds: 1, dir: dir, ours: `{"LogCacheByte": 7}`},
	} {
		require.ErrorContains(t, r.check(), want)
	}
}

// The error of a failed process shows the cause, and omits dragonboat's log lines.
func TestReasonOfAFailure(t *testing.T) {
	text := "2006-01-02 I | settings: Setting A to 1\npanic: no\n\ngoroutine 1\nmain.f()\n"
	require.Equal(t, "panic: no\n", firstLines(text, 2))
	require.Empty(t, firstLines("", 2))
}
