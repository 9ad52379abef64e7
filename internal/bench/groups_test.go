package main

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeReplica takes a millisecond for each command.
type fakeReplica struct {
	replica
	leads          atomic.Bool
	term, commands atomic.Uint64
}

func (r *fakeReplica) Leadership() (bool, uint64) { return r.leads.Load(), r.term.Load() }
func (r *fakeReplica) State() state               { return state{Commands: r.commands.Load()} }

func (r *fakeReplica) Propose(context.Context, []byte) error {
	time.Sleep(time.Millisecond)
	if !r.leads.Load() {
		return errNoLeader
	}
	r.commands.Add(1)
	return nil
}

func TestCallersFollowTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := new(fakeReplica), new(fakeReplica)
		a.leads.Store(true)
		a.term.Store(7)
		l := startGroupLoad([]replica{a, b}, row{Callers: 6}, 0)
		time.Sleep(1050 * time.Millisecond)
		require.InDelta(t, 3*1050, a.commands.Load(), 3, "half of the callers")
		require.Zero(t, l.failed.Load())

		a.leads.Store(false)
		b.leads.Store(true)
		a.term.Add(1)
		b.term.Add(2)
		time.Sleep(time.Second)
		require.NoError(t, l.stop())
		require.InDelta(t, 3*950, b.commands.Load(), 3)
		require.EqualValues(t, 3, l.failed.Load(), "once for each caller")
		require.EqualValues(t, 3, l.newTerms)
	})
}

// Each host's rate comes from its own clock. Quantiles are those of all commands, not of a host.
func TestHostsAreAddedUp(t *testing.T) {
	answerOf := func(commands int, latency time.Duration, m measurement) (a answer) {
		m.Latencies = new(histogram)
		for range commands {
			m.Latencies.add(latency)
		}
		data, err := json.Marshal(answer{Measured: &m})
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(data, &a))
		return a
	}
	s := samples{}
	require.NoError(t, s.addHosts([]answer{
		answerOf(900, time.Millisecond, measurement{Duration: time.Second, CPU: time.Second, PeakMiB: 1, NewTerms: 2}),
		answerOf(100, time.Second, measurement{Duration: 2 * time.Second, CPU: time.Second, PeakMiB: 2, Failed: 5, NewTerms: 1}),
		answerOf(0, 0, measurement{Duration: time.Second, CPU: time.Second, PeakMiB: 3, NewTerms: 2}),
	}, usage{}, usage{}))
	for m, want := range map[metric]float64{rate: 950, cpuMicros: 3000, peakMemory: 6, failures: 5, newTerms: 2} {
		require.InEpsilon(t, want, s[m][0], 1e-6, m)
	}
	require.InEpsilon(t, 1e3, s[p50][0], 1./32)
	require.InEpsilon(t, 1e6, s[p99][0], 1./32)
	require.Contains(t, summary(results{{Row: "groups/3", Peer: ours, Round: 1, Samples: s}}), "round 1: 2 elections under load")
}

func TestDigestTellsGroupsApart(t *testing.T) {
	a, b := new(fakeReplica), new(fakeReplica)
	a.commands.Store(1)
	require.NotEqual(t, digest([]replica{a, b}), digest([]replica{b, a}))
}

// The plain Node is a baseline, and never the best of the others.
func TestGroupTable(t *testing.T) {
	var out strings.Builder
	groupRates.write(&out, results{
		measured("groups/1", ours, 1, rate, 90), measured("groups/1", "dragonboat", 1, rate, 45), measured("groups/1", plain, 1, rate, 100),
	})
	require.Contains(t, out.String(), "| ours / best | ours / plain Node |\n")
	require.Contains(t, out.String(), "| 1 group | **90** | 45 | 100 | 2.00 | 0.90 |\n")
}
