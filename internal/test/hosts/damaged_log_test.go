package hosts_test

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// segments returns the files of a machine's log.
func (f *fleet) segments(id raft.NodeID) map[string][]byte {
	files := f.machines[id].disk.Files()
	maps.DeleteFunc(files, func(name string, _ []byte) bool { return path.Dir(name) != "host" || path.Ext(name) != ".wal" })
	return files
}

// awaitWhole waits until all hosts are ready, and a, b and c are healthy voters of these groups with the same commands.
func (f *fleet) awaitWhole(groups ...raft.GroupID) {
	f.t.Helper()
	for _, id := range abc {
		f.eventually(fmt.Sprint(id, " is whole"), func() bool {
			o := f.overview(id)
			return o.Readiness.Err() == nil && len(o.Groups) == len(groups) && o.Groups[0].State == raft.GroupHealthy
		})
	}
	for _, group := range groups {
		f.eventually("all vote", func() bool { return f.roles(group) == "a:voter b:voter c:voter " })
		require.Contains(f.t, f.awaitEqual(group, abc...), "first")
	}
}

// end stops and deletes all replicas of a group.
func (f *fleet) end(group raft.GroupID) {
	for _, id := range abc {
		require.NoError(f.t, f.node(id, group).Stop(f.context()))
	}
	for _, id := range abc {
		require.NoError(f.t, f.host(id).Delete(f.context(), group))
	}
}

func TestRunningHostRewritesDamagedRecordsAndKeepsItsVotes(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) { c.ScrubInterval = 2 * electionTimeout }} // without Repair
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(3)
		f.stop("c")
		f.flip("a", ".wal", "btch")
		f.eventually("the file is gone", func() bool { return f.segments("a")["host/0000000000000001.wal"] == nil })
		for _, group := range groups {
			f.propose(group, "second")
		}
		f.crash("a")
		f.start("a", "c")
		f.awaitWhole(groups...)
		require.Equal(t, []string{"first", "second"}, f.awaitEqual(1, abc...))
	})
}

func TestHostWithDamagedRecordsChangesNoFileAndGivesNoVoteWithoutALeader(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.stop(abc...)
		f.flip("a", ".wal", "btch")
		damaged := f.segments("a")
		f.start("a", "b")
		time.Sleep(40 * electionTimeout)
		for _, group := range groups {
			require.Empty(t, f.leaderNow(group), "a has voted")
		}
		require.Error(t, f.unready("a"))
		require.Contains(t, f.groupOn("a", 1).Reason, "0000000000000001.wal")
		f.stop("a")
		require.Equal(t, damaged, f.segments("a"))

		f.start("a", "c")
		f.awaitWhole(groups...)
		require.Equal(t, damaged["host/0000000000000001.wal"], f.machines["a"].disk.Files()["host/damaged/0000000000000001.wal"])
	})
}

func TestHostRefusesTheDirectoryOfAnotherWhoseNameIsDamaged(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.stop("a", "b")
		f.flip("a", ".wal", "btch")
		f.machines["b"].disk = f.machines["a"].disk
		require.ErrorContains(t, f.build("b").Start(f.context()), "the directory of host a")
	})
}

func TestReplicaWithoutALeaderStaysDamagedAfterOthersAreRepaired(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.stop("a")
		f.flip("a", ".wal", "btch")
		require.NoError(t, f.node("c", 2).Stop(f.context()))
		f.eventually("group 2 has no leader", func() bool { return f.leaderNow(2) == "" })
		f.start("a")
		f.awaitRepair("a", 1)
		f.crash("a")
		f.start("a")
		time.Sleep(20 * electionTimeout)
		require.Empty(t, f.leaderNow(2), "a has voted")
		f.create("c", 2)
		f.awaitWhole(groups...)
	})
}

func TestDamagedRecordsStopAHostWithoutRepairOrPeers(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		configure func(*raft.HostConfig)
		members   []raft.NodeID
	}{"without Repair": {admitAll, abc}, "without peers": {repairs, abc[:1]}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, options{configure: c.configure}, func(t *testing.T, f *fleet) {
				for _, id := range c.members {
					f.create(id, 1, c.members...)
				}
				f.propose(1, "first")
				f.stop("a")
				f.flip("a", ".wal", "btch")
				damaged := f.segments("a")
				require.ErrorIs(t, f.build("a").Start(f.context()), raft.ErrCorrupt)
				require.Equal(t, damaged, f.segments("a"))
			})
		})
	}
}

func TestRepairOfALogSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	for operation := 1; operation < 90; operation += testenv.Size(7, 1) {
		inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
			groups := f.found(2)
			f.stop("a")
			f.flip("a", ".wal", "btch")
			disk := f.machines["a"].disk
			disk.FailAfter(disk.Operations() + operation)
			_ = f.build("a").Start(f.context()) // the crash may come that early
			time.Sleep(4 * electionTimeout)
			f.crash("a")
			f.start("a")
			f.awaitWhole(groups...)
		})
	}
}

// Each batch in turn is unreadable: the one with a label, a tombstone or a vote.
func TestLossOfAnyBatchIsRepaired(t *testing.T) {
	t.Parallel()
	for batch, isLeft := 0, true; isLeft; batch += testenv.Size(3, 1) {
		inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
			groups := f.found(2)
			f.awaitWhole(groups...)
			f.end(2)
			f.propose(1, "last")
			f.stop("b")
			const name = "host/0000000000000001.wal"
			parts := bytes.SplitAfter(f.segments("b")[name], []byte("btch"))
			if isLeft = batch < len(parts)-1; isLeft {
				require.NoError(t, f.machines["b"].disk.Corrupt(name, int64(len(bytes.Join(parts[:batch+1], nil))), 1))
				f.start("b")
				f.awaitWhole(1)
			}
		})
	}
}

// The host has no Repair at first, so the group has no directory that would tell of it.
func TestOnlyCopyOfAGroupOutlastsTwoRepairsOfTheLog(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.found(1)
		f.create("a", 2, "a")
		f.propose(2, "precious")
		f.options.configure = repairs
		for range 2 {
			f.propose(1, "next")
			f.stop("a")
			f.flip("a", slices.Min(slices.Collect(maps.Keys(f.segments("a")))), "btch")
			f.start("a")
			time.Sleep(40 * electionTimeout)
			f.awaitEqual(1, abc...)
			require.True(t, f.has("a", 2))
			require.ErrorContains(t, f.unready("a"), "group 2")
		}
		require.Contains(t, string(f.machines["a"].disk.Files()["host/damaged/0000000000000001.wal"]), "precious")
	})
}

func TestRepairOfALogWaitsForSpace(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.stop("a")
		disk := f.machines["a"].disk
		used, _ := disk.Used()
		disk.SetCapacity(used)
		f.flip("a", ".wal", "btch")
		f.start("a")
		time.Sleep(40 * electionTimeout)
		require.Contains(t, f.groupOn("a", 1).Reason, "no space")
		disk.SetCapacity(1 << 30)
		f.awaitWhole(groups...)
	})
}
