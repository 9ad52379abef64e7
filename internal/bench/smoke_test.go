package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/testenv"
)

// The test binary also serves as the process that measures a cell.
func TestMain(m *testing.M) {
	err := performTask(context.Background())
	if errors.Is(err, errNoTask) {
		os.Exit(m.Run())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// small has a short row of every kind that is compared.
var small = []row{
	{Kind: propose, Bytes: 128, Callers: 16},
	{Kind: propose, Bytes: 1024, Window: 256},
	{Kind: leaderRead, Bytes: 128, Callers: 16},
	{Kind: followerRead, Bytes: 128, Callers: 16},
	{Kind: leaseRead, Bytes: 128, Callers: 16},
	{Kind: election, Bytes: 128, Trials: 1},
	{Kind: election, Bytes: 128, Trials: 1, Frozen: true},
	{Kind: restart, Bytes: 128, Window: 256, Commands: 5000},
	{Kind: lag, Bytes: 1024, Callers: 64, Commands: 5000},
	{Kind: beside, Bytes: 128, Callers: 1},
}

var (
	oneGroup  = row{Kind: manyGroups, Bytes: 128, Callers: 16, Groups: 1}
	fewGroups = row{Kind: manyGroups, Bytes: 128, Callers: 16, Groups: 4}
)

// requiredMetrics lists what a row of each kind must measure.
var requiredMetrics = map[kind][]metric{
	propose:      {rate, p50, p99, cpuMicros, allocations, peakMemory},
	leaderRead:   {rate, p50, p99, cpuMicros, allocations, peakMemory},
	followerRead: {rate, p50, p99, cpuMicros, allocations, peakMemory},
	leaseRead:    {rate, p50, p99, cpuMicros, allocations, peakMemory},
	calls:        {rate, p50, p99, cpuMicros, allocations, peakMemory},
	election:     {elected, wrote},
	restart:      {applied, cpuMicros, peakMemory},
	lag:          {rate, p99, healthyRate, healthyP99, healthyPeak, idleMemory, peakMemory},
	beside:       {rate, p50, p99, largeRate},
	clusterSize:  {rate, p50},
	roundTrip:    {rate, p50},
	rolling:      {longestGap},
	sick:         {outage},
	move:         {stateMiB},
	failover:     {wrote},
	witnessSize:  {stateMiB, idleMemory, steadyMemory, steadyDisk, peakMemory, peakDisk},
	sleeping:     {created, idleCPU, residentKiB, liveKiB, peakKiB, asleepWrite, awakeWrite, wakeFactor, allWrote},
	manyGroups:   {rate, p50, p99, cpuMicros, allocations, peakMemory},
}

func smoke(t *testing.T, names string, rows []row, changes ...func(*matrix)) (m *matrix, progress *bytes.Buffer) {
	chosen, err := choosePeers(names)
	require.NoError(t, err)
	progress = new(bytes.Buffer)
	m = &matrix{peers: chosen, rows: rows, rounds: 1, seconds: 0.2, dir: t.TempDir(), out: t.TempDir(), progress: progress}
	for _, change := range changes {
		change(m)
	}
	require.NoError(t, m.run(t.Context()))
	t.Log(progress)

	measured, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	require.Len(t, measured, len(m.cells()))
	for _, c := range m.cells() {
		require.True(t, measured.has(c.row.name(), c.peer.name, 1), "%s of %s has failed", c.row.name(), c.peer.name)
		for _, p := range requiredMetrics[c.row.Kind] {
			v, ok := measured.median(c.row.name(), c.peer.name, p)
			require.True(t, ok && v > 0 || p == allocations && ok, "%s of %s has no %s", c.row.name(), c.peer.name, p)
		}
	}
	left, err := os.ReadDir(m.dir)
	require.NoError(t, err)
	require.Empty(t, left, "cells leave something behind")
	return m, progress
}

// This library and the limit run every compared row, and a repeated run has nothing left to do.
func TestOursAndLimit(t *testing.T) {
	m, progress := smoke(t, "ours,limit", small)
	progress.Reset()
	require.NoError(t, m.run(t.Context()))
	require.Equal(t, 1, strings.Count(progress.String(), "\n"), "it measures what it has measured before")
	require.Contains(t, progress.String(), "has all that")

	m.seconds = 0.1
	require.NoError(t, m.run(t.Context()), "nothing is left to measure, however long")
	m.rounds = 2
	require.ErrorContains(t, m.run(t.Context()), "go on with -seconds 0.2")
}

// The second change of the leader needs the vote of the node that was started again.
func TestOursAlone(t *testing.T) {
	m, _ := smoke(t, ours, []row{
		{Kind: clusterSize, Bytes: 128, Callers: 16, Members: 5},
		{Kind: roundTrip, Bytes: 128, Callers: 1, RoundTrip: 5 * time.Millisecond},
		{Kind: rolling, Bytes: 128, Callers: 16, Trials: 2},
		{Kind: failover, Bytes: 128, Trials: 2},
	})
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	require.Greater(t, rs.values("roundtrip/5ms/1", ours, p50)[0], 4500.)
	require.Len(t, rs.values("rolling", ours, longestGap), 2)
	require.Len(t, rs.values("failover", ours, wrote), 2)
}

func TestCalls(t *testing.T) {
	m, _ := smoke(t, ours, []row{
		{Kind: calls, Bytes: 128, Callers: 16},
		{Kind: calls, Bytes: 128, Callers: 16, At: onFollower, Session: true},
		{Kind: calls, Bytes: 128, Callers: 16, Groups: 4, At: onAll, Session: true, TLS: true},
	})
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	var report strings.Builder
	writeCallCosts(&report, rs)
	require.Regexp(t, `\| on the leader \| [0-9,]+ \| 1.00 \|.*\n\| on a follower, in a session \| [0-9,]+ \| [0-9.]+ \|`, report.String())
}

func TestEachCallerIsOnOneHost(t *testing.T) {
	for at, onLeaders := range map[site]float64{onFollower: 0, onAll: 1. / 3} {
		r, led := row{Callers: 1024, Groups: 256, At: at}, 0.
		for caller := range r.Callers {
			hosts := slices.DeleteFunc([]int{0, 1, 2}, func(host int) bool { return !r.runsOn(host, caller) })
			require.Len(t, hosts, 1)
			if hosts[0] == r.homeOf(caller%r.Groups) {
				led++
			}
		}
		require.InDelta(t, onLeaders, led/float64(r.Callers), 0.01)
	}
}

func TestOtherLibraries(t *testing.T) {
	if testing.Short() {
		t.Skip("other libraries")
	}
	smoke(t, "hashicorp-wal,etcdraft,etcdraft-async,dragonboat-tan,dragonboat", []row{small[0], fewGroups})
	smoke(t, "etcdraft,dragonboat-tan", []row{{Kind: calls, Bytes: 128, Callers: 16, At: onAll}})
}

// Each host writes its own profiles.
func TestGroups(t *testing.T) {
	m, _ := smoke(t, "ours,plain", []row{oneGroup, fewGroups}, func(m *matrix) { m.profiles = true })
	profiles, err := filepath.Glob(filepath.Join(m.out, "groups-*-host[012].cpu.pprof"))
	require.NoError(t, err)
	require.Len(t, profiles, 3*len(m.cells()))
}

func TestSleepingGroups(t *testing.T) {
	r := row{Kind: sleeping, Bytes: 128, Groups: 48}
	m, _ := smoke(t, ours, []row{r})
	rs, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	require.Less(t, rs.values(r.name(), ours, descriptors)[0], float64(r.Groups)/2)
}

// A host that fails ends the cell at once, with its reason.
func TestFailedHostEndsTheCell(t *testing.T) {
	p, err := peerNamed(plain)
	require.NoError(t, err)
	m := &matrix{seconds: 0.1, dir: t.TempDir(), ours: `{"HeartbeatInterval": -1}`}
	r := m.measure(t.Context(), cell{oneGroup, p, 1})
	require.Contains(t, r.Error, "HeartbeatInterval is -1ns")
	require.Contains(t, r.Error, "has ended")
}

// A cell that fails is in the results with its error, and is measured again.
func TestFailedCellIsMeasuredAgain(t *testing.T) {
	m := &matrix{peers: []peer{{name: "nobody", open: openOurs}}, rows: small[:1], rounds: 1, seconds: 0.1, dir: t.TempDir(), out: t.TempDir(), progress: new(bytes.Buffer)}
	for range 2 {
		require.NoError(t, m.run(t.Context()))
	}
	measured, err := readResults(resultsFile(m.out))
	require.NoError(t, err)
	require.Len(t, measured, 2)
	for _, r := range measured {
		require.Contains(t, r.Error, `there is no peer "nobody"`)
	}
	require.Contains(t, summary(measured), `nobody in propose/128B/16, round 1: `)
}

func TestOutageAddsUpTheGaps(t *testing.T) {
	began, output := time.Now(), make(chan nodeLine, 100)
	for _, at := range []time.Duration{10, 510, 520, 720} {
		output <- nodeLine{what: lineWrote, at: began.Add(at * time.Millisecond)}
	}
	for at := 770 * time.Millisecond; at < 5*time.Second; at += 50 * time.Millisecond {
		output <- nodeLine{what: lineWrote, at: began.Add(at)}
	}
	total, err := outageAfter(began, watchTime, output, nil)
	require.NoError(t, err)
	require.Equal(t, 700*time.Millisecond, total)
}

func TestSickLeaderIsMeasured(t *testing.T) {
	testenv.FullOnly(t, "it needs network namespaces and tc")
	_, progress := smoke(t, ours, []row{{Kind: sick, Bytes: 2000, Illness: 1}})
	require.Regexp(t, ` [1-9][0-9]{2,3} ms without service`, progress.String())
}
