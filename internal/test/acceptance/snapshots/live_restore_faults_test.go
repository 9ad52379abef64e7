package snapshots_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Node.Restore while callers give up, and nodes stop, crash and lose their disks.

func TestRestoreEndsWithItsContext(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.cancel()
		if stage == readingBackup {
			p.resume()
		}
		o := fixture.Receive(t, p.ended, "the outcome")
		if stage == campaigning { // the node has the new state
			require.NoError(t, o.Err)
		} else {
			require.ErrorIs(t, o.Err, context.Canceled)
		}
		p.resume()
		requireLasting(c.Cluster, c.requireAllOrNothing(stage, o))
	})
}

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

func TestRestoreIsAllOrNothingIfItsLeaderCrashes(t *testing.T) {
	atEachStage(t, fixture.Options{}, func(t *testing.T, c *restorable, stage restoreStage, p pausedRestore) {
		p.crash(c, "a")
		o := fixture.Receive(t, p.ended, "the outcome")
		switch {
		case stage == campaigning: // the node had the new state
			require.NoError(t, o.Err)
		case stage >= sendingDecision:
			require.ErrorIs(t, fixture.RequireUnknown(t, o.Err).Cause, raft.ErrStopped)
		default:
			require.ErrorIs(t, o.Err, raft.ErrStopped)
		}
		state := c.requireAllOrNothing(stage, o)
		require.Equal(t, stage >= committingDecision, state == backupCommand)
		c.Propose(c.Leader(), "without a")
		c.Start("a")
		requireLasting(c.Cluster, state, "without a")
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

func TestSurvivorOfARestoreIsRecovered(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		stage    restoreStage
		survivor raft.NodeID
		want     string
	}{
		"with some pieces":    {sendingPieces, "b", ownCommand},
		"with the decision":   {committingDecision, "b", backupCommand},
		"with it committed":   {campaigning, "b", backupCommand},
		"with the snapshot":   {campaigning, "a", backupCommand},
		"alone with decision": {sendingDecision, "a", backupCommand},
	} {
		t.Run(name, func(t *testing.T) {
			forKinds(t, testenv.Size(machineKinds[:1], machineKinds), func(t *testing.T, kind machineKind) {
				c := startRestorable(t, 3, kind, fixture.Directories(t))
				c.pauseRestore(test.stage).crash(c, c.IDs...)
				recoverAlone(c.Cluster, test.survivor)
				requireLasting(c.Cluster, test.want)
				c.Join("d")
				require.NoError(t, c.Node(test.survivor).AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
				c.AwaitApplied(test.want, "afterwards")
				restore(c.Cluster, test.survivor, c.backupOf(0, "another"))
				requireLasting(c.Cluster, "another")
			})
		})
	}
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
