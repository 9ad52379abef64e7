package pagecheck

import (
	"context"
	"fmt"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// journal is a state machine that concatenates its commands.
type journal struct {
	delay sync.Mutex // Apply waits while a test holds it
	mu    sync.Mutex // guards text
	text  string
}

func (j *journal) Apply(command []byte) ([]byte, error) {
	j.delay.Lock()
	defer j.delay.Unlock()
	j.mu.Lock()
	defer j.mu.Unlock()
	j.text += string(command)
	return nil, nil
}

func (j *journal) Snapshot() ([]byte, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return []byte(j.text), nil
}

func (j *journal) Restore(snapshot []byte) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.text = string(snapshot)
	return nil
}

func (j *journal) Checksum() (uint64, error) {
	snapshot, err := j.Snapshot()
	return uint64(crc32.ChecksumIEEE(snapshot)), err
}

// cluster is nodes in memory, named db-1 and so on.
type cluster struct {
	t        *testing.T
	network  *raft.MemoryNetwork
	adjust   func(*raft.Config) // may be nil
	nodes    map[string]*raft.Node
	journals map[string]*journal
}

// startCluster returns once db-1 leads.
func startCluster(t *testing.T, count int, adjust func(*raft.Config)) *cluster {
	c := &cluster{t, raft.NewMemoryNetwork(), adjust, map[string]*raft.Node{}, map[string]*journal{}}
	peers := map[raft.NodeID]string{}
	for i := range count {
		id := fmt.Sprint("db-", i+1)
		peers[raft.NodeID(id)] = id + ":7000"
	}
	for id := range peers {
		c.start(string(id), peers)
	}
	eventually(t, "db-1 leads", func() bool {
		leader := c.nodes[string(c.nodes["db-1"].Status().Leader)]
		return leader == c.nodes["db-1"] || leader != nil && leader.TransferLeadership(t.Context(), "db-1") == nil
	})
	return c
}

// start starts a node. Without peers it waits to be added.
func (c *cluster) start(id string, peers map[raft.NodeID]string) {
	config := raft.NewConfig(raft.NodeID(id), id+":7000", peers)
	config.Storage, config.Join = raft.NewMemoryStorage(), peers == nil
	config.ElectionTimeout = time.Second // a starting browser must not cause an election
	if c.adjust != nil {
		c.adjust(&config)
	}
	c.journals[id] = new(journal)
	var machine raft.StateMachine
	if !config.Witness {
		machine = c.journals[id]
	}
	node, err := raft.NewNode(config, machine, c.network.Transport(config.ID))
	require.NoError(c.t, err)
	require.NoError(c.t, node.Start(c.t.Context()))
	c.t.Cleanup(func() { node.Stop(context.Background()) })
	c.nodes[id] = node
}

func (c *cluster) stop(id string) { require.NoError(c.t, c.nodes[id].Stop(c.t.Context())) }

func (c *cluster) propose(command string) raft.Index {
	result, err := c.nodes["db-1"].Propose(c.t.Context(), []byte(command))
	require.NoError(c.t, err)
	return result.Index
}

func (c *cluster) handler(id string, actions ...admin.Action) http.Handler {
	return admin.Handler(c.nodes[id], admin.Options{AllowChanges: true, Actions: actions})
}

// open opens the page of a member, and waits until the cluster is healthy.
func (c *cluster) open(id string, actions ...admin.Action) *tab {
	b := open(c.t, serve(c.t, c.handler(id, actions...).ServeHTTP))
	b.awaitHeadline("Healthy", "")
	return b
}

func serve(t *testing.T, handler http.HandlerFunc) string {
	server := httptest.NewServer(handler)
	t.Cleanup(server.Close)
	return server.URL + "/"
}

func eventually(t *testing.T, what string, condition func() bool) {
	t.Helper()
	require.Eventually(t, condition, timeout, 20*time.Millisecond, what)
}

// roleIn returns the role of a member, or nothing if id names none.
func roleIn(s raft.Status, id string) string {
	for _, m := range s.Members {
		if string(m.ID) == id {
			return m.Role.String()
		}
	}
	return ""
}
