package fleet

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest"

	"github.com/raft/raft"
	"github.com/raft/raft/admin"
	"github.com/raft/raft/fleet/internal/store"
)

// cluster is a fleet in one process, on a MemoryNetwork. Its hosts are h1, h2 and so on.
type cluster struct {
	t       *testing.T
	dir     string
	network *raft.MemoryNetwork
	peers   map[raft.NodeID]string

	// For the hosts that start from now on.
	configure func(*Config)
	limits    store.Limits
	fs        func(raft.NodeID) vfs.FS

	mu     sync.Mutex // guards what follows
	hosts  map[raft.NodeID]*Fleet
	events []Event
}

// inBubble runs a test in which time costs nothing. The first hosts are the Peers of all.
func inBubble(t *testing.T, first int, test func(t *testing.T, c *cluster)) {
	synctest.Test(t, func(t *testing.T) {
		c := &cluster{
			t: t, dir: quickDir(t), network: raft.NewMemoryNetwork(), peers: map[raft.NodeID]string{}, hosts: map[raft.NodeID]*Fleet{},
			configure: func(*Config) {}, limits: store.DefaultLimits, fs: func(raft.NodeID) vfs.FS { return vfs.Default },
		}
		for _, id := range ids(1, first) {
			c.peers[id] = string(id)
		}
		defer func() { c.stop(c.running()...) }()
		test(t, c)
	})
}

// quickDir is in memory if the system allows that, because no test here depends on a sync.
func quickDir(t *testing.T) string {
	const memory = "/dev/shm"
	if usage, err := vfs.Default.GetDiskUsage(memory); err != nil || usage.AvailBytes < 4<<30 {
		return t.TempDir()
	}
	dir, err := os.MkdirTemp(memory, "fleet-test-")
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() { require.NoError(t, os.RemoveAll(dir)) })
	return dir
}

// ids returns those of the hosts from first to last.
func ids(first, last int) (list []raft.NodeID) {
	for i := first; i <= last; i++ {
		list = append(list, raft.NodeID(fmt.Sprint("h", i)))
	}
	return list
}

const deadAfter = 20 * time.Second

var errNegative = errors.New("the counter would be negative")

// applyCounter takes "KEY AMOUNT", adds to a counter, emits the command, and returns the sum.
func applyCounter(tx Tx, command []byte) ([]byte, error) {
	key, amount, _ := strings.Cut(string(command), " ")
	old, _ := tx.Get([]byte(key))
	a, _ := strconv.Atoi(string(old))
	b, _ := strconv.Atoi(amount)
	sum := []byte(strconv.Itoa(a + b))
	tx.Set([]byte(key), sum)
	tx.Emit(command)
	if a+b < 0 {
		return nil, fmt.Errorf("%s: %w", key, errNegative)
	}
	return sum, nil
}

func queryCounter(r Reader, key []byte) ([]byte, error) { return r.Get(key) }

func (c *cluster) config(id raft.NodeID) Config {
	config := Config{Host: raft.NewConfig(id, string(id), c.peers), Apply: applyCounter, Query: queryCounter, Deliver: c.deliver, DeadAfter: deadAfter}
	config.Host.Cluster, config.Host.DataDir, config.Host.Logger = "test", filepath.Join(c.dir, string(id)), zap.NewNop()
	config.Host.ApplyErrors = []error{errNegative}
	config.Host.HeartbeatInterval, config.Host.ElectionTimeout = 160*time.Millisecond, 500*time.Millisecond // heartbeats are most of a test's work
	if testing.Verbose() && os.Getenv("RAFT_TEST_LOG") != "" {
		config.Host.Logger = zaptest.NewLogger(c.t)
	}
	c.configure(&config)
	return config
}

func (c *cluster) deliver(_ context.Context, events []Event) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.events = append(c.events, events...)
	return nil
}

func (c *cluster) delivered() []Event {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Clone(c.events)
}

func (c *cluster) start(hosts ...raft.NodeID) {
	c.t.Helper()
	for _, id := range hosts {
		f, err := start(c.ctx(time.Minute), c.config(id), c.network.Transport(id), c.fs(id), c.limits)
		require.NoError(c.t, err)
		c.mu.Lock()
		c.hosts[id] = f
		c.mu.Unlock()
	}
}

// host returns nil for one that does not run.
func (c *cluster) host(id raft.NodeID) *Fleet {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.hosts[id]
}

func (c *cluster) running() []raft.NodeID {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Sorted(maps.Keys(c.hosts))
}

func (c *cluster) end(id raft.NodeID) error {
	c.mu.Lock()
	f := c.hosts[id]
	delete(c.hosts, id)
	c.mu.Unlock()
	return f.Stop(c.ctx(time.Minute))
}

func (c *cluster) stop(hosts ...raft.NodeID) {
	c.t.Helper()
	for _, id := range hosts {
		require.NoError(c.t, c.end(id))
	}
}

var errCrash = errors.New("crash")

// crash loses what the databases have not flushed, and lets the hosts hand nothing over.
func (c *cluster) crash(hosts ...raft.NodeID) {
	c.t.Helper()
	for _, id := range hosts {
		c.network.Cut(id, "")
		c.host(id).store().Fail(errCrash)
	}
	for _, id := range hosts {
		require.ErrorIs(c.t, c.end(id), errCrash)
		c.network.Mend(id, "")
	}
}

// wipe crashes hosts, and removes their directories.
func (c *cluster) wipe(hosts ...raft.NodeID) {
	c.t.Helper()
	c.crash(hosts...)
	for _, id := range hosts {
		require.NoError(c.t, os.RemoveAll(filepath.Join(c.dir, string(id))))
	}
}

func (c *cluster) ctx(timeout time.Duration) context.Context {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	c.t.Cleanup(cancel)
	return ctx
}

// await asks a host for the status until that is as wanted.
func (c *cluster) await(id raft.NodeID, isWanted func(Status) bool) (status Status) {
	c.t.Helper()
	for end := time.Now().Add(3 * time.Minute); time.Now().Before(end); time.Sleep(time.Second) {
		if status = c.host(id).Status(c.t.Context()); isWanted(status) {
			return status
		}
	}
	require.Failf(c.t, "the status is not as wanted", "%+v", status)
	return status
}

// settle waits until the fleet has nothing left to do, and lists all hosts that run.
func (c *cluster) settle(id raft.NodeID) Status {
	c.t.Helper()
	return c.await(id, func(s Status) bool {
		return s.Settled && !slices.ContainsFunc(c.running(), func(id raft.NodeID) bool { return hostIn(s, id).ID == "" })
	})
}

func hostIn(s Status, id raft.NodeID) (found admin.FleetHost) {
	for _, h := range s.Hosts {
		if h.ID == id {
			found = h
		}
	}
	return found
}

// begin starts the hosts up to last, and creates the table "t".
func (c *cluster) begin(last, shards int) {
	c.t.Helper()
	c.start(ids(1, last)...)
	c.settle("h1")
	require.NoError(c.t, c.host("h1").CreateTable(c.ctx(time.Minute), "t", shards))
}

// add is a request for the table "t".
func add(key string, amount int) Request {
	return Request{Table: "t", Key: []byte(key), Data: fmt.Append(nil, key, " ", amount)}
}

func (c *cluster) execute(id raft.NodeID, r Request) string {
	c.t.Helper()
	reply, err := c.host(id).Execute(c.ctx(time.Minute), r)
	require.NoError(c.t, err)
	return string(reply)
}

func (c *cluster) get(id raft.NodeID, key string) string {
	c.t.Helper()
	value, err := c.host(id).Query(c.ctx(time.Minute), Request{Table: "t", Key: []byte(key), Data: []byte(key)}, raft.ReadOptions{})
	require.NoError(c.t, err)
	return string(value)
}

// addToEach adds 1 to so many counters, and requires that each then has a sum.
func (c *cluster) addToEach(id raft.NodeID, keys, sum int) {
	c.t.Helper()
	for i := range keys {
		require.Equal(c.t, strconv.Itoa(sum), c.execute(id, add(fmt.Sprint("k", i), 1)))
	}
}
