package raft_test

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// State machines that keep their own state.

// The log is compacted up to what the state machine has synced, and no snapshot is
// taken that nobody needs. After a crash the state machine is given what it has lost,
// and nothing that it has.
func TestDurableStateMachineGoesOnWhereItWas(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, archives(often))
		c.proposeMany(c.leader(), 0, 110)
		c.equal()
		for _, id := range c.ids {
			a, s := c.archive(id), c.status(id)
			a.with(func(a *archive) {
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
			c.archive(id).crash()
			c.archive(id).with(func(a *archive) { had[id] = a.durable.Applied })
		}
		c.start(c.ids...)
		require.Len(t, c.equal(), 110)
		for _, id := range c.ids {
			c.archive(id).with(func(a *archive) {
				require.Less(t, len(a.given), 80)
				for _, index := range a.given {
					require.Greater(t, index, had[id], "it had that")
				}
				require.Zero(t, a.restored)
			})
		}
	})
}

// A follower that lacks what is compacted has a snapshot taken for it.
func TestDurableStateMachineIsSnapshotForAFollower(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, archives(often))
		leader := c.leader()
		away, other := c.others(leader)[0], c.others(leader)[1]
		c.proposeMany(leader, 0, 3)
		c.kill(away)
		c.archive(away).crash()
		time.Sleep(2 * electionTimeout)
		c.proposeMany(leader, 3, 100)
		require.Greater(t, c.status(leader).FirstIndex, raft.Index(50))
		c.start(away)
		require.Len(t, c.equal(), 103)
		require.Equal(t, 1, c.archive(away).restored)
		require.Equal(t, 1, c.archive(leader).taken)
		require.Zero(t, c.archive(other).taken)
		require.NotZero(t, c.status(leader).SnapshotIndex)
		size := c.status(leader).SnapshotBytes
		require.NotZero(t, size)
		c.proposeMany(leader, 103, 50)
		require.Len(t, c.equal(), 153)
		require.Equal(t, 1, c.archive(leader).taken, "it was needed once")
		require.Equal(t, size, c.status(leader).SnapshotBytes)

		c.kill(away)
		c.archive(away).crash()
		c.start(away)
		require.Len(t, c.equal(), 153)
		require.Equal(t, 1, c.archive(away).restored)

		index, err := c.node(leader).TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.status(leader).AppliedIndex, index)
		require.Equal(t, 2, c.archive(leader).taken)
	})
}

// A state machine that has applied what the log does not have belongs to another node,
// or one of the two has lost something.
func TestDurableStateMachineAheadOfTheLogIsRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := archives(often)
		options.ended = anyExit
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 5)
		c.stop("a")
		c.archive("a").with(func(a *archive) { a.present.Applied = 8 })
		c.start("a")
		<-c.node("a").Done()
		require.EqualError(t, c.node("a").Err(), "raft: the state machine of node a has applied entry 8, and its log ends at 7: one of them is another node's, or has lost something")
		c.stop("a")
		c.archive("a").with(func(a *archive) { a.present.Applied, a.applyErr = 7, errVault })
		c.start("a")
		<-c.node("a").Done()
		require.ErrorIs(t, c.node("a").Err(), errVault)
		require.ErrorContains(t, c.node("a").Err(), "raft: the state machine of node a does not say what it has applied: ")
		c.stop("a")
		c.archive("a").with(func(a *archive) { a.applyErr = nil })
		c.start("a")
		c.leader()
	})
}

// A state machine that has lost what the log has not any more cannot be helped.
func TestDurableStateMachineBehindTheLogIsRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := archives(often)
		options.ended = anyExit
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 50)
		first := c.status("a").FirstIndex
		require.Greater(t, first, raft.Index(10))
		c.stop("a")
		c.archive("a").with(func(a *archive) { a.present = archiveState{} })
		c.start("a")
		<-c.node("a").Done()
		require.ErrorContains(t, c.node("a").Err(), "raft: the state machine of node a has lost data: it has applied entry 0, ")
		require.NotErrorIs(t, c.node("a").Err(), raft.ErrCorrupt, "nothing else is damaged")
	})
}

// A state machine that cannot sync, or has synced little, keeps its log long. It is
// asked again later, and goes on applying.
func TestDurableStateMachineThatDoesNotSync(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, archives(often))
		a := c.archive("a")
		a.with(func(a *archive) { a.syncErr = errVault })
		c.proposeMany("a", 0, 100)
		a.with(func(a *archive) { require.Equal(t, 1, a.syncs) })
		require.EqualValues(t, 1, c.status("a").FirstIndex)
		require.Contains(t, c.status("a").Reason, errVault.Error())
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err, "a snapshot needs no sync")
		first := c.status("a").FirstIndex

		a.with(func(a *archive) {
			a.syncErr, a.syncs = nil, 0
			a.says = func(raft.Index) raft.Index { return 10 }
		})
		time.Sleep(time.Minute)
		c.proposeMany("a", 100, 100)
		a.with(func(a *archive) {
			require.Positive(t, a.syncs)
			require.LessOrEqual(t, a.syncs, 5, "once for so many entries")
			require.Len(t, a.present.Commands, 200)
		})
		require.Equal(t, first, c.status("a").FirstIndex, "no more is gone than the snapshot covers")
	})
}

// What was applied before a restart counts too: a node that never runs for long has a short log.
func TestDurableStateMachineThatIsRestartedOften(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, archives(often))
		for i := range 10 {
			c.proposeMany("a", 10*i, 10) // half as many as lead to a sync
			c.stop("a")
			c.start("a")
			c.leader()
		}
		require.Greater(t, c.status("a").FirstIndex, raft.Index(50))
	})
}

// A damaged snapshot does not keep a state machine from starting that needs none.
func TestDurableStateMachineNeedsNoSnapshot(t *testing.T) {
	t.Parallel()
	directory := directories(t)
	bubble(t, func(t *testing.T) {
		options := archives(often)
		options.each = directory.each
		c := startCluster(t, 1, options)
		c.proposeMany("a", 0, 30)
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.proposeMany("a", 30, 60)
		c.stop("a")
		require.Greater(t, c.archive("a").durable.Applied, raft.Index(50))
		flipAt(t, snapshotsIn(t, c.config("a").DataDir)[0], 100)
		c.start("a")
		c.leader()
		require.Len(t, c.applied("a"), 90)
		index, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		require.Equal(t, c.status("a").SnapshotIndex, index)
	})
}

// A damaged snapshot is replaced before the log goes on without it: the next start could not find
// out whether there were sessions.
func TestDurableStateMachineReplacesADamagedSnapshot(t *testing.T) {
	t.Parallel()
	directory := directories(t)
	bubble(t, func(t *testing.T) {
		options := archives(func(config *raft.Config) { config.SnapshotEntries, config.TrailingEntries = 20, 15 })
		options.each = directory.each
		c := startCluster(t, 1, options)
		c.leader()
		c.proposeMany("a", 0, 10) // few enough for all of the log to be kept
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.stop("a")
		flipAt(t, snapshotsIn(t, c.config("a").DataDir)[0], 100)

		c.start("a")
		c.leader()
		c.proposeMany("a", 10, 25)
		c.eventually(soon, "a compacted log", func() bool { return c.status("a").FirstIndex > 1 })
		c.stop("a")
		c.start("a")
		c.leader()
		require.Len(t, c.applied("a"), 35)
	})
}

// The state machine has restored a leader's snapshot, the power failed before that replaced the log, and
// then the snapshot was damaged. That is damage, which Repair can mend, and no mix-up of nodes.
func TestDurableStateMachineAheadByADamagedSnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := archives(nil)
		options.each, options.ended = directories(t).each, anyExit
		c := startCluster(t, 1, options)
		dir, before := c.config("a").DataDir, tempDir(t)
		require.NoError(t, os.CopyFS(before, os.DirFS(dir)))
		c.proposeMany("a", 0, 5)
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.NoError(t, err)
		c.stop("a")
		require.NoError(t, os.CopyFS(before+"/snapshots", os.DirFS(dir+"/snapshots")))
		require.NoError(t, errors.Join(os.RemoveAll(dir), os.Rename(before, dir)))
		flipAt(t, c.newestFile("a", snapshotFiles), 100)
		c.start("a")
		<-c.node("a").Done()
		require.ErrorIs(t, c.node("a").Err(), raft.ErrCorrupt)
		require.ErrorContains(t, c.node("a").Err(), "needs a snapshot")
	})
}
