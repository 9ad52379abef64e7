package snapshots_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

const staggeredEntries = 60

// startStaggered returns three members that have applied one entry less than a snapshot takes.
func startStaggered(t *testing.T) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.SnapshotEntries = staggeredEntries }})
	first := c.Propose(c.Leader(), "first").Index
	c.ProposeMany(c.Leader(), 0, staggeredEntries-1-int(first))
	time.Sleep(4 * fixture.ElectionTimeout)
	require.Equal(t, []raft.Index{0, 0, 0}, snapshotIndexes(c))
	return c
}

func snapshotIndexes(c *fixture.Cluster) []raft.Index {
	return []raft.Index{c.Status("a").SnapshotIndex, c.Status("b").SnapshotIndex, c.Status("c").SnapshotIndex}
}

func TestMembersTakeTheirSnapshotsAtDifferentEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startStaggered(t)
		for range staggeredEntries / 4 {
			c.Propose(c.Leader(), "more")
			time.Sleep(fixture.ElectionTimeout / 2)
		}
		require.Equal(t, []raft.Index{60, 65, 70}, snapshotIndexes(c))
	})
}

func TestMembersTakeTheirSnapshotsInTurnWhenCommandsPause(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startStaggered(t)
		c.Propose(c.Leader(), "last")
		time.Sleep(fixture.ElectionTimeout * 3 / 4)
		for _, want := range [][]raft.Index{{60, 0, 0}, {60, 60, 0}, {60, 60, 60}} {
			require.Equal(t, want, snapshotIndexes(c))
			time.Sleep(fixture.ElectionTimeout)
		}
	})
}
