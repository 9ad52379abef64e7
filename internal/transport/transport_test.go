package transport_test

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
	"github.com/raft/raft/rafttest"
)

func TestTransports(t *testing.T) {
	for name, newPair := range map[string]func(*testing.T) (a, b rafttest.Endpoint){
		"Unix": func(t *testing.T) (a, b rafttest.Endpoint) {
			dir := t.TempDir()
			peers := map[raft.NodeID]string{"a": filepath.Join(dir, "a"), "b": filepath.Join(dir, "b")}
			a = rafttest.Endpoint{Transport: newUnixTransport(peers), Local: raft.Local{ID: "a", Address: peers["a"]}}
			b = rafttest.Endpoint{Transport: newUnixTransport(peers), Local: raft.Local{ID: "b", Address: peers["b"]}}
			return a, b
		},
		"Memory": func(*testing.T) (a, b rafttest.Endpoint) {
			network := raft.NewMemoryNetwork()
			a = rafttest.Endpoint{Transport: network.Transport("a"), Local: raft.Local{ID: "a"}}
			b = rafttest.Endpoint{Transport: network.Transport("b"), Local: raft.Local{ID: "b"}}
			return a, b
		},
		"TCP": func(t *testing.T) (a, b rafttest.Endpoint) { return newTCPPair(t, 2*time.Second) },
		"TLS": func(t *testing.T) (a, b rafttest.Endpoint) {
			return newTCPPair(t, 5*time.Second, raft.WithTLS(testenv.TLSConfig(t)))
		},
	} {
		t.Run(name, func(t *testing.T) { rafttest.TestTransport(t, newPair) })
	}
}
