package repair_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A leader with a damaged snapshot loses its only possible successor. It writes the same snapshot anew, sends that to
// the follower, and does not hand over when the successor returns.
func TestLeaderThatHasRescuedItsSnapshotStays(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, electionTimeout / 2, electionTimeout * 9 / 10} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = -1, 1 }))
			c.Stop("c")
			c.ProposeMany("a", 30, 10)
			time.Sleep(2 * electionTimeout)
			_, err := c.Node("a").TakeSnapshot(t.Context())
			require.NoError(t, err)
			before := c.Status("a")
			c.Corrupt("a", fixture.SnapshotFiles, "command 35")
			c.Start("c")
			time.Sleep(delay)
			c.Stop("b")
			c.Eventually(electionTimeout*3/2, "c to catch up", func() bool { return c.Status("c").LastIndex >= before.LastIndex })
			require.Equal(t, before.SnapshotIndex, c.Status("a").SnapshotIndex)
			c.Start("b")
			time.Sleep(20 * electionTimeout)
			require.Equal(t, before.Term, c.Status("a").Term, "after %v", delay)
		})
	}
}

// startWithLaggard starts three databases. The leader a has a snapshot that c needs, because c is kept away.
func startWithLaggard(t *testing.T, scrubInterval time.Duration, keepAway func(*fixture.Cluster)) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Databases(fixture.Repairing(t, func(config *raft.Config) {
		config.ScrubInterval, config.TrailingEntries = scrubInterval, 1
	}), 1))
	c.MakeLeader("a")
	c.ProposeMany("a", 0, 30)
	time.Sleep(electionTimeout)
	keepAway(c)
	c.ProposeMany("a", 30, 10)
	time.Sleep(2 * electionTimeout)
	_, err := c.Node("a").TakeSnapshot(t.Context())
	require.NoError(t, err)
	return c
}

// A follower that was only cut off reports no trouble, so the handover to it begins before it has caught up.
func TestRescueCancelsAHandoverThatHasBegun(t *testing.T) {
	t.Parallel()
	for write := electionTimeout / 10; write < 3*electionTimeout; write += electionTimeout / 5 {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLaggard(t, -1, func(c *fixture.Cluster) { c.Network.Isolate("c") })
			before := c.Status("a")
			fixture.FlipAt(t, c.NewestFile("a", fixture.SnapshotFiles), 30000)
			c.Database("a").OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, write) })
			c.Network.Heal()
			time.Sleep(electionTimeout / 4)
			c.Stop("b")
			time.Sleep(20 * electionTimeout)
			require.GreaterOrEqual(t, c.Status("c").LastIndex, before.LastIndex)
			require.Equal(t, before.Term, c.Status("a").Term, "with a snapshot that takes %v", write)
		})
	}
}

// No read meets the damage. The handover waits for a successor that is restoring.
func TestRescueWithdrawsAHandoverAfterAScrub(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLaggard(t, electionTimeout, func(c *fixture.Cluster) { c.Stop("c") })
		c.ProposeMany("a", 100, 5)
		c.Start("c")
		c.Database("c").OnRestore(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, 3*electionTimeout) })
		time.Sleep(electionTimeout / 2)
		c.Stop("b")
		time.Sleep(electionTimeout * 3 / 2)
		before := c.Status("a")
		c.Database("a").OnWrite(func(ctx context.Context, _ int) error { return fixture.Sleep(ctx, electionTimeout/5) })
		c.Corrupt("a", fixture.LogFiles, "command 101")
		time.Sleep(12 * electionTimeout)
		require.Greater(t, c.Status("a").SnapshotIndex, before.SnapshotIndex)
		require.Equal(t, before.Term, c.Status("a").Term)
	})
}
