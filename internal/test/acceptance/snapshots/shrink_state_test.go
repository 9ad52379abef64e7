package snapshots_test

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The ways of docs/operations/full-disk.md to shrink the state of a full cluster.

// resize gives a file on each volume a size.
func (c *volumeCluster) resize(name string, size int) {
	for _, id := range c.IDs {
		file := c.openOrCreate(id, name)
		require.NoError(c.T, errors.Join(file.Truncate(int64(size)), file.Sync(), file.Close(), c.volumes[id].SyncDir(".")))
	}
}

// storeTables has durable tables take as much of the volumes as their rows do.
func (c *volumeCluster) storeTables(kind string) {
	if kind != inMemory {
		c.resize("database", len(c.written)*valueBytes)
	}
}

// fillWithState adds keys until the cluster refuses them for good.
func (c *volumeCluster) fillWithState(kind string) {
	c.T.Helper()
	for refusals := 0; refusals < 3; {
		refusals++
		if c.put(c.AnyLeader(), len(c.written)) == nil {
			refusals = 0
		}
		c.storeTables(kind)
		time.Sleep(heartbeat + time.Duration(refusals)*4*electionTimeout) // the leader learns in time who is full
	}
	require.Greater(c.T, len(c.written), keysFor(30))
}

func (c *volumeCluster) restoreRefusedState() error {
	_, err := c.Node(c.AnyLeader()).Restore(fixture.TimeoutContext(c.T), bytes.NewReader(writtenBackup(c.T, 1, []byte(refusedState))))
	return err
}

func TestClusterFullOfStateRestoresASmallBackup(t *testing.T) {
	t.Parallel()
	for kind, percents := range map[string][]int{inMemory: testenv.Size([]int{8}, []int{0, 1, 8}), durable: {0}} {
		for _, percent := range percents {
			for _, restarts := range []bool{false, true} {
				t.Run(fmt.Sprintf("%d percent, restart %t", percent, restarts), func(t *testing.T) {
					forEachKind(t, []string{kind}, func(t *testing.T, kind string) {
						c := startOnVolumes(t, 3, tables(kind))
						c.fillWithState(kind)
						if restarts {
							c.cutPower(c.IDs...)
							c.Start(c.IDs...)
							c.requireWritten(c.AnyLeader())
							fixture.Idle(10 * electionTimeout)
						}
						require.ErrorIs(t, c.restoreRefusedState(), fixture.ErrMachine)
						c.requireWritten(c.AnyLeader())

						require.True(t, c.restoreRows(percent))
						c.storeTables(kind)
						c.awaitRoom()
						c.requireWritten(c.IDs...)
						c.Eventually(convergeTime, "that a larger backup fits in a second step", func() bool { return c.restoreRows(10) })
						c.requireServing(c.IDs...)
					})
				})
			}
		}
	}
}

// Another program has left less space than the state has.
func TestRestoreNeedsNoSpaceForThePresentState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, fixture.Options{})
		c.putMany("a", keysFor(20), keysFor(20))
		c.fill("a")
		c.volumes["a"].SetCapacity(volumeBytes + volumeBytes/4)
		c.resize("other", volumeBytes/20)
		fixture.Idle(10 * electionTimeout)
		require.ErrorIs(t, c.restoreRefusedState(), fixture.ErrMachine)
		c.requireWritten("a")
		require.True(t, c.restoreRows(0))
		c.requireServing("a")
	})
}

func TestBallastLetsAFullClusterDelete(t *testing.T) {
	t.Parallel()
	forEachKind(t, []string{inMemory, durable}, func(t *testing.T, kind string) {
		const ballast = volumeBytes / 20
		c := startOnVolumes(t, 3, tables(kind))
		c.resize("ballast", ballast)
		c.fillWithState(kind)

		c.resize("ballast", 0)
		for key := len(c.written) - 1; key >= keysFor(10); key-- {
			c.Eventually(convergeTime, "that a key is deleted", func() bool { return c.submit(c.AnyLeader(), fmt.Sprint(key)) == nil })
			delete(c.written, fmt.Sprint(key))
		}
		c.storeTables(kind)
		c.requireWritten(c.IDs...)
		for _, id := range c.IDs {
			if kind == inMemory {
				c.TakeSnapshot(id)
			}
		}
		c.resize("ballast", ballast)
		c.putPatiently(keysFor(25), keysFor(100))
		c.requireWritten(c.IDs...)
	})
}
