package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// testCluster is three replicas with HTTP on loopback, whose nodes talk in memory.
type testCluster struct{ members []member }

// awaitLeader waits until one of the members leads and the others follow it.
func awaitLeader(t *testing.T, members []member) (leader member, followers []member) {
	t.Helper()
	await(t, "a leader that the others follow", func() bool {
		leader, followers = member{}, nil
		known := map[raft.NodeID]bool{}
		for _, m := range members {
			s, err := status(m.http)
			require.NoError(t, err)
			known[s.Leader] = true
			if s.Role == raft.Leader.String() {
				leader = m
			} else {
				followers = append(followers, m)
			}
		}
		return leader.id != "" && known[leader.id] && len(known) == 1 && len(followers) == len(members)-1
	})
	return leader, followers
}

// startCluster starts a, b and c. Node a has the default election timeout, and the others have a long one.
func startCluster(t *testing.T) *testCluster {
	t.Helper()
	c, network := new(testCluster), raft.NewMemoryNetwork()
	listeners := map[raft.NodeID]net.Listener{}
	for _, id := range []raft.NodeID{"a", "b", "c"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		listeners[id] = l
		c.members = append(c.members, member{id, string(id), l.Addr().String()})
	}
	logger := zaptest.NewLogger(t, zaptest.Level(zap.WarnLevel))
	dir := t.TempDir()
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	var nodes []*raft.Node
	for id, l := range listeners {
		o := options{members: c.members, data: dir, segment: 4 << 20}
		config := o.config(id)
		config.DiskStallLimit = time.Minute // a busy disk must not change the leader
		if id != "a" {
			config.ElectionTimeout = 2 * time.Second
		}
		if !isFullRun() {
			config.DataDir, config.SegmentBytes, config.Storage = "", 0, raft.NewMemoryStorage()
		}
		config.Logger = logger
		r, err := newReplica(config, o.members, network.Transport(id))
		require.NoError(t, err)
		nodes = append(nodes, r.node)
		running.Go(func() { assert.NoError(t, r.run(ctx, l)) })
	}
	t.Cleanup(func() {
		for _, node := range nodes { // followers first, so that the leader waits for no successor
			if node.Status().Role != raft.Leader {
				assert.NoError(t, node.Stop(ctx))
			}
		}
		cancel()
		running.Wait()
	})
	return c
}

// localOptions returns the options of three nodes in this process, with free ports and a new directory.
func localOptions(t *testing.T) options {
	t.Helper()
	o, err := parseFlags([]string{"-peers", freePeers(t), "-data", t.TempDir()}, io.Discard)
	require.NoError(t, err)
	return o
}

// serveInBackground runs the nodes of this process until stop is called. It
// returns once they serve, or wait to be added.
func serveInBackground(t *testing.T, o options) (out *safeBuffer, stop func()) {
	t.Helper()
	o.segment = 1 << 20 // segments are preallocated, so small ones start faster
	ctx, cancel := context.WithCancel(context.Background())
	out = new(safeBuffer)
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, o, zap.NewNop(), out) }()
	stop = sync.OnceFunc(func() {
		cancel()
		require.NoError(t, <-ended)
	})
	t.Cleanup(stop)
	for _, m := range o.local {
		await(t, "node "+string(m.id), func() bool {
			s, err := status(m.http)
			return err == nil && (o.join || s.Applied > 0 || len(o.local) < len(o.members) && s.Role != "") // a first start needs all
		})
	}
	return out, stop
}

// safeBuffer may be read while it is written.
type safeBuffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (s *safeBuffer) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.Write(p)
}

func (s *safeBuffer) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.b.String()
}

// freePeers returns a value for -peers with unused ports.
func freePeers(t *testing.T) string {
	a := freeAddresses(6)
	return fmt.Sprintf("a=%s=%s,b=%s=%s,c=%s=%s", a[0], a[1], a[2], a[3], a[4], a[5])
}

func freeAddresses(n int) (addresses []string) {
	for range n {
		addresses = append(addresses, testenv.FreeAddresses("any")["any"])
	}
	return addresses
}
