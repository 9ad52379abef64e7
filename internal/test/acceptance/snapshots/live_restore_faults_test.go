package snapshots_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Node.Restore while callers give up, and nodes stop, crash and lose their disks.

func TestRestoreEndsWithItsNode(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		node, stopped := c.Node("a"), make(chan error)
		go func() { stopped <- node.Stop(context.Background()) }()
		synctest.Wait()
		p.resume()
		require.NoError(t, <-stopped)
		c.Stop("a")
		state := c.requireAllOrNothing(stage, fixture.Receive(t, p.ended, "the outcome"))
		c.Start("a")
		requireLasting(c.Cluster, state)
	})
}

func TestRestoreIsAllOrNothingIfAllNodesCrash(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, c.IDs...)
		c.Start(c.IDs...)
		requireLasting(c.Cluster, c.requireAllOrNothing(stage, fixture.Receive(t, p.ended, "the outcome")))
	})
}

func recoverAlone(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	_, err := raft.RecoverCluster(c.OfflineDir(id), raft.Member{ID: id})
	require.NoError(c.T, err)
	c.Start(id)
}

func TestOthersCompleteARestoreIfItsLeaderCannotReadThePieces(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Options{Ended: fixture.AnyExit})
		p := c.pauseRestore(committingDecision)
		c.Disk("a").FailReads(fixture.ErrDisk)
		p.resume()
		c.AwaitEnd("a")
		require.ErrorIs(t, c.Node("a").Err(), fixture.ErrDisk)
		c.Kill("a")
		require.Equal(t, backupCommand, c.requireAllOrNothing(buildingSnapshot, c.AwaitOutcome(p.ended)))
		c.Disk("a").FailReads(nil)
		c.Start("a")
		requireLasting(c.Cluster, backupCommand)
	})
}

// A recovery gives a decided restore another index, and the caller knows only the first.
func TestRestoreThatARecoveryCompletesIsNotResolvedAsLost(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRestorable(t, 3, plainKind, fixture.Directories(t))
		p := c.pauseRestore(committingDecision)
		p.crash(c, c.IDs...)
		unknown := fixture.RequireUnknown(t, c.AwaitOutcome(p.ended).Err)
		recoverAlone(c.Cluster, "b")
		for range 2 {
			committed, err := c.Node("b").Resolve(fixture.TimeoutContext(t), unknown.Index, unknown.Term)
			require.True(t, committed || errors.Is(err, raft.ErrCompacted), "%v", err)
			c.AwaitApplied(backupCommand)
		}
	})
}
