package raft_test

import (
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// State machines that keep their own state.

// The log is compacted up to the synced index, without a snapshot. After a crash the state machine is given
// exactly the commands that it has lost.
func TestDurableStateMachineGoesOnWhereItWas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, durableMachines(frequentSnapshots))
		c.proposeMany(c.leader(), 0, 110)
		c.awaitEqual()
		for _, id := range c.ids {
			a, s := c.durableMachine(id), c.status(id)
			a.with(func(a *durableMachine) {
				require.Zero(t, a.taken, "snapshots")
				require.Positive(t, a.syncs)
				require.Greater(t, s.FirstIndex, raft.Index(30))
				require.LessOrEqual(t, s.FirstIndex, a.durable.Applied-5+1, "no more than what is durable is gone, but for the trailing entries")
			})
			require.Zero(t, s.SnapshotIndex)
		}
		had := map[raft.NodeID]raft.Index{}
		for _, id := range c.ids {
			c.kill(id)
			c.durableMachine(id).crash()
			c.durableMachine(id).with(func(a *durableMachine) { had[id] = a.durable.Applied })
		}
		c.start(c.ids...)
		require.Len(t, c.awaitEqual(), 110)
		for _, id := range c.ids {
			c.durableMachine(id).with(func(a *durableMachine) {
				require.Less(t, len(a.applied), 80)
				for _, index := range a.applied {
					require.Greater(t, index, had[id], "it had that")
				}
				require.Zero(t, a.restored)
			})
		}
	})
}

// The leader takes a snapshot on demand for a follower that lacks compacted entries.
func TestDurableStateMachineIsSnapshotForAFollower(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, durableMachines(frequentSnapshots))
		leader := c.leader()
		away, other := c.others(leader)[0], c.others(leader)[1]
		c.proposeMany(leader, 0, 3)
		c.kill(away)
		c.durableMachine(away).crash()
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 3, 100)
		require.Greater(t, c.status(leader).FirstIndex, raft.Index(50))
		c.start(away)
		require.Len(t, c.awaitEqual(), 103)
		require.Equal(t, 1, c.durableMachine(away).restored)
		require.Equal(t, 1, c.durableMachine(leader).taken)
		require.Zero(t, c.durableMachine(other).taken)
		require.NotZero(t, c.status(leader).SnapshotIndex)
		size := c.status(leader).SnapshotBytes
		require.NotZero(t, size)
		c.proposeMany(leader, 103, 50)
		require.Len(t, c.awaitEqual(), 153)
		require.Equal(t, 1, c.durableMachine(leader).taken, "it was needed once")
		require.Equal(t, size, c.status(leader).SnapshotBytes)

		c.kill(away)
		c.durableMachine(away).crash()
		c.start(away)
		require.Len(t, c.awaitEqual(), 153)
		require.Equal(t, 1, c.durableMachine(away).restored)

		index, err := c.node(leader).TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.status(leader).AppliedIndex, index)
		require.Equal(t, 2, c.durableMachine(leader).taken)
	})
}

// A state machine that is ahead of the log belongs to another node, or one of the two has lost data.
func TestDurableStateMachineAheadOfTheLogIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := durableMachines(frequentSnapshots)
		options.ended = anyExit
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 5)
		c.stop("a")
		c.durableMachine("a").with(func(a *durableMachine) { a.current.Applied = 8 })
		c.start("a")
		<-c.node("a").Done()
		require.EqualError(t, c.node("a").Err(), "raft: the state machine of node a has applied entry 8, and its log ends at 7: one of them is another node's, or has lost something")
		c.stop("a")
		c.durableMachine("a").with(func(a *durableMachine) { a.current.Applied, a.applyErr = 7, errMachine })
		c.start("a")
		<-c.node("a").Done()
		require.ErrorIs(t, c.node("a").Err(), errMachine)
		require.ErrorContains(t, c.node("a").Err(), "raft: the state machine of node a does not say what it has applied: ")
		c.stop("a")
		c.durableMachine("a").with(func(a *durableMachine) { a.applyErr = nil })
		c.start("a")
		c.leader()
	})
}

// A state machine that has lost entries which the log has compacted cannot catch up.
func TestDurableStateMachineBehindTheLogIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := durableMachines(frequentSnapshots)
		options.ended = anyExit
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 50)
		first := c.status("a").FirstIndex
		require.Greater(t, first, raft.Index(10))
		c.stop("a")
		c.durableMachine("a").with(func(a *durableMachine) { a.current = durableState{} })
		c.start("a")
		<-c.node("a").Done()
		require.ErrorContains(t, c.node("a").Err(), "raft: the state machine of node a has lost data: it has applied entry 0, ")
		require.NotErrorIs(t, c.node("a").Err(), raft.ErrCorrupt, "nothing else is damaged")
	})
}

// If Sync fails or reports a low index, the log is not compacted. The node keeps applying and calls Sync again
// later.
func TestDurableStateMachineThatDoesNotSync(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, durableMachines(frequentSnapshots))
		a := c.durableMachine("a")
		a.with(func(a *durableMachine) { a.syncErr = errMachine })
		c.proposeMany("a", 0, 100)
		a.with(func(a *durableMachine) { require.Equal(t, 1, a.syncs) })
		require.EqualValues(t, 1, c.status("a").FirstIndex)
		require.Contains(t, c.status("a").Reason, errMachine.Error())
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err, "a snapshot needs no sync")
		first := c.status("a").FirstIndex

		a.with(func(a *durableMachine) {
			a.syncErr, a.syncs = nil, 0
			a.syncResult = func(raft.Index) raft.Index { return 10 }
		})
		time.Sleep(time.Minute)
		c.proposeMany("a", 100, 100)
		a.with(func(a *durableMachine) {
			require.Positive(t, a.syncs)
			require.LessOrEqual(t, a.syncs, 5, "once for so many entries")
			require.Len(t, a.current.Commands, 200)
		})
		require.Equal(t, first, c.status("a").FirstIndex, "no more is gone than the snapshot covers")
	})
}

// Entries applied before a restart count towards the next sync, so a node that restarts often still has a short
// log.
func TestDurableStateMachineThatIsRestartedOften(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, durableMachines(frequentSnapshots))
		for i := range 10 {
			c.proposeMany("a", 10*i, 10) // half as many as lead to a sync
			c.stop("a")
			c.start("a")
			c.leader()
		}
		require.Greater(t, c.status("a").FirstIndex, raft.Index(50))
	})
}

// A damaged snapshot does not prevent a start if the state machine does not need it.
func TestDurableStateMachineNeedsNoSnapshot(t *testing.T) {
	t.Parallel()
	directory := directories(t)
	synctest.Test(t, func(t *testing.T) {
		options := durableMachines(frequentSnapshots)
		options.each = directory.each
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 30)
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.proposeMany("a", 30, 60)
		c.stop("a")
		require.Greater(t, c.durableMachine("a").durable.Applied, raft.Index(50))
		flipAt(t, snapshotsIn(t, c.replicaDir("a"))[0], 100)
		c.start("a")
		c.leader()
		require.Len(t, c.applied("a"), 90)
		index, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.status("a").SnapshotIndex, index)
	})
}

// A damaged snapshot is replaced before the log is compacted. Otherwise the next start could not tell whether
// there were sessions.
func TestDurableStateMachineReplacesADamagedSnapshot(t *testing.T) {
	t.Parallel()
	directory := directories(t)
	synctest.Test(t, func(t *testing.T) {
		options := durableMachines(func(config *raft.Config) { config.SnapshotEntries, config.TrailingEntries = 20, 15 })
		options.each = directory.each
		c := startCluster(t, 1, options)
		c.leader()
		c.proposeMany("a", 0, 10) // few enough for all of the log to be kept
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.stop("a")
		flipAt(t, snapshotsIn(t, c.replicaDir("a"))[0], 100)

		c.start("a")
		c.leader()
		c.proposeMany("a", 10, 25)
		c.eventually(convergeTime, "a compacted log", func() bool { return c.status("a").FirstIndex > 1 })
		c.stop("a")
		c.start("a")
		c.leader()
		require.Len(t, c.applied("a"), 35)
	})
}

// The state machine restored a leader's snapshot, the power failed before the log was reset, and then the snapshot
// was damaged. The node reports damage, which Repair can fix, and not a mix-up of nodes.
func TestDurableStateMachineAheadByADamagedSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := durableMachines(nil)
		options.each, options.ended = directories(t).each, anyExit
		c := startCluster(t, 1, options)
		dir, before := c.config("a").DataDir, testenv.TempDir(t)
		require.NoError(t, os.CopyFS(before, os.DirFS(dir)))
		c.proposeMany("a", 0, 5)
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.stop("a")
		require.NoError(t, os.CopyFS(replicaDirIn(before)+"/snapshots", os.DirFS(c.replicaDir("a")+"/snapshots")))
		require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(before, dir)))
		flipAt(t, c.newestFile("a", snapshotFiles), 100)
		c.start("a")
		<-c.node("a").Done()
		require.ErrorIs(t, c.node("a").Err(), raft.ErrCorrupt)
		require.ErrorContains(t, c.node("a").Err(), "needs a snapshot")
	})
}

// A DurableStateMachine is given only durable entries. Otherwise a crash could leave it ahead of the log for good.
func TestDurableStateMachineIsNotAheadOfTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, durableMachines(nil))
		leader := c.leader()
		slow := c.others(leader)[0]
		c.proposeMany(leader, 0, 3)
		c.disk(slow).stall()
		c.proposeMany(leader, 3, 3)
		time.Sleep(heartbeat)
		s := c.status(slow)
		require.Greater(t, s.CommitIndex, s.DurableIndex)
		require.LessOrEqual(t, s.AppliedIndex, s.DurableIndex)
		c.kill(slow)
		c.start(slow)
		c.eventually(convergeTime, "all to be applied", func() bool { return c.status(slow).AppliedIndex == c.status(leader).LastIndex })
		require.Equal(t, c.applied(leader), c.applied(slow), "each once")
	})
}
