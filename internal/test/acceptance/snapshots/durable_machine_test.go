package snapshots_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// State machines that keep their own state.

// The log is compacted up to the synced index, without a snapshot. After a crash the state machine is given
// exactly the commands that it has lost.
func TestDurableStateMachineGoesOnWhereItWas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.DurableMachines(fixture.FrequentSnapshots))
		c.ProposeMany(c.Leader(), 0, 110)
		c.AwaitEqual()
		for _, id := range c.IDs {
			a, s := c.DurableMachine(id), c.Status(id)
			a.With(func(a *fixture.DurableMachine) {
				require.Zero(t, a.Taken, "snapshots")
				require.Positive(t, a.Syncs)
				require.Greater(t, s.FirstIndex, raft.Index(30))
				require.LessOrEqual(t, s.FirstIndex, a.Durable.Applied-5+1, "no more than what is durable is gone, but for the trailing entries")
			})
			require.Zero(t, s.SnapshotIndex)
		}
		had := map[raft.NodeID]raft.Index{}
		for _, id := range c.IDs {
			c.Kill(id)
			c.DurableMachine(id).Crash()
			c.DurableMachine(id).With(func(a *fixture.DurableMachine) { had[id] = a.Durable.Applied })
		}
		c.Start(c.IDs...)
		require.Len(t, c.AwaitEqual(), 110)
		for _, id := range c.IDs {
			c.DurableMachine(id).With(func(a *fixture.DurableMachine) {
				require.Less(t, len(a.Applied), 80)
				for _, index := range a.Applied {
					require.Greater(t, index, had[id], "it had that")
				}
				require.Zero(t, a.Restored)
			})
		}
	})
}

// A state machine that has lost entries which the log has compacted cannot catch up.
func TestDurableStateMachineBehindTheLogIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.DurableMachines(fixture.FrequentSnapshots)
		options.Ended = fixture.AnyExit
		c := fixture.StartCluster(t, 1, options)
		c.ProposeMany("a", 0, 50)
		first := c.Status("a").FirstIndex
		require.Greater(t, first, raft.Index(10))
		c.Stop("a")
		c.DurableMachine("a").With(func(a *fixture.DurableMachine) { a.Current = fixture.DurableState{} })
		c.Start("a")
		<-c.Node("a").Done()
		require.ErrorContains(t, c.Node("a").Err(), "raft: the state machine of node a has lost data: it has applied entry 0, ")
		require.NotErrorIs(t, c.Node("a").Err(), raft.ErrCorrupt, "nothing else is damaged")
	})
}

// If Sync fails or reports a low index, the log is not compacted. The node keeps applying and calls Sync again
// later.
func TestDurableStateMachineThatDoesNotSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.DurableMachines(fixture.FrequentSnapshots))
		a := c.DurableMachine("a")
		a.With(func(a *fixture.DurableMachine) { a.SyncErr = fixture.ErrMachine })
		c.ProposeMany("a", 0, 100)
		a.With(func(a *fixture.DurableMachine) {
			require.Equal(t, 2, a.Syncs, "after the first command, and for a compaction")
		})
		require.EqualValues(t, 1, c.Status("a").FirstIndex)
		require.Contains(t, c.Status("a").Reason, fixture.ErrMachine.Error())
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err, "a snapshot needs no sync")
		first := c.Status("a").FirstIndex

		a.With(func(a *fixture.DurableMachine) {
			a.SyncErr, a.Syncs = nil, 0
			a.SyncResult = func(raft.Index) raft.Index { return 10 }
		})
		time.Sleep(time.Minute)
		c.ProposeMany("a", 100, 100)
		a.With(func(a *fixture.DurableMachine) {
			require.Positive(t, a.Syncs)
			require.LessOrEqual(t, a.Syncs, 5, "once for so many entries")
			require.Len(t, a.Current.Commands, 200)
		})
		require.Equal(t, first, c.Status("a").FirstIndex, "no more is gone than the snapshot covers")
	})
}

// A damaged snapshot is replaced before the log is compacted. Otherwise the next start could not tell whether
// there were sessions.
func TestDurableStateMachineReplacesADamagedSnapshot(t *testing.T) {
	t.Parallel()
	directory := fixture.Directories(t)
	synctest.Test(t, func(t *testing.T) {
		options := fixture.DurableMachines(func(config *raft.Config) { config.SnapshotEntries, config.TrailingEntries = 20, 15 })
		options.Each = directory.Each
		c := fixture.StartCluster(t, 1, options)
		c.Leader()
		c.ProposeMany("a", 0, 10) // few enough for all of the log to be kept
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		fixture.FlipAt(t, fixture.SnapshotsIn(t, c.ReplicaDir("a"))[0], 100)

		c.Start("a")
		c.Leader()
		c.ProposeMany("a", 10, 25)
		c.Eventually(convergeTime, "a compacted log", func() bool { return c.Status("a").FirstIndex > 1 })
		c.Stop("a")
		c.Start("a")
		c.Leader()
		require.Len(t, c.Applied("a"), 35)
	})
}

// The state machine restored a leader's snapshot, the power failed before the log was reset, and then the snapshot
// was damaged. The node reports damage, which Repair can fix, and not a mix-up of nodes.
func TestDurableStateMachineAheadByADamagedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.DurableMachines(nil)
		options.Each, options.Ended = fixture.Directories(t).Each, fixture.AnyExit
		c := fixture.StartCluster(t, 1, options)
		dir, before := c.Config("a").DataDir, testenv.TempDir(t)
		require.NoError(t, os.CopyFS(before, os.DirFS(dir)))
		c.ProposeMany("a", 0, 5)
		_, err := c.Node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.Stop("a")
		require.NoError(t, os.CopyFS(fixture.ReplicaDirIn(before)+"/snapshots", os.DirFS(c.ReplicaDir("a")+"/snapshots")))
		require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(before, dir)))
		fixture.FlipAt(t, c.NewestFile("a", fixture.SnapshotFiles), 100)
		c.Start("a")
		<-c.Node("a").Done()
		require.ErrorIs(t, c.Node("a").Err(), raft.ErrCorrupt)
		require.ErrorContains(t, c.Node("a").Err(), "needs a snapshot")
	})
}

// The database has flushed amid a restore, and not since.
func TestSyncThatReportsAPartialStateCoversNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.DurableMachines(fixture.FrequentSnapshots))
		c.DurableMachine("a").With(func(a *fixture.DurableMachine) {
			a.SyncResult = func(raft.Index) raft.Index { return raft.PartialState }
		})
		c.ProposeMany("a", 0, 50)
		require.EqualValues(t, 1, c.Status("a").FirstIndex)
	})
}
