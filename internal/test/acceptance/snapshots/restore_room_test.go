package snapshots_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// restoreRows has the leader restore a table of so many percent of a volume. It records the outcome, and reports whether the
// state was replaced.
func (c *volumeCluster) restoreRows(percent int) bool {
	c.T.Helper()
	var rows []string
	restored := map[string]int{}
	for key := range keysFor(percent) {
		rows, restored[fmt.Sprint(key)] = append(rows, row(fmt.Sprint(key), 0)), 0
	}
	var backup bytes.Buffer
	require.NoError(c.T, raft.WriteBackup(&backup, raft.EntryID{Index: 1, Term: 1}, strings.NewReader(strings.Join(rows, "\n"))))
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	leader := c.Node(c.AnyLeader())
	_, err := leader.Restore(ctx, &backup)
	require.NoError(c.T, ctx.Err())
	var unknown *raft.OutcomeUnknownError
	switch {
	case err == nil:
	case errors.As(err, &unknown):
		isCommitted, err := leader.Resolve(ctx, unknown.Index, unknown.Term)
		require.NoError(c.T, err)
		if !isCommitted {
			return false
		}
	default:
		require.ErrorIs(c.T, err, raft.ErrDiskFull)
		c.T.Log(err)
		return false
	}
	c.written = restored
	return true
}

// requireServing requires that the cluster has the expected state, and takes commands without anybody's help.
func (c *volumeCluster) requireServing(ids ...raft.NodeID) {
	c.T.Helper()
	c.Eventually(convergeTime, "that a command is accepted", func() bool { return c.put(c.Leader(), 0) == nil })
	c.putMany(c.Leader(), 5, 20)
	c.requireWritten(ids...)
}

func TestRestoreThatDoesNotFitLeavesTheClusterServing(t *testing.T) {
	t.Parallel()
	for percent, fits := range map[int]bool{5: true, 12: true, 30: false, 60: false, 120: false} {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, fixture.Options{})
				c.putMany("a", 5, 20)
				require.Equal(t, fits, c.restoreRows(percent))
				c.requireServing(c.IDs...)
			})
		})
	}
}

func TestRestoreThatFitsOnlyOnTheLeaderAppendsNothing(t *testing.T) {
	t.Parallel()
	for _, voters := range []int{2, 3} {
		synctest.Test(t, func(t *testing.T) {
			c := startOnVolumes(t, voters, fixture.Options{})
			c.volumes["a"].SetCapacity(64 * volumeBytes)
			c.putMany("a", 5, 20)
			time.Sleep(2 * electionTimeout)
			last := c.Status("a").LastIndex
			require.False(t, c.restoreRows(40))
			require.Equal(t, last, c.Status("a").LastIndex)
			c.requireServing(c.IDs...)
		})
	}
}

// The leader appends pieces that the others cannot take, and cannot compact either.
func TestRestoreForWhichFollowersLoseTheirRoomLeavesTheClusterServing(t *testing.T) {
	t.Parallel()
	for _, percent := range []int{40, 100, 400} {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, fixture.Options{})
				c.putMany("a", 5, 20)
				c.shrinkFollowersUnnoticed()
				require.False(t, c.restoreRows(percent))
				c.requireServing(c.IDs...)
			})
		})
	}
}

// A durable state machine needs no snapshots otherwise. If the followers took the pieces and could not build the
// snapshot, no node could lead.
func TestDurableFollowersKeepRoomForTheSnapshotOfARestore(t *testing.T) {
	fixture.PlainOnly(t, "a shared log keeps segments free for cleaning, and asks for the free space before each write")
	t.Parallel()
	for percent, fits := range map[int]bool{20: true, 48: false} {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, fixture.DurableMachines(nil))
				c.restoreOnLargerLeader(percent)
				c.Eventually(convergeTime, "that a command is accepted", func() bool { return c.put(c.Leader(), 0) == nil })
				require.Equal(t, fits, strings.HasPrefix(c.AwaitEqual()[0], "x"))
			})
		})
	}
}

// restoreOnLargerLeader has a restore a durable state of so many percent of a follower's volume, with any outcome.
func (c *volumeCluster) restoreOnLargerLeader(percent int) {
	c.putMany("a", 5, 20)
	c.shrinkFollowersUnnoticed()
	_, _ = c.Node("a").Restore(fixture.TimeoutContext(c.T), bytes.NewReader(durableBackup(c.T, volumeBytes*percent/100)))
}

// durableBackup returns a backup of a durable state with one command of a size.
func durableBackup(t *testing.T, size int) []byte {
	return writtenBackup(t, 1, fmt.Appendf(nil, `{"Commands":["%s"],"Applied":1}`, strings.Repeat("x", size)))
}

// shrinkFollowersUnnoticed leaves only a with a large volume, right after b and c have told it of theirs. A message
// takes time, so each follower can measure its volume before it has all pieces.
func (c *volumeCluster) shrinkFollowersUnnoticed() {
	c.Network.Bandwidth("a", "b", 100<<20)
	c.Network.Bandwidth("a", "c", 100<<20)
	for _, volume := range c.volumes {
		volume.SetCapacity(64 * volumeBytes)
	}
	time.Sleep(2 * electionTimeout)
	c.volumes["b"].SetCapacity(volumeBytes)
	c.volumes["c"].SetCapacity(volumeBytes)
}

// The pieces fit into the files that the logs have, but their snapshot needs another one.
func TestRestoreIsRefusedWhileFollowersLackInodes(t *testing.T) {
	t.Parallel()
	forEachKind(t, []string{inMemory, durable}, func(t *testing.T, kind string) {
		c := startOnVolumesOf(t, 3, largeVolume, tables(kind))
		c.putMany("a", 5, 20)
		for _, id := range c.IDs[1:] {
			_, inodes := c.volumes[id].Used()
			c.volumes[id].SetInodes(inodes)
		}
		time.Sleep(20 * electionTimeout)
		require.False(t, c.restoreRows(1))
		c.requireWritten(c.IDs...)

		c.volumes["b"].SetInodes(0)
		time.Sleep(2 * electionTimeout)
		require.True(t, c.restoreRows(1))
		c.requireServing("a", "b")
	})
}

// The ways of docs/operations/failures.md#full-disk to shrink the state of a full cluster.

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
							time.Sleep(10 * electionTimeout)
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

func TestClusterWithFiveTimesTheRoomOfItsStateRestoresItsBackup(t *testing.T) {
	t.Parallel()
	percent := 20
	if fixture.IsHosted() { // its log keeps a ninth of so small a volume free, and as much beside a staged backup
		percent = 15
	}
	for _, rounds := range []int{1, 2, 5} {
		t.Run(fmt.Sprint(rounds, " writes of each key"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, fixture.Options{})
				c.putMany("a", keysFor(percent), rounds*keysFor(percent))
				require.True(t, c.restoreRows(percent))
				c.requireServing(c.IDs...)
			})
		})
	}
}
