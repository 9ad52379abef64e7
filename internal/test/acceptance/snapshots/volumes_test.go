package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/store/wal"
	"github.com/raft/raft/internal/test/fixture"
)

// volumeCluster is a cluster whose data directories lie on small volumes in memory.
type volumeCluster struct {
	*fixture.Cluster
	volumes   map[raft.NodeID]*vfs.Memory
	storages  map[raft.NodeID]*store.DiskStorage
	written   map[string]int // the last acknowledged version of each key
	undecided []undecided
	version   int
}

// hostVolume makes a host keep its directory on a volume.
type hostVolume struct {
	raft.Storage
	files vfs.FS
}

func (v hostVolume) FileSystem() vfs.FS { return v.files }

const (
	volumeBytes = 2 << 20
	valueBytes  = 4 << 10
	fillerName  = "filler"

	refusedState = "refused" // a table loses its rows over it
)

// startOnVolumes starts a cluster that a leads. Its nodes forward commands. Its state machines are tables unless the
// options name others.
func startOnVolumes(t *testing.T, n int, options fixture.Options) *volumeCluster {
	return startOnVolumesOf(t, n, volumeBytes, options)
}

// startOnVolumesOf is startOnVolumes for volumes of a size.
func startOnVolumesOf(t *testing.T, n int, size int64, options fixture.Options) *volumeCluster {
	c := &volumeCluster{volumes: map[raft.NodeID]*vfs.Memory{}, storages: map[raft.NodeID]*store.DiskStorage{}, written: map[string]int{}}
	t.Cleanup(func() { // after the nodes have stopped
		for _, storage := range c.storages {
			require.NoError(t, storage.Close())
		}
	})
	if options.Machine == nil {
		options.Machine = func(raft.NodeID) raft.StateMachine { return &table{rows: map[string]string{}} }
	}
	options.Each = func(id raft.NodeID, config *raft.Config) {
		if c.volumes[id] == nil {
			c.volumes[id] = vfs.NewMemory()
			c.volumes[id].SetCapacity(size)
		}
		config.ForwardProposals = true
		if fixture.IsHosted() {
			config.Storage = hostVolume{files: c.volumes[id]}
			config.SegmentBytes = int(min(size/8, 32<<20)) // what the log keeps free does not grow when a test enlarges the volume
			return
		}
		storage, err := store.OpenDiskStorage(c.volumes[id], "data", wal.Options{Prewrite: true, KeepsReserve: true})
		require.NoError(t, err)
		c.storages[id], config.Storage = storage, storage
	}
	c.Cluster = fixture.StartCluster(t, n, options)
	c.MakeLeader("a")
	return c
}

// cutPower ends nodes, and drops what their volumes have not synced.
func (c *volumeCluster) cutPower(ids ...raft.NodeID) {
	for _, id := range ids {
		left := c.volumes[id].CrashClone(vfs.CrashLose, 0)
		c.Kill(id)
		if !fixture.IsHosted() {
			require.NoError(c.T, c.storages[id].Abandon())
		}
		c.volumes[id] = left
		delete(c.storages, id)
	}
}

// fill has another program take the free space of volumes, and waits until their nodes have noticed it.
func (c *volumeCluster) fill(ids ...raft.NodeID) {
	c.T.Helper()
	c.Eventually(convergeTime, "full disks", func() bool {
		for _, id := range ids {
			c.takeFreeSpace(id)
		}
		return !slices.ContainsFunc(ids, func(id raft.NodeID) bool { return !c.isFull(id) || c.Status(id).DiskFreeBytes > 0 })
	})
}

func (c *volumeCluster) takeFreeSpace(id raft.NodeID) {
	volume := c.volumes[id]
	file := c.openOrCreate(id, fillerName)
	size, err := file.Size()
	require.NoError(c.T, err)
	if err := file.Allocate(size + volume.Space("").Free); !errors.Is(err, vfs.ErrNoSpace) { // the node may be faster
		require.NoError(c.T, err)
	}
	require.NoError(c.T, errors.Join(file.Sync(), file.Close(), volume.SyncDir(".")))
}

func (c *volumeCluster) openOrCreate(id raft.NodeID, name string) vfs.File {
	file, err := c.volumes[id].Open(name)
	if err != nil {
		file, err = c.volumes[id].Create(name)
	}
	require.NoError(c.T, err)
	return file
}

// free removes what fill has written.
func (c *volumeCluster) free(ids ...raft.NodeID) {
	for _, id := range ids {
		require.NoError(c.T, c.volumes[id].Remove(fillerName))
	}
}

func (c *volumeCluster) isFull(id raft.NodeID) bool {
	return slices.Contains(c.Status(id).Causes, raft.CauseDiskFull)
}

// awaitCapacity waits until no node reports a full disk.
func (c *volumeCluster) awaitRoom() {
	c.T.Helper()
	c.Eventually(convergeTime, "room on all disks", func() bool { return !slices.ContainsFunc(c.Running(), c.isFull) })
}

func (c *volumeCluster) snapshotFiles(id raft.NodeID) int {
	if fixture.IsHosted() {
		names, _ := c.volumes[id].List(fixture.ReplicaDirIn(fixture.HostDir) + "/snapshots") // the first snapshot makes the directory
		return len(slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".snap") }))
	}
	return len(store.SnapshotsOf(c.storages[id]).Files.List())
}

// submit proposes a command, again while the leader changes. Any error must say that it was not accepted.
func (c *volumeCluster) submit(id raft.NodeID, command string) error {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), convergeTime)
	defer cancel()
	_, err := c.Node(id).Propose(ctx, []byte(command))
	for ; errors.Is(err, raft.ErrNotLeader); _, err = c.Node(id).Propose(ctx, []byte(command)) {
		time.Sleep(heartbeat)
	}
	if err != nil {
		fixture.RequireRefused(c.T, err)
		require.NoError(c.T, ctx.Err(), "the command has waited for too long")
	}
	return err
}

// put gives a key its next version.
func (c *volumeCluster) put(id raft.NodeID, key int) error {
	c.T.Helper()
	c.version++
	err := c.submit(id, row(fmt.Sprint(key), c.version))
	if err == nil {
		c.written[fmt.Sprint(key)] = c.version
	}
	return err
}

// putMany writes the given number of keys in turn, and requires that no command is refused.
func (c *volumeCluster) putMany(id raft.NodeID, keys, commands int) {
	c.T.Helper()
	for i := range commands {
		require.NoError(c.T, c.put(id, i%keys), "command %d", i)
		time.Sleep(time.Millisecond)
	}
}

// requireWritten requires that nodes serve a read which sees the acknowledged commands, and no others.
func (c *volumeCluster) requireWritten(ids ...raft.NodeID) {
	c.T.Helper()
	for _, id := range ids {
		_, err := c.Node(id).Read(fixture.TimeoutContext(c.T), raft.ReadOptions{Retry: true})
		require.NoError(c.T, err, "a read on %s", id)
		got, want := c.Members[id].Machine.(interface{ all() map[string]string }).all(), map[string]string{}
		for _, u := range c.undecided {
			if got[u.key] == row(u.key, u.version) {
				c.written[u.key] = max(c.written[u.key], u.version)
			}
		}
		for key, version := range c.written {
			want[key] = row(key, version)
		}
		require.True(c.T, maps.Equal(want, got), "the state of %s", id)
	}
}

// undecided is a command whose outcome its caller has not learned. Once a read has shown it, it counts as written.
type undecided struct {
	key     string
	version int
}

// row returns the command that sets a key. It has valueBytes bytes.
func row(key string, version int) string {
	return fmt.Sprintf("%s=%0*d", key, valueBytes-len(key)-1, version)
}

// table is a state machine that keeps the last command for each key. A key without a value deletes it.
type table struct {
	mu   sync.Mutex
	rows map[string]string
}

func (m *table) Apply(command []byte) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	key, _, sets := bytes.Cut(command, []byte("="))
	m.rows[string(key)] = string(command)
	if !sets {
		delete(m.rows, string(key))
	}
	return nil, nil
}

func (m *table) Snapshot() ([]byte, error) {
	return []byte(strings.Join(slices.Sorted(maps.Values(m.all())), "\n")), nil
}

func (m *table) Restore(state []byte) error {
	m.mu.Lock()
	clear(m.rows)
	m.mu.Unlock()
	if string(state) == refusedState {
		return fixture.ErrMachine
	}
	for command := range bytes.FieldsSeq(state) {
		_, _ = m.Apply(command)
	}
	return nil
}

func (m *table) all() map[string]string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return maps.Clone(m.rows)
}

// durableTable is a table that outlives its node. Its snapshots begin with its index, after a number sign.
type durableTable struct {
	table
	applied atomic.Uint64
}

func (m *durableTable) ApplyBatch(commands []raft.Command, _ []raft.ApplyResult) {
	for _, command := range commands {
		_, _ = m.Apply(command.Data)
		m.applied.Store(uint64(command.Index))
	}
}

func (m *durableTable) AppliedIndex() (raft.Index, error) { return raft.Index(m.applied.Load()), nil }
func (m *durableTable) Sync() (raft.Index, error)         { return m.AppliedIndex() }

func (m *durableTable) Snapshot() ([]byte, error) {
	rows, err := m.table.Snapshot()
	return fmt.Appendf(nil, "#%d\n%s", m.applied.Load(), rows), err
}

func (m *durableTable) Restore(state []byte) error {
	first, _, _ := bytes.Cut(state, []byte("\n"))
	index, _ := strconv.ParseUint(strings.TrimPrefix(string(first), "#"), 10, 64) // 0 in a backup of rows alone
	m.applied.Store(index)
	return m.table.Restore(state)
}

func (*table) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	time.Sleep(heartbeat) // otherwise goroutines decide whether followers measure a shrunken volume before the first pieces
	return fixture.CheckWith(&table{rows: map[string]string{}}, r)
}

func (*durableTable) CheckBackup(_ context.Context, r io.Reader) (raft.Index, error) {
	return fixture.CheckWith(&durableTable{rows: map[string]string{}}, r)
}

// The kinds of tables.
const (
	inMemory = "in memory"
	durable  = "durable"
)

// tables returns the options of a cluster with a kind of tables.
func tables(kind string) fixture.Options {
	if kind == inMemory {
		return fixture.Options{}
	}
	all := map[raft.NodeID]*durableTable{}
	return fixture.Options{Machine: func(id raft.NodeID) raft.StateMachine {
		if all[id] == nil {
			all[id] = new(durableTable)
			all[id].rows = map[string]string{}
		}
		return all[id]
	}}
}

// forEachKind runs a test in a bubble for each of some kinds of tables.
func forEachKind(t *testing.T, kinds []string, test func(t *testing.T, kind string)) {
	for _, kind := range kinds {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) { test(t, kind) })
		})
	}
}
