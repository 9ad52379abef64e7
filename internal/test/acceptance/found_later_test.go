package raft_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A program calls Found at every start, long after the founding.

// foundNamed founds a cluster of three that a leads. Its nodes start with the name that name points to.
func foundNamed(t *testing.T, name *string) *cluster {
	c := waitingNodes(t, 3, clusterOptions{ended: mayBeRemovedOrWiped, configure: func(config *raft.Config) { config.Cluster = *name }}, "a", "b", "c")
	require.NoError(t, c.found("abc"))
	c.makeLeader("a")
	c.propose("a", "first")
	c.awaitEqual()
	return c
}

func TestFoundFailsOnARemovedNodeUntilItIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.eventually(convergeTime, "c to stop", func() bool { return c.node("c").Err() != nil })
		c.restart("c")
		require.ErrorIs(t, c.found("cab"), raft.ErrRemoved)
		require.NoError(t, c.found("abc"))
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("c")))
		require.NoError(t, c.found("cab"))
	})
}

func TestFoundWaitsWhileItsNodeIsBeingAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.wipe("c")
		c.dropEntriesTo("c")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("c")))
		time.Sleep(electionTimeout)
		ended := c.foundLater(timeoutContext(t), "cab")
		time.Sleep(electionTimeout)
		require.Empty(t, ended)
		c.network.Intercept(nil)
		require.NoError(t, <-ended)
	})
}

// The snapshot is older than the addition, so its configuration says nothing about the node.
func TestFoundWaitsOnANewcomerThatHasLostItsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.wipe("c")
		c.snapshotForNewcomer("a")
		c.dropEntriesAfterSnapshot("c")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("c")))
		c.awaitSnapshotOn("c")
		c.network.Isolate("c")
		time.Sleep(2 * electionTimeout)
		ended := c.foundLater(timeoutContext(t), "cab")
		time.Sleep(electionTimeout)
		require.Empty(t, ended)
		c.network.Heal()
		c.network.Intercept(nil)
		require.NoError(t, <-ended)
	})
}

// The snapshot lists the node, and names no disk for it yet.
func TestRemovedNodeKeepsItsDiskWhileItIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = mayBeRemovedOrWiped
		c := waitingNodes(t, 3, options, "a", "b", "c")
		require.NoError(t, c.found("abc"))
		c.makeLeader("a")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.eventually(convergeTime, "c to stop", func() bool { return c.node("c").Err() != nil })
		c.kill("c")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("c")))
		time.Sleep(convergeTime) // until the leader keeps no log for it
		c.snapshotForNewcomer("a")
		c.dropEntriesAfterSnapshot("c")
		c.start("c")
		c.awaitSnapshotOn("c")
		c.restart("c")
		time.Sleep(heartbeat)
		require.NotContains(t, c.node("c").Status().Causes, raft.CauseRepairing)
		c.network.Intercept(nil)
		c.awaitEqual()
		require.Zero(t, c.node("c").Status().Repairs)
	})
}

// snapshotForNewcomer has a leader compact its log, so that a newcomer needs its snapshot.
func (c *cluster) snapshotForNewcomer(id raft.NodeID) {
	c.t.Helper()
	require.NoError(c.t, c.node(id).Tune(func(config *raft.Config) { config.TrailingEntries = 1 }))
	for range 3 {
		c.propose(id, "filler")
	}
	c.takeSnapshot(id)
}

func (c *cluster) dropEntriesAfterSnapshot(id raft.NodeID) {
	var isSent atomic.Bool
	c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		if _, isChunk := message.(*raft.InstallSnapshot); isChunk && to == id {
			isSent.Store(true)
		}
		_, isAppend := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: isAppend && to == id && isSent.Load()}
	})
}

func (c *cluster) awaitSnapshotOn(id raft.NodeID) {
	c.t.Helper()
	c.eventually(convergeTime, "a snapshot to be installed", func() bool { return c.node(id).Status().SnapshotIndex > 0 })
	time.Sleep(heartbeat) // until the log records it
}

func TestFoundRecognizesItsListAfterRenames(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"", "second", "third"}, {"first", "second", "", "fourth"}} {
		synctest.Test(t, func(t *testing.T) {
			name := names[0]
			c := foundNamed(t, &name)
			for _, name = range names[1:] {
				c.restart(c.ids...)
				require.NoError(t, c.found("abc"))
				c.propose(c.leader(), name)
				require.NoError(t, c.found("cab"))
				require.ErrorIs(t, c.found("ab"), raft.ErrWrongCluster)
			}
		})
	}
}
