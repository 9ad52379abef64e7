package main

import (
	"context"
	"fmt"
	"net"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// benchRack is hosts in this process, with directories and TCP.
type benchRack struct {
	*testing.B
	dir       string
	hosts     map[raft.NodeID]*raft.Host
	listeners map[raft.NodeID]net.Listener
	addresses []string // of the handlers
}

func newBenchRack(b *testing.B, ids ...raft.NodeID) *benchRack {
	r := &benchRack{B: b, dir: b.TempDir(), hosts: map[raft.NodeID]*raft.Host{}, listeners: map[raft.NodeID]net.Listener{}}
	for _, id := range ids {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(b, err)
		r.listeners[id] = listener
	}
	return r
}

func (r *benchRack) addressOf(id raft.NodeID) string { return r.listeners[id].Addr().String() }

func (r *benchRack) start() {
	for id, listener := range r.listeners {
		host, err := raft.NewHost(raft.HostConfig{
			ID: id, Address: r.addressOf(id), DataDir: filepath.Join(r.dir, string(id)), ForwardAll: true,
			Open: func(raft.GroupID, bool, *raft.Config) (raft.StateMachine, error) { return constantMachine{}, nil },
		}, raft.NewTCPTransport(nil, time.Second, raft.WithListener(listener)))
		require.NoError(r, err)
		server := httptest.NewServer(admin.HostHandler(host, admin.Options{AllowChanges: true}))
		r.Cleanup(server.Close)
		r.Cleanup(func() { _ = host.Stop(context.Background()) })
		require.NoError(r, host.Start(r.Context()))
		r.hosts[id], r.addresses = host, append(r.addresses, server.URL)
	}
}

func (r *benchRack) run(args ...string) {
	var out strings.Builder
	t := &tool{stdout: &out, stderr: &out, untilSignal: context.WithCancel, connect: connectTCP}
	t.getenv = func(name string) string {
		return map[string]string{"RAFTCTL_ADDR": strings.Join(r.addresses, ",")}[name]
	}
	require.Zero(r, t.main(r.Context(), args), "%v\n%s", args, &out)
}

func (r *benchRack) measure(unit string, job func()) {
	began := time.Now()
	job()
	r.ReportMetric(time.Since(began).Seconds(), unit)
}

// propose has callers use sessions of all groups on a host in turn, until stop is called.
func (r *benchRack) propose(on *raft.Host) (stop func()) {
	const callers = 8
	var sessions []*raft.Session
	for _, node := range on.Nodes() {
		session, err := node.OpenSession(r.Context())
		require.NoError(r, err)
		sessions = append(sessions, session)
	}
	var isOver atomic.Bool
	var calls, failures atomic.Int64
	var calling sync.WaitGroup
	for caller := range callers {
		calling.Go(func() {
			for i := caller; !isOver.Load(); i += callers {
				ctx, cancel := context.WithTimeout(r.Context(), 10*time.Second)
				if _, err := sessions[i%len(sessions)].Propose(ctx, []byte("command")); err != nil {
					failures.Add(1)
				}
				cancel()
				calls.Add(1)
			}
		})
	}
	return func() {
		isOver.Store(true)
		calling.Wait()
		r.ReportMetric(float64(calls.Load()), "session-calls")
		r.ReportMetric(float64(failures.Load()), "failed-calls")
	}
}

// BenchmarkJobs times the jobs on 1,000 groups with 1,000 bytes of state each. The restore lasts until all have three voters.
func BenchmarkJobs(b *testing.B) {
	for b.Loop() {
		r := newBenchRack(b, "a", "b", "c", "d")
		r.start()
		founders := map[raft.NodeID]string{"a": r.addressOf("a"), "b": r.addressOf("b"), "c": r.addressOf("c")}
		for group := range raft.GroupID(1000) {
			for id := range founders {
				_, err := r.hosts[id].Create(b.Context(), 1+group, founders)
				require.NoError(b, err)
			}
		}
		r.run("groups", "-wait")
		set := filepath.Join(r.dir, "set")
		r.measure("backup-s", func() { r.run("backup", set) })
		stop := r.propose(r.hosts["a"])
		r.measure("retire-s", func() { r.run("retire", "c", "-yes") })
		stop()
		for _, host := range r.hosts {
			require.NoError(b, host.Stop(b.Context()))
		}

		r = newBenchRack(b, "x", "y", "z")
		r.measure("restore-s", func() {
			r.run("restore", set, filepath.Join(r.dir, "x"), "x", r.addressOf("x"))
			r.start()
			r.run("rebalance", "-voters", fmt.Sprint(usualVoters), "-yes")
			r.run("groups", "-wait")
		})
	}
}
