package raft_test

import (
	"testing"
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
	bubble(t, func(t *testing.T) {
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
	bubble(t, func(t *testing.T) {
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

func TestFoundRecognizesItsListAfterRenames(t *testing.T) {
	t.Parallel()
	for _, names := range [][]string{{"", "second", "third"}, {"first", "second", "", "fourth"}} {
		bubble(t, func(t *testing.T) {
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
