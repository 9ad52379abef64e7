//go:build unix

package fleet

import (
	"context"
	"fmt"
	"net"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
)

// onTCP is a fleet with default timeouts on loopback. Its first three hosts are the Peers.
type onTCP struct {
	testing.TB
	name      string
	peers     map[raft.NodeID]string
	listeners map[raft.NodeID]net.Listener
	hosts     []*Fleet
	url       string // of the first host's handler
}

const deadAfterOnTCP = 5 * time.Second

func newOnTCP(tb testing.TB, name string, hosts int) *onTCP {
	c := &onTCP{TB: tb, name: name, peers: map[raft.NodeID]string{}, listeners: map[raft.NodeID]net.Listener{}}
	for i := range 3 {
		c.peers[c.id(i)] = c.listen(c.id(i)).Addr().String()
	}
	for range hosts {
		c.add()
	}
	server := httptest.NewServer(c.hosts[0].Handler(admin.Options{AllowChanges: true, AllowDelete: true, AllowRestore: true}))
	c.Cleanup(server.Close)
	c.url = server.URL
	return c
}

func (c *onTCP) id(i int) raft.NodeID { return raft.NodeID(fmt.Sprint(c.name, i+1)) }

func (c *onTCP) listen(id raft.NodeID) net.Listener {
	if c.listeners[id] == nil {
		listener, err := net.Listen("tcp", "127.0.0.1:0")
		require.NoError(c, err)
		c.listeners[id] = listener
	}
	return c.listeners[id]
}

func (c *onTCP) add() {
	id := c.id(len(c.hosts))
	config := Config{Host: raft.NewConfig(id, c.listen(id).Addr().String(), c.peers), Apply: applyCounter, Query: queryCounter, DeadAfter: deadAfterOnTCP}
	config.Deliver = func(context.Context, []Event) error { return nil }
	config.Host.Cluster, config.Host.DataDir, config.Host.Logger = c.name, filepath.Join(c.TempDir(), "data"), zap.NewNop()
	f, err := Start(c.Context(), config, raft.NewTCPTransport(c.peers, 500*time.Millisecond, raft.WithListener(c.listen(id))))
	require.NoError(c, err)
	c.Cleanup(func() { _ = f.Stop(context.Background()) })
	c.hosts = append(c.hosts, f)
}

func (c *onTCP) await(isWanted func(Status) bool) {
	c.Helper()
	for end := time.Now().Add(20 * time.Minute); ; time.Sleep(500 * time.Millisecond) {
		s := c.hosts[0].Status(c.Context())
		if isWanted(s) {
			return
		}
		require.True(c, time.Now().Before(end), "%+v", s)
	}
}

// settle waits until the fleet has nothing left to do, and lists all its hosts.
func (c *onTCP) settle() {
	c.Helper()
	c.await(func(s Status) bool { return s.Settled && len(s.Hosts) == len(c.hosts) })
}

func buildRaftctl(tb testing.TB) string {
	program := filepath.Join(tb.TempDir(), "raftctl")
	output, err := exec.Command("go", "build", "-o", program, "github.com/raft/raft/cmd/raftctl").CombinedOutput()
	require.NoError(tb, err, "%s", output)
	return program
}

// run gives raftctl one address, and requires an exit code.
func (c *onTCP) run(raftctl string, code int, args ...string) string {
	c.Helper()
	command := exec.CommandContext(c.Context(), raftctl, append(args, "-addr", c.url)...)
	output, _ := command.CombinedOutput()
	require.Equal(c, code, command.ProcessState.ExitCode(), "%v: %s", args, output)
	return string(output)
}

// Hazard: raftctl beside the planner.
func TestRaftctlGoesThroughTheCatalog(t *testing.T) {
	t.Parallel()
	old, other, raftctl, set := newOnTCP(t, "a", 4), newOnTCP(t, "b", 3), buildRaftctl(t), filepath.Join(t.TempDir(), "set")
	old.settle()
	old.run(raftctl, 0, "table", "create", "t", "8")
	_, err := old.hosts[3].Execute(t.Context(), add("k", 7))
	require.NoError(t, err)

	old.run(raftctl, 0, "pause")
	old.add()
	require.Contains(t, old.run(raftctl, 1, "rebalance", "-yes"), "paused")
	require.Empty(t, old.hosts[4].heldGroups())
	old.run(raftctl, 0, "resume")
	old.run(raftctl, 0, "retire", "a2", "-yes")
	old.run(raftctl, 0, "rebalance", "-yes")
	require.Equal(t, "retired", hostIn(old.hosts[0].Status(t.Context()), "a2").State)
	require.Empty(t, old.hosts[1].heldGroups(), "it runs, and the planner does not fill it again")

	old.run(raftctl, 0, "backup", set)
	other.run(raftctl, 0, "restore", set)
	value, err := other.hosts[2].Query(t.Context(), Request{Table: "t", Key: []byte("k"), Data: []byte("k")}, raft.ReadOptions{})
	require.NoError(t, err)
	require.Equal(t, "7", string(value))
	other.run(raftctl, 1, "backup", set) // it would replace the set of another fleet
}
