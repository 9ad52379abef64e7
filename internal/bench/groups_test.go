package main

import (
	"context"
	"encoding/json"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

// fakeReplica takes a millisecond for each command.
type fakeReplica struct {
	replica
	leads    atomic.Bool
	commands atomic.Uint64
}

func (r *fakeReplica) Leads() bool  { return r.leads.Load() }
func (r *fakeReplica) State() state { return state{Commands: r.commands.Load()} }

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
		l := startGroupLoad([]replica{a, b}, row{Callers: 6}, 0)
		time.Sleep(1050 * time.Millisecond)
		require.InDelta(t, 3*1050, a.commands.Load(), 3, "half of the callers")
		require.Zero(t, l.failed.Load())

		a.leads.Store(false)
		b.leads.Store(true)
		time.Sleep(time.Second)
		require.NoError(t, l.stop())
		require.InDelta(t, 3*950, b.commands.Load(), 3)
		require.EqualValues(t, 3, l.failed.Load(), "once for each caller")
	})
}

// Each host's rate comes from its own clock. Quantiles are those of all commands, not of a host.
func TestHostsAreAddedUp(t *testing.T) {
	answerOf := func(commands int64, latency time.Duration, m measurement) (a answer) {
		h := newHistogram()
		require.NoError(t, h.RecordValues(int64(latency), commands))
		m.Latencies = h.Export()
		data, err := json.Marshal(answer{Measured: &m})
		require.NoError(t, err)
		require.NoError(t, json.Unmarshal(data, &a))
		return a
	}
	s := samples{}
	require.NoError(t, s.addHosts([]answer{
		answerOf(900, time.Millisecond, measurement{Duration: time.Second, CPU: time.Second, PeakBytes: 1}),
		answerOf(100, time.Second, measurement{Duration: 2 * time.Second, CPU: time.Second, PeakBytes: 2, Failed: 5}),
		answerOf(0, 0, measurement{Duration: time.Second, CPU: time.Second, PeakBytes: 3}),
	}, usage{}, usage{}))
	for u, want := range map[unit]float64{rate: 950, cpuTime: 3e6, peakMemory: 6, failures: 5} {
		require.InEpsilon(t, want, s[u][0], 1e-6, u)
	}
	require.InEpsilon(t, 1e6, s[p50][0], 0.01)
	require.InEpsilon(t, 1e9, s[p99][0], 0.01)
}

func TestDigestTellsGroupsApart(t *testing.T) {
	a, b := new(fakeReplica), new(fakeReplica)
	a.commands.Store(1)
	require.NotEqual(t, digest([]replica{a, b}), digest([]replica{b, a}))
}

func TestEachCallerIsOnOneHost(t *testing.T) {
	for on, onLeaders := range map[site]float64{onFollower: 0, onAll: 1. / 3} {
		r, led := row{Callers: 1024, Groups: 256, On: on}, 0.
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
