package members_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A program calls Found at every start, long after the founding.

// foundNamed founds a cluster of three that a leads. Its nodes start with the name that name points to.
func foundNamed(t *testing.T, name *string) *fixture.Cluster {
	c := fixture.WaitingNodes(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped, Configure: func(config *raft.Config) { config.Cluster = *name }}, "a", "b", "c")
	require.NoError(t, c.Found("abc"))
	c.MakeLeader("a")
	c.Propose("a", "first")
	c.AwaitEqual()
	return c
}

func TestFoundFailsOnARemovedNodeUntilItIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Eventually(convergeTime, "c to stop", func() bool { return c.Node("c").Err() != nil })
		c.Restart("c")
		require.ErrorIs(t, c.Found("cab"), raft.ErrRemoved)
		require.NoError(t, c.Found("abc"))
		require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("c")))
		require.NoError(t, c.Found("cab"))
	})
}

func TestFoundWaitsWhileItsNodeIsBeingAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Wipe("c")
		c.DropEntriesTo("c")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("c")))
		time.Sleep(electionTimeout)
		ended := c.FoundLater(fixture.TimeoutContext(t), "cab")
		time.Sleep(electionTimeout)
		require.Empty(t, ended)
		c.Network.Intercept(nil)
		require.NoError(t, <-ended)
	})
}

// The snapshot is older than the addition, so its configuration says nothing about the node.
func TestFoundWaitsOnANewcomerThatHasLostItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Wipe("c")
		snapshotForNewcomer(c, "a")
		dropEntriesAfterSnapshot(c, "c")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("c")))
		awaitSnapshotOn(c, "c")
		c.Network.Isolate("c")
		time.Sleep(2 * electionTimeout)
		ended := c.FoundLater(fixture.TimeoutContext(t), "cab")
		time.Sleep(electionTimeout)
		require.Empty(t, ended)
		c.Network.Heal()
		c.Network.Intercept(nil)
		require.NoError(t, <-ended)
	})
}

// The snapshot lists the node, and names no disk for it yet.
func TestRemovedNodeKeepsItsDiskWhileItIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Ended = fixture.MayBeRemovedOrWiped
		c := fixture.WaitingNodes(t, 3, options, "a", "b", "c")
		require.NoError(t, c.Found("abc"))
		c.MakeLeader("a")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Eventually(convergeTime, "c to stop", func() bool { return c.Node("c").Err() != nil })
		c.Kill("c")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("c")))
		time.Sleep(convergeTime) // until the leader keeps no log for it
		snapshotForNewcomer(c, "a")
		dropEntriesAfterSnapshot(c, "c")
		c.Start("c")
		awaitSnapshotOn(c, "c")
		c.Restart("c")
		time.Sleep(heartbeat)
		require.NotContains(t, c.Node("c").Status().Causes, raft.CauseRepairing)
		c.Network.Intercept(nil)
		c.AwaitEqual()
		require.Zero(t, c.Node("c").Status().Repairs)
	})
}

// snapshotForNewcomer has a leader compact its log, so that a newcomer needs its snapshot.
func snapshotForNewcomer(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	require.NoError(c.T, c.Node(id).Tune(func(config *raft.Config) { config.TrailingEntries = 1 }))
	for range 3 {
		c.Propose(id, "filler")
	}
	c.TakeSnapshot(id)
}

func dropEntriesAfterSnapshot(c *fixture.Cluster, id raft.NodeID) {
	var isSent atomic.Bool
	c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		if _, isChunk := message.(*raft.InstallSnapshot); isChunk && to == id {
			isSent.Store(true)
		}
		_, isAppend := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: isAppend && to == id && isSent.Load()}
	})
}

func awaitSnapshotOn(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	c.Eventually(convergeTime, "a snapshot to be installed", func() bool { return c.Node(id).Status().SnapshotIndex > 0 })
	time.Sleep(heartbeat) // until the log records it
}

func TestFoundRecognizesItsListAfterRenames(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"", "second", "third"}, {"first", "second", "", "fourth"}} {
		synctest.Test(t, func(t *testing.T) {
			name := names[0]
			c := foundNamed(t, &name)
			for _, name = range names[1:] {
				c.Restart(c.IDs...)
				require.NoError(t, c.Found("abc"))
				c.Propose(c.Leader(), name)
				require.NoError(t, c.Found("cab"))
				require.ErrorIs(t, c.Found("ab"), raft.ErrWrongCluster)
			}
		})
	}
}
