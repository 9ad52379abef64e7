package main

import (
	"bytes"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/perf/benchfmt"

	"github.com/raft/raft/internal/test/testenv"
)

// The test binary also serves as the process that measures a cell.
func TestMain(m *testing.M) {
	if _, hasTask := os.LookupEnv(taskVariable); hasTask {
		main()
		return
	}
	m.Run()
}

// parse reads Go's benchmark format as benchstat does, and returns the samples by the names of their cells.
func parse(t *testing.T, text []byte) map[string]samples {
	cells := map[string]samples{}
	reader := benchfmt.NewReader(bytes.NewReader(text), "output")
	for reader.Scan() {
		result, isResult := reader.Result().(*benchfmt.Result)
		require.True(t, isResult, reader.Result())
		require.NotEmpty(t, result.GetConfig("revision"))
		name := result.Name.String()
		if cells[name] == nil {
			cells[name] = samples{}
		}
		for _, v := range result.Values {
			if v.OrigUnit != "" {
				v.Unit, v.Value = v.OrigUnit, v.OrigValue
			}
			cells[name].add(unit(v.Unit), v.Value)
		}
	}
	require.NoError(t, reader.Err())
	return cells
}

// smoke measures a row once and briefly, and returns what the output has for each peer.
func smoke(t *testing.T, r row, settings string) (all []samples) {
	if r.Duration == 0 {
		r.Duration = 200 * time.Millisecond
	}
	var out bytes.Buffer
	short := run{rows: []row{r}, rounds: 1, dir: t.TempDir(), ours: settings, out: &out}
	err := short.measureAll(t.Context())
	t.Log(&out)
	require.NoError(t, err)
	left, err := os.ReadDir(short.dir)
	require.NoError(t, err)
	require.Empty(t, left, "cells leave something behind")

	cells := parse(t, out.Bytes())
	for _, p := range r.Peers {
		all = append(all, cells[cell{r, p}.name()])
	}
	return all
}

// above has a bound for some units that each of their values must exceed.
type above map[unit]float64

func requireAbove(t *testing.T, bounds above, trials int, s samples) {
	for u, bound := range bounds {
		require.Len(t, s[u], max(1, trials), u)
		require.Greater(t, slices.Min(s[u]), bound, u)
	}
}

var ofALoad = above{rate: 0, p50: 0, p99: 0, cpuTime: 0, allocations: 0, peakMemory: mib}

func TestCommandsAreMeasured(t *testing.T) {
	measured := smoke(t, row{Kind: propose, Bytes: 128, Callers: 16, Peers: alone}, `{"ElectionTimeout": 150000000}`)
	requireAbove(t, ofALoad, 1, measured[0])
}

func TestEachKindAndPeerIsMeasured(t *testing.T) {
	testenv.FullOnly(t, "it runs clusters for minutes")
	const state, writes = 8 * mib, 8 * mib
	ofAMove := above{moveTime: 0, arriveTime: 0, snapshotRate: 0, viewsWritten: 0, restoresBegun: 0, senderHeap: 0, receiverHeap: 0}
	tests := []struct {
		row    row
		bounds above
	}{
		{row{Kind: calls, Bytes: 128, Callers: 16, On: onAll, Peers: forwarders}, ofALoad},
		{row{Kind: calls, Bytes: 128, Callers: 16, On: onFollower, With: session, Peers: alone}, ofALoad},
		{row{Kind: calls, Bytes: 128, Callers: 16, Groups: 4, On: onAll, With: mutualTLS, Peers: alone}, ofALoad},
		{row{Kind: propose, Bytes: kib, Outstanding: 256, Peers: withLimit}, ofALoad},
		{row{Kind: read, Callers: 16, On: onLeader, Peers: and(withLimit, hashicorpVerify)}, ofALoad},
		{row{Kind: read, Callers: 16, On: onFollower, Peers: and(alone, limit)}, ofALoad},
		{row{Kind: election, Bytes: 128, Callers: 16, Fault: killed, Trials: 1, Peers: libraries}, above{outage: 0}},
		{row{Kind: election, Bytes: 128, Callers: 16, Fault: frozen, Trials: 2, Peers: alone}, above{outage: 0.05}},
		// The second change of the leader needs the vote of the node that was started again.
		{row{Kind: failover, Bytes: 128, Callers: 16, Fault: killed, Trials: 3, Peers: alone}, above{outage: 0}},
		{row{Kind: rolling, Bytes: 128, Callers: 16, Trials: 2, Peers: alone}, above{outage: 0}},
		{row{Kind: clusterSize, Bytes: 128, Callers: 16, Members: 5, Peers: alone}, ofALoad},
		{row{Kind: roundTrip, Bytes: 128, Callers: 1, RoundTrip: 5 * time.Millisecond, Peers: alone}, above{p50: 4.5e6}},
		{row{Kind: manyGroups, Bytes: 128, Callers: 16, Groups: 4, Peers: hosted}, ofALoad},
		{row{Kind: manyGroups, Bytes: 128, Callers: 16, Groups: 1, Peers: []peerName{plain}}, ofALoad},
		{row{Kind: sleeping, Bytes: 128, Groups: 48, Peers: alone}, above{
			createTime: 0, idleCPU: 0, residentMemory: kib, liveMemory: kib, peakResident: kib, descriptors: 0,
			asleepWrite: 0, awakeWrite: 0, wakeFactor: 0, recoverTime: 0}},
		{row{Kind: sick, Bytes: 2000, Fault: smallMTU, Duration: 2 * time.Second, Peers: alone}, above{outage: 0.1}},
		{row{Kind: features, Bytes: 128, Callers: 1, With: readerOnLeader, Peers: alone}, ofALoad},
		{row{Kind: features, Bytes: 128, Callers: 1, With: readerOnFollower, Peers: alone}, ofALoad},
		{row{Kind: features, Bytes: 128, Callers: 1, With: witness, Peers: alone}, ofALoad},
		{row{Kind: witnessSize, Bytes: valueBytes, Callers: 16, StateBytes: state, WriteRate: writes, With: lateWitness, Peers: alone}, above{
			startMemory: mib, steadyMemory: mib, steadyDisk: 0, writeRate: 0, peakMemory: mib, peakDisk: 0}},
		{row{Kind: move, Bytes: valueBytes, Callers: 16, StateBytes: state, WriteRate: writes, Peers: hosted}, ofAMove},
		{row{Kind: move, Bytes: valueBytes, Callers: 16, StateBytes: state, WriteRate: writes, Peers: []peerName{pipe}}, above{
			moveTime: 0, idlePipeTime: 0, pipeHeap: 0, p99Before: 0, p99: 0}},
		{row{Kind: move, Bytes: valueBytes, StateBytes: state, RoundTrip: 5 * time.Millisecond, Peers: alone}, ofAMove},
		// The log holds each command, so a figure below 1 means that writes escape the count.
		{row{Kind: written, Bytes: valueBytes, Callers: 16, StateBytes: state, Peers: alone}, above{writtenPerByte: 1}},
	}
	for _, test := range tests {
		t.Run(test.row.name(), func(t *testing.T) {
			settings := "{}"
			if test.row.StateBytes > 0 { // so that the log of a small state is compacted
				settings = `{"SnapshotBytes": 1048576, "TrailingEntries": 10, "ElectionTimeout": 500000000}`
			}
			for _, s := range smoke(t, test.row, settings) {
				requireAbove(t, test.bounds, test.row.Trials, s)
			}
		})
	}
}

// A host that fails ends its cell at once. The output has the reason, and no figure.
func TestRunGoesOnAfterAFailedCell(t *testing.T) {
	var out bytes.Buffer
	failing := row{Kind: manyGroups, Bytes: 128, Callers: 1, Groups: 1, Peers: []peerName{plain}}
	r := run{rows: []row{failing}, rounds: 2, dir: t.TempDir(), ours: `{"HeartbeatInterval": -1}`, out: &out}
	require.EqualError(t, r.measureAll(t.Context()), "2 of the cells failed")
	require.Equal(t, 2, strings.Count(out.String(), "--- FAIL: Groups/size=128B/callers=1/groups=1/lib=plain\n"))
	require.Contains(t, out.String(), "HeartbeatInterval is -1ns")
	require.Empty(t, parse(t, out.Bytes()))
}
