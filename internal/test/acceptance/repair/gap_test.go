package repair_test

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A new history gives no command an index that the lost members may have used.

const gap = raft.Index(1) << 40

// requireStartsOver requires that a reader which has got an entry is told to start over, and gets the next command after that.
func requireStartsOver(c *fixture.Cluster, id raft.NodeID, got raft.Result) {
	c.T.Helper()
	requireStartsOverAfter(c, id, got, gap)
}

func requireStartsOverAfter(c *fixture.Cluster, id raft.NodeID, got raft.Result, gap raft.Index) {
	c.T.Helper()
	next := c.Propose(id, "new")
	require.InDelta(c.T, float64(got.Index+gap), float64(next.Index), 1<<21)
	late, anew := fixture.StartReader(c.T, c.Node(id), got.Index+1), fixture.StartReader(c.T, c.Node(id), c.Status(id).FirstIndex)
	synctest.Wait()
	commands, err := late.Result()
	require.ErrorIs(c.T, err, raft.ErrCompacted)
	require.Empty(c.T, commands)
	require.Equal(c.T, []string{"new"}, anew.Seen())
}

func requireOutcome(c *fixture.Cluster, id raft.NodeID, of raft.Result, want bool) {
	c.T.Helper()
	committed, err := c.Node(id).Resolve(c.T.Context(), of.Index, of.Term)
	require.NoError(c.T, err)
	require.Equal(c.T, want, committed, "entry %d on %s", of.Index, id)
}

func durableDirectories(t *testing.T) fixture.Options {
	options := fixture.Directories(t)
	options.Machine = fixture.DurableMachines(nil).Machine
	return options
}

func TestRecoveryLeavesAGap(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]func(*testing.T) fixture.Options{"volatile": fixture.Directories, "durable": durableDirectories} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, options(t))
				survivor := c.Others(c.Leader())[0]
				kept := c.Propose(c.Leader(), "kept")
				var lost raft.Result
				recoverFrom(c, survivor, func(leader raft.NodeID) {
					c.ProposeMany(leader, 0, 5)
					lost = c.Propose(leader, "lost")
				})
				requireStartsOver(c, survivor, lost)
				if name == "durable" {
					c.DurableMachine(survivor).With(func(m *fixture.DurableMachine) { require.Zero(t, m.Taken+m.Restored, "its state is not copied") })
				}
				c.Join("d")
				require.NoError(t, c.Node(survivor).AddVoter(t.Context(), fixture.Member("d")))
				c.AwaitApplied("kept", "new")
				for _, id := range c.Running() {
					requireOutcome(c, id, kept, true)
					requireOutcome(c, id, lost, false)
				}
			})
		})
	}
}

// commandsIn returns the commands that InspectLog finds.
func commandsIn(t *testing.T, path string, first raft.Index) (commands []string) {
	t.Helper()
	require.NoError(t, raft.InspectLog(path, first, func(e raft.LogEntry) bool {
		if e.Kind == raft.EntryCommand {
			commands = append(commands, string(e.Data))
		}
		return true
	}))
	return commands
}

// The survivor has the last copy of the commands that a reader has yet to get.
func TestRecoverySetsRetainedEntriesAside(t *testing.T) {
	t.Parallel()
	for name, options := range map[string]func(*testing.T) fixture.Options{"volatile": fixture.Directories, "durable": durableDirectories} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 1, options(t))
				var unread raft.Result
				for _, round := range []string{"1", "2"} {
					read := c.Propose(c.Leader(), "read")
					require.NoError(t, c.Node("a").RetainLog(t.Context(), read.Index+1))
					c.Propose("a", "first"+round)
					unread = c.Propose("a", "last"+round)
					c.Stop("a")
					_, err := raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a"})
					require.NoError(t, err)
					c.Start("a")
				}
				c.Propose(c.Leader(), "new")
				files, err := filepath.Glob(filepath.Join(c.ReplicaDir("a"), "snapshots", "*.retained"))
				require.NoError(t, err)
				require.Len(t, files, 2)
				require.Equal(t, []string{"first1", "last1"}, commandsIn(t, files[0], 0))
				require.Equal(t, []string{"last2"}, commandsIn(t, files[1], unread.Index))
				c.Stop("a")
				dir := c.OfflineDir("a")
				require.Equal(t, []string{"first1", "last1", "first2", "last2", "new"}, commandsIn(t, dir, 0))
				visits := 0
				require.NoError(t, raft.InspectLog(dir, 0, func(raft.LogEntry) bool { visits++; return false }))
				require.Equal(t, 1, visits)

				require.NoError(t, os.Truncate(files[0], 100))
				require.ErrorIs(t, raft.InspectLog(dir, 0, func(raft.LogEntry) bool { return true }), raft.ErrCorrupt)
				require.Equal(t, []string{"last2", "new"}, commandsIn(t, dir, unread.Index))
			})
		})
	}
}

// The index of such a state is below that of the new history, and still the log has never had its last commands.
func TestStateOfTheLostHistoryIsRefused(t *testing.T) {
	fixture.PlainOnly(t, "a host gives up all its replicas")
	t.Parallel()
	options := durableDirectories(t)
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, options)
		leader := c.Leader()
		survivor := c.Others(leader)[0]
		var later fixture.DurableState
		recoverFrom(c, survivor, func(leader raft.NodeID) {
			c.ProposeMany(leader, 0, 5)
			c.DurableMachine(leader).With(func(m *fixture.DurableMachine) { later = m.Current })
		})
		machine := c.DurableMachine(survivor)
		c.Stop(survivor)
		machine.With(func(m *fixture.DurableMachine) { m.Current = later })
		_, err := c.FailStart(survivor)
		require.ErrorContains(t, err, "belongs to another node, or has lost data")
		require.Equal(t, later.Commands, machine.Seen())
	})
}

func TestSnapshotsMayComeBackAfterARecovery(t *testing.T) {
	t.Parallel()
	options := fixture.Directories(t)
	options.Configure = fixture.FrequentSnapshots
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, options)
		c.ProposeMany(c.Leader(), 0, 100)
		last := c.Propose("a", "last")
		had := c.Applied("a")
		c.Stop("a")
		snapshots, away := filepath.Join(c.ReplicaDir("a"), "snapshots"), t.TempDir()
		require.NoError(t, errors.Join(os.CopyFS(away, os.DirFS(snapshots)), os.RemoveAll(snapshots)))
		for range 2 {
			_, err := raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a"})
			require.NoError(t, err)
			c.RequireStartFails("a", "a snapshot is missing")
		}
		require.NoError(t, os.CopyFS(snapshots, os.DirFS(away)))
		c.Start("a")
		requireStartsOver(c, c.Leader(), last)
		c.Restart("a")
		c.AwaitApplied(append(had, "new")...)
	})
}

// Without its checkpoint a survivor cannot tell whether a command of a session was acknowledged, refused or repeated.
func TestLostSessionsDecideNoCommand(t *testing.T) {
	t.Parallel()
	for name, isSynced := range map[string]bool{"the state has all": true, "the state lacks a command": false} {
		t.Run(name, func(t *testing.T) {
			options := durableDirectories(t)
			options.Configure = fixture.FrequentSnapshots
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 1, options)
				session := c.Session(c.Leader())
				c.ProposeMany("a", 0, 60)
				require.NoError(t, c.Node("a").Tune(func(config *raft.Config) { config.SnapshotEntries = 1000 }))
				c.Propose("a", "plain")
				var paid raft.Result
				for range 2 {
					var err error
					paid, err = c.ProposeNth("a", session, 1, "pay")
					require.NoError(t, err)
				}
				machine, had := c.DurableMachine("a"), c.Applied("a")
				c.Kill("a")
				if !isSynced {
					machine.Crash()
				}
				checkpoint := filepath.Join(c.ReplicaDir("a"), "snapshots", "checkpoint")
				require.NoError(t, os.Rename(checkpoint, checkpoint+" aside"))
				_, err := raft.RecoverCluster(c.OfflineDir("a"), raft.Member{ID: "a"})
				require.NoError(t, err)
				if !isSynced {
					c.RequireStartFails("a", "only they tell whether to execute")
					require.NoError(t, os.Rename(checkpoint+" aside", checkpoint))
				}
				c.Start("a")
				paid.Index--
				requireStartsOver(c, c.Leader(), paid)
				_, err = c.ProposeNth("a", session, 1, "pay")
				require.Equal(t, isSynced, errors.Is(err, raft.ErrSessionExpired), "%v", err)
				c.AwaitApplied(append(had, "new")...)
			})
		})
	}
}
