package raft_test

import (
	"context"
	"crypto/rand"
	"net"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// memberConfig is the configuration of every member, at every start.
func memberConfig(id raft.NodeID, address, dataDir string) raft.Config {
	config := raft.NewConfig(id, address, map[raft.NodeID]string{"db1": "db1:7000", "db2": "db2:7000", "db3": "db3:7000"})
	config.DataDir, config.Cluster = dataDir, "orders" // another name for each cluster
	return config
}

// serve runs a member until ctx ends or the node fails. Take ctx from signal.NotifyContext, for SIGTERM.
func serve(ctx context.Context, config raft.Config, machine raft.StateMachine, key []byte, adminPort net.Listener) error {
	transport := raft.NewTCPTransport(config.Peers, 500*time.Millisecond, raft.WithKey(key)) // the timeout for reaching a peer
	node, err := raft.NewNode(config, machine, transport)
	if err != nil {
		return err
	}
	handler := admin.Handler(node, admin.Options{AllowChanges: true, AllowRestore: true}) // for loopback, unless you set Token
	go http.Serve(adminPort, http.StripPrefix("/raft", handler))
	context.AfterFunc(ctx, func() { node.Stop(context.Background()) }) // a leader hands over first
	// Start your own service here, in a goroutine. Its calls wait until the node runs.
	return node.Run(context.Background())
}

func TestServeRunsUntilItsContextEnds(t *testing.T) {
	t.Parallel()
	port, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer port.Close()
	peers := freeAddresses("a")
	config := raft.Config{ID: "a", Address: peers["a"], Peers: peers, Storage: raft.NewMemoryStorage(), ElectionTimeout: 50 * time.Millisecond, DiskStallLimit: time.Minute}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	ended := make(chan error, 1)
	go func() { ended <- serve(ctx, config, new(counter), []byte(rand.Text()+rand.Text()), port) }()
	require.Eventually(t, func() bool {
		response, err := http.Get("http://" + port.Addr().String() + "/raft/readyz")
		return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
	}, time.Minute, 10*time.Millisecond)
	cancel()
	require.NoError(t, <-ended)
}

func TestOneConfigurationBootstrapsRejoinsAndGrows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, nodes := raft.NewMemoryNetwork(), map[raft.NodeID]*raft.Node{}
		startEmpty := func(ids ...raft.NodeID) {
			for _, id := range ids {
				config := memberConfig(id, string(id)+":7000", t.TempDir())
				nodes[id] = startInTest(t, config, network)
			}
			time.Sleep(5 * time.Second)
		}
		startEmpty("db1", "db2", "db3")
		_, err := nodes["db3"].Execute(t.Context(), []byte("40"))
		require.NoError(t, err)

		require.NoError(t, nodes["db3"].Stop(t.Context()))
		startEmpty("db3")
		startEmpty("db4", "stranger")
		require.NoError(t, nodes["db1"].EnsureMember(t.Context(), raft.Member{ID: "db4", Address: "db4:7000"}))
		time.Sleep(time.Second)
		require.ErrorContains(t, nodes["stranger"].Status().Readiness(raft.ReadyOptions{}).Err(), "stranger is no member")
		for _, id := range []raft.NodeID{"db3", "db4"} {
			require.NoError(t, nodes[id].Status().Readiness(raft.ReadyOptions{}).Err())
		}
		result, err := nodes["db3"].Execute(t.Context(), []byte("2"))
		require.NoError(t, err)
		require.Equal(t, "42", string(result.Response))
	})
}

// bootstrap is what a program does once its nodes have discovered each other.
func bootstrap(ctx context.Context, node *raft.Node, discovered []raft.Member) error {
	if err := node.Found(ctx, discovered...); err != nil {
		return err
	}
	_, err := node.WaitForLeader(ctx)
	return err
}

func TestDiscoveredNodesBootstrap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, discovered := raft.NewMemoryNetwork(), []raft.Member{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}
		var nodes []*raft.Node
		for _, m := range discovered {
			config := raft.NewConfig(m.ID, m.Address, nil)
			config.Storage = raft.NewMemoryStorage()
			nodes = append(nodes, startInTest(t, config, network))
		}
		for _, node := range nodes {
			require.NoError(t, bootstrap(t.Context(), node, discovered))
			require.Len(t, node.Status().Members, 2)
		}
	})
}

// startInTest runs a node with a counter until the test ends.
func startInTest(t *testing.T, config raft.Config, network *raft.MemoryNetwork) *raft.Node {
	node, err := raft.NewNode(config, new(counter), network.Transport(config.ID))
	require.NoError(t, err)
	require.NoError(t, node.Start(t.Context()))
	t.Cleanup(func() { require.NoError(t, node.Stop(context.Background())) })
	return node
}
