package snapshots_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Scenario Y3.
func TestRetainedEntriesOutlastSnapshotsAndRestarts(t *testing.T) {
	for name, options := range map[string]fixture.Options{
		"in memory": {Configure: fixture.FrequentSnapshots},
		"durable":   fixture.DurableMachines(fixture.FrequentSnapshots),
	} {
		t.Run(name, func(t *testing.T) {
			inFeedCluster(t, 3, options, func(t *testing.T, c *fixture.Cluster) {
				proposeTwice(c, 30)
				c.AwaitEqual()
				from := c.Status("b").AppliedIndex + 1
				require.NoError(t, c.Node("b").RetainLog(t.Context(), from))
				for round := 1; round <= 3; round++ {
					c.Restart("b")
					proposeTwice(c, 40)
					requireFeed(c, "b", from, 40*round)
					c.TakeSnapshot("b")
				}
				c.Restart("b")
				requireFeed(c, "b", from, 120)
				s := c.Status("b")
				require.Equal(t, from, s.FirstIndex)
				require.Equal(t, from, s.RetainedFrom)
				require.Greater(t, c.Status("c").FirstIndex, from, "other members retain nothing")

				require.NoError(t, c.Node("b").RetainLog(t.Context(), from+50))
				require.Equal(t, from+50, c.Status("b").FirstIndex)
				require.ErrorIs(t, c.Node("b").RetainLog(t.Context(), from), raft.ErrCompacted)
				require.Equal(t, from+50, c.Status("b").RetainedFrom)

				require.NoError(t, c.Node("b").RetainLog(t.Context(), 0))
				require.Greater(t, c.Status("b").FirstIndex, s.LastIndex-30)
				c.Restart("b")
				c.Leader()
				require.Zero(t, c.Status("b").RetainedFrom)
			})
		})
	}
}

// Scenario Y3.
func TestRetainLogReturnsOnceItIsDurable(t *testing.T) {
	inFeedCluster(t, 3, fixture.Options{}, func(t *testing.T, c *fixture.Cluster) {
		c.AwaitStored()
		c.Disk("b").Stall()
		soon, cancel := context.WithTimeout(t.Context(), heartbeat)
		defer cancel()
		require.ErrorIs(t, c.Node("b").RetainLog(soon, 1), context.DeadlineExceeded)
		c.Disk("b").Resume()
		require.NoError(t, c.Node("b").RetainLog(t.Context(), 1))
	})
}

// A snapshot that became durable first would leave the repeats before it unknown after a crash.
//
// Scenario Y3.
func TestRepeatsAreDurableBeforeTheSnapshotThatCoversThem(t *testing.T) {
	fixture.PlainOnly(t, "the snapshots of a host stall together with its log")
	inFeedCluster(t, 1, fixture.Options{Configure: func(c *raft.Config) { c.TrailingEntries = 1 }, Ended: fixture.AnyExit}, func(t *testing.T, c *fixture.Cluster) {
		c.ProposeMany("a", 0, 3)
		c.TakeSnapshot("a")
		proposeTwice(c, 1)
		from := c.Status("a").LastIndex + 1
		require.NoError(t, c.Node("a").RetainLog(t.Context(), from))
		c.TakeSnapshot("a")
		proposeTwice(c, 5)
		before := c.Status("a").SnapshotIndex
		c.Disk("a").Stall()
		soon, cancel := context.WithTimeout(t.Context(), heartbeat)
		defer cancel()
		_, err := c.Node("a").TakeSnapshot(soon)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.Equal(t, before, c.Status("a").SnapshotIndex)
		c.Disk("a").Resume()
		c.Eventually(heartbeat, "the snapshot", func() bool { return c.Status("a").SnapshotIndex > before })
	})
}

// Scenario Y3.
func TestRetentionGivesWayBeforeCommandsAreRefused(t *testing.T) {
	for name, restarts := range map[string]bool{"in one run": false, "across restarts": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				lines, logs := observer.New(zap.WarnLevel)
				c := startOnVolumes(t, 3, fixture.Options{Configure: func(c *raft.Config) {
					fixture.FrequentSnapshots(c)
					c.Logger = zap.New(lines)
				}})
				for _, id := range c.IDs {
					require.NoError(t, c.Node(id).RetainLog(t.Context(), 1))
				}
				c.putMany("a", 4, keysFor(15))
				require.Equal(t, raft.Index(1), c.Status("a").FirstIndex)
				for range 12 {
					if restarts {
						c.cutPower(c.IDs...)
						c.Start(c.IDs...)
					}
					c.putMany(c.Leader(), 4, keysFor(10))
				}
				time.Sleep(heartbeat)
				for _, id := range c.IDs {
					require.True(t, c.Status(id).RetentionLost)
					require.ErrorIs(t, c.Node(id).RetainLog(t.Context(), 1), raft.ErrCompacted)
				}
				require.GreaterOrEqual(t, logs.FilterMessage("give up retention").Len(), 3)
				require.Zero(t, logs.FilterMessage("disk is full").Len())

				require.NoError(t, c.Node("a").RetainLog(t.Context(), c.Status("a").LastIndex))
				require.False(t, c.Status("a").RetentionLost)
			})
		})
	}
}
