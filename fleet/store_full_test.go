package fleet

import (
	"io/fs"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
)

// refusingVolume is a file system for the database, whose writes fail with the error that a test has set for its host.
type refusingVolume struct {
	vfs.FS
	refusal func() error
}

func (v refusingVolume) GetDiskUsage(string) (vfs.DiskUsage, error) {
	if v.refusal() == syscall.ENOSPC {
		return vfs.DiskUsage{TotalBytes: 1 << 40}, nil
	}
	return vfs.DiskUsage{TotalBytes: 1 << 40, AvailBytes: 1 << 40}, nil
}

func (c *cluster) useRefusingVolumes() (refuse func(raft.NodeID, error)) {
	var refusals sync.Map
	c.fs = func(id raft.NodeID) vfs.FS {
		refusal := func() error { stored, _ := refusals.Load(id); err, _ := stored.(error); return err }
		return refusingVolume{errorfs.Wrap(vfs.Default, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if err := refusal(); err != nil && (op.Kind == errorfs.OpCreate || op.Kind == errorfs.OpFileWrite) {
				return &fs.PathError{Op: "write", Path: op.Path, Err: err}
			}
			return nil
		})), refusal}
	}
	return func(id raft.NodeID, err error) { refusals.Store(id, err) }
}

// applyOrDelete also takes "delete KEY".
func applyOrDelete(tx Tx, command []byte) ([]byte, error) {
	if key, ok := strings.CutPrefix(string(command), "delete "); ok {
		tx.Delete([]byte(key))
		return nil, nil
	}
	return applyCounter(tx, command)
}

// fullVolumes is one way in which they fill up.
type fullVolumes struct {
	set              func(id raft.NodeID, isFull bool)
	canStart, canLog bool // while they are full
}

// test fills one volume, and then all. A busy loop would keep the time of the bubble from passing.
func (v fullVolumes) test(t *testing.T, c *cluster) {
	const keys = 12
	core, logged := observer.New(zap.WarnLevel)
	c.alsoConfigure(func(config *Config) {
		config.Apply, config.Host.Logger = applyOrDelete, zap.New(core)
		config.Host.SegmentBytes, config.Host.SnapshotEntries = 64<<10, 8 // so that the replicas sync
	})
	c.begin(3, 3)
	require.NoError(t, c.host("h1").CreateTable(c.ctx(time.Minute), "old", 1))
	c.addToEach("h1", keys, 1)

	v.set("h1", true)
	c.addToEach("h1", keys, 2)
	c.eventually("the others lead", func() bool { s := c.host("h1").host.Status(); return s.Draining && s.Leading == 0 })
	c.addToEach("h1", keys, 3)
	require.Equal(t, "3", c.get("h1", "k0"))
	require.True(t, operated{c.host("h1")}.Gauges().StoreFull)

	v.set("h2", true)
	v.set("h3", true)
	time.Sleep(2 * time.Second)
	for _, id := range c.running() {
		for _, r := range []Request{add("k0", 1), add("k0"+strings.Repeat(" ", smallDeletion), 1)} {
			_, err := c.host(id).Execute(c.ctx(2*time.Second), r)
			requireNotAccepted(t, err, raft.ErrDiskFull)
		}
		require.Equal(t, "3", c.get(id, "k0"))
	}
	if v.canLog {
		c.execute("h1", Request{Table: "t", Key: []byte("k1"), Data: []byte("delete k1")})
		require.Empty(t, c.get("h2", "k1"))
		require.NoError(t, c.host("h1").DropTable(c.ctx(time.Minute), "old"))
	}
	require.Less(t, logged.Len(), 150, "%v", logged.All())

	if err := c.end("h1"); err != nil {
		require.ErrorIs(t, err, raft.ErrDiskFull)
	}
	if !v.canStart {
		_, err := start(t.Context(), c.config("h1"), c.network.Transport("h1"), c.fs("h1"), c.limits)
		require.ErrorIs(t, err, raft.ErrDiskFull)
		v.set("h1", false)
	}
	c.start("h1")
	require.Equal(t, "3", c.get("h1", "k0"))

	for _, id := range c.running() {
		v.set(id, false)
	}
	require.Equal(t, "4", c.execute("h1", add("k0", 1)))
	c.eventually("no host drains", func() bool {
		return !c.host("h1").host.Status().Draining && !c.host("h2").host.Status().Draining && !c.host("h3").host.Status().Draining
	})
	c.requireTidy("h1")
}

func TestFullVolumesHangNothing(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		refuse := c.useRefusingVolumes()
		set := func(id raft.NodeID, isFull bool) { refuse(id, map[bool]error{true: syscall.ENOSPC}[isFull]) }
		fullVolumes{set: set, canLog: true}.test(t, c)
	})
}

func TestFailedWriteStopsOnlyItsHost(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		refuse := c.useRefusingVolumes()
		c.begin(3, 3)
		refuse("h1", syscall.EIO)
		c.addToEach("h2", 10, 1)
		<-c.host("h1").Done()
		require.ErrorIs(t, c.end("h1"), syscall.EIO)
		c.addToEach("h2", 10, 2)

		refuse("h1", nil)
		c.start("h1")
		c.requireTidy("h1")
		c.stop("h2")
		c.addToEach("h1", 10, 3)
	})
}

func TestFullReplicaThatKnowsNoLeaderTurnsNoCallAway(t *testing.T) {
	parallelBubble(t, 3, func(t *testing.T, c *cluster) {
		refuse := c.useRefusingVolumes()
		c.begin(4, 1)
		holders := c.holders()[c.groupsOf("h1", "t")[0]]
		first, outsider := holders[0], without(c.running(), holders...)[0]
		require.NoError(t, c.host(outsider).Pause(c.ctx(time.Minute), true))
		refuse(first, syscall.ENOSPC)
		c.network.Cut(holders[1], first)
		c.network.Cut(holders[2], first)
		time.Sleep(3 * time.Second)
		require.Equal(t, "1", c.execute(outsider, add(strings.Repeat("k", smallDeletion), 1)))
		refuse(first, nil)
	})
}
