package hosts_test

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The state of an earlier replica may be the last copy. The logs of these hosts are compacted, so nothing else has the commands.

const remedy = "mount the data directory"

// unmount restarts hosts together on empty disks. The result restarts them on their own.
func (f *fleet) unmount(ids ...raft.NodeID) (mount func()) {
	f.t.Helper()
	own := map[raft.NodeID]*vfs.Memory{}
	f.stop(ids...)
	for _, id := range ids {
		own[id], f.machines[id].disk = f.machines[id].disk, vfs.NewMemory()
	}
	f.start(ids...)
	return func() {
		f.stop(ids...)
		for _, id := range ids {
			f.machines[id].disk = own[id]
		}
		f.start(ids...)
	}
}

// requireGoesOn requires that group 1 takes a command, and still has the earlier ones.
func (l *ledgers) requireGoesOn(ids ...raft.NodeID) {
	l.t.Helper()
	l.propose(1, "6")
	l.await(1, append(slices.Clip(written), "6"), ids...)
}

// createBesideStates calls Create on hosts without their directories, before they can know that nobody has the group.
func (l *ledgers) createBesideStates(founders ...raft.NodeID) (mount func()) {
	for _, id := range founders {
		l.network.Isolate(id)
	}
	mount = l.unmount(founders...)
	l.createOnAll(1, founders...)
	l.network.Heal()
	time.Sleep(convergeTime)
	return mount
}

func TestInitialMemberWithAStateBootstrapsNothing(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct{ founders, emptied []raft.NodeID }{
		"alone":           {founders: []raft.NodeID{"a"}},
		"all have states": {founders: abc},
		"the last copy":   {founders: abc, emptied: []raft.NodeID{"b", "c"}},
	} {
		t.Run(name, func(t *testing.T) {
			withLedgers(t, len(test.founders), admitAll, func(t *testing.T, l *ledgers) {
				l.begin(1, test.founders...)
				for _, id := range test.emptied {
					l.put(id, 1, nil)
				}
				l.createBesideStates(test.founders...)
				for range 2 {
					require.Empty(t, l.leaderNow(1))
					require.Equal(t, written, l.of("a", 1).Seen())
					require.Contains(t, l.node("a", 1).Status().Reason, remedy)
					require.Error(t, l.unready("a"))
					l.crash("a")
					l.start("a")
					time.Sleep(convergeTime)
				}
			})
		})
	}
}

func TestFoundRefusesAMemberWithAState(t *testing.T) {
	t.Parallel()
	withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, "a", "b")
		l.put("a", 1, nil)
		l.unmount("a", "b")
		l.create("b", 1)
		err := l.create("a", 1).Found(l.context(), fixture.Member("a"), fixture.Member("b"))
		require.ErrorIs(t, err, raft.ErrOtherDisk)
		require.ErrorContains(t, err, remedy)
		require.Equal(t, written, l.of("b", 1).Seen())
	})
}

func TestCreateOfAWitnessDiscardsNoState(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		l.configure = func(c *raft.HostConfig) {
			c.Open = func(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
				_, err := l.open(group, isNew, config)
				config.Witness = true
				return nil, err
			}
		}
		l.network.Isolate("c")
		l.unmount("c")
		l.create("c", 1, abc...)
		require.Equal(t, written, l.of("c", 1).Seen())
	})
}

func TestRemediesForAStateWithoutItsLog(t *testing.T) {
	t.Parallel()
	t.Run("mount the directory", func(t *testing.T) {
		withLedgers(t, 3, nil, func(_ *testing.T, l *ledgers) {
			l.begin(1, abc...)
			l.createBesideStates(abc...)()
			l.requireGoesOn(abc...)
		})
	})
	t.Run("delete the state", func(t *testing.T) {
		withLedgers(t, 3, nil, func(_ *testing.T, l *ledgers) {
			l.begin(1, abc...)
			l.createBesideStates(abc...)
			for _, id := range abc {
				l.stop(id)
				l.put(id, 1, nil)
				l.start(id)
			}
			l.propose(1, "anew")
			l.await(1, []string{"anew"}, abc...)
		})
	})
	t.Run("restore a backup of the state", func(t *testing.T) {
		file := filepath.Join(testenv.TempDir(t), "state.backup")
		withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
			l.begin(1, abc...)
			l.createBesideStates(abc...)
			l.remove("a", 1)
			l.stop("a")
			var backup bytes.Buffer
			state, _ := l.of("a", 1).Snapshot()
			index, _ := l.of("a", 1).AppliedIndex()
			require.NoError(t, raft.WriteBackup(&backup, raft.EntryID{Index: index, Term: 1}, bytes.NewReader(state)))
			require.NoError(t, os.WriteFile(file, backup.Bytes(), 0o600))
			require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, []raft.GroupBackup{{Group: 1, File: file}}))
			l.start("a")
			for _, id := range abc[1:] {
				l.remove(id, 1)
				require.NoError(t, l.leading(1).AddVoter(l.context(), fixture.Member(id)))
			}
			l.requireGoesOn(abc...)
		})
	})
}

// The program bootstraps the group on one host and adds the others, at each start. That host has lost everything.
func TestGroupThatHasBegunAnewDiscardsNoState(t *testing.T) {
	t.Parallel()
	for _, commands := range []int{0, 50} { // with these the new group has passed the index of the state
		withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
			l.begin(1, "a")
			require.NoError(t, l.leading(1).AddVoter(l.context(), fixture.Member("b")))
			l.await(1, written, "b")
			l.put("a", 1, nil)
			l.unmount("a", "b")
			l.create("a", 1, "a")
			l.write(1, commands, []byte("new"))
			l.requireRefuses("b", written)
		})
	}
}

// requireRefuses requires that a host keeps its state when group 1 adds it, and never says that its replica was removed.
func (l *ledgers) requireRefuses(id raft.NodeID, state []string) {
	l.t.Helper()
	require.ErrorContains(l.t, l.leading(1).AddVoter(l.context(), fixture.Member(id)), remedy)
	for range 2 {
		l.eventually("the replica has stopped", func() bool { return l.has(id, 1) && l.node(id, 1).Err() != nil })
		require.ErrorIs(l.t, l.node(id, 1).Err(), raft.ErrOtherDisk)
		require.ErrorContains(l.t, l.node(id, 1).Err(), remedy)
		require.NotEqual(l.t, raft.GroupRemoved, l.overview(id).Groups[0].State, "tools delete such a replica")
		require.Equal(l.t, state, l.of(id, 1).Seen())
		l.stop(id)
		l.start(id)
	}
}

// unreadable is a ledger that cannot tell its index.
type unreadable struct {
	*ledger
	fail func() error
}

func (u unreadable) AppliedIndex() (raft.Index, error) { return 0, u.fail() }

func TestStateOutlivesAFailureToOpenIt(t *testing.T) {
	t.Parallel()
	for name, fail := range map[string]func() error{
		"an error of the database": func() error { return errors.New("database is locked") },
		"an error of the system":   func() error { return &fs.PathError{Op: "open", Path: "LOCK", Err: fs.ErrPermission} },
		"a timeout":                func() error { return context.DeadlineExceeded },
		"a panic":                  func() error { panic(fs.ErrNotExist) },
	} {
		for _, isInOpen := range []bool{true, false} {
			t.Run(name, func(t *testing.T) {
				var fails atomic.Bool
				withLedgers(t, 3, func(c *raft.HostConfig) {
					open := c.Open
					c.Open = func(group raft.GroupID, isNew bool, config *raft.Config) (raft.StateMachine, error) {
						sm, err := open(group, isNew, config)
						switch {
						case isNew || !fails.Load():
							return sm, err
						case isInOpen:
							return nil, fail()
						default:
							return unreadable{sm.(*ledger), fail}, nil
						}
					}
				}, func(t *testing.T, l *ledgers) {
					l.begin(1, abc...)
					l.makeLeader(1, "a")
					fails.Store(true)
					mount := l.unmount("c")
					for _, founders := range [][]raft.NodeID{abc, {"c"}, nil} {
						_, err := l.host("c").Create(l.context(), 1, peers(founders...))
						require.ErrorContains(t, err, "earlier state")
					}
					time.Sleep(convergeTime) // its leader calls
					fails.Store(false)
					mount()
					l.requireGoesOn(abc...)
				})
			})
		}
	}
}

// The first start after a recovery applies the log by itself.
func TestRecoveredReplicaReplacesTheOldStateThatItHasKept(t *testing.T) {
	t.Parallel()
	withLedgers(t, 3, func(c *raft.HostConfig) {
		admitAll(c)
		c.SnapshotEntries, c.TrailingEntries = 0, 0 // c would stop at a snapshot, which may be older than its admission
	}, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		l.put("c", 1, foreignLedger())
		l.setOnOpen(func(_ raft.NodeID, isNew bool, _ *raft.Config) error {
			if isNew {
				return errors.New("interrupted")
			}
			return nil
		})
		l.wipe("c")
		l.eventually("the replica has stopped", func() bool { return l.has("c", 1) && l.node("c", 1).Err() != nil })
		l.stop(abc...)
		l.setOnOpen(nil)
		require.NoError(t, l.recoverHost("c", l.describe("c")))
		l.start("c")
		l.requireGoesOn("c")
	})
}

func TestRestoredGroupReplacesItsOldStateAndStopsNoOther(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	withLedgers(t, 2, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, "a")
		l.begin(2, "a", "b")
		backups, err := l.host("a").Backup(l.context(), dir)
		require.NoError(t, err)
		l.propose(1, "after the backup")
		l.remove("a", 1)
		l.stop("a")
		require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, backups[:1]))
		l.start("a")
		require.Equal(t, written, l.of("a", 1).Seen())
		l.requireGoesOn("a")
		l.propose(2, "6")
		l.await(2, append(slices.Clip(written), "6"), "a", "b")
	})
}

// Nobody has deleted a replica, so the databases are the last copies of the writes since the backup.
func TestRestoredGroupKeepsNewerStates(t *testing.T) {
	t.Parallel()
	dir := testenv.TempDir(t)
	withLedgers(t, 3, nil, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		backups, err := l.host("a").Backup(l.context(), dir)
		require.NoError(t, err)
		l.requireGoesOn(abc...)
		newer := l.of("a", 1).Seen()
		l.stop(abc...)
		for _, id := range abc {
			l.machines[id].disk = vfs.NewMemory()
		}
		require.NoError(t, restoreOn(t.Context(), l.machines["a"].disk, backups))
		l.start(abc...)
		l.eventually("the replica has stopped", func() bool { return l.has("a", 1) && l.node("a", 1).Err() != nil })
		require.ErrorIs(t, l.node("a", 1).Err(), raft.ErrOtherDisk)
		require.ErrorContains(t, l.node("a", 1).Err(), "keeps a newer state")
		require.Equal(t, newer, l.of("a", 1).Seen())

		l.stop("a")
		l.put("a", 1, nil)
		l.start("a")
		l.requireRefuses("b", newer)
	})
}

func TestPlanCountsOnNoReplicaThatHasLostItsState(t *testing.T) {
	t.Parallel()
	for _, configure := range []func(*raft.HostConfig){nil, wholeLogs} {
		planCountsOnNoLostState(t, configure)
	}
}

func planCountsOnNoLostState(t *testing.T, configure func(*raft.HostConfig)) {
	withLedgers(t, 3, configure, func(t *testing.T, l *ledgers) {
		l.begin(1, abc...)
		l.write(1, 20, []byte("more"))
		time.Sleep(convergeTime)
		l.stop(abc...)
		planWith := func(state *ledger) raft.GroupRecovery {
			l.put("b", 1, state)
			l.start("b")
			time.Sleep(electionTimeout)
			l.stop("b")
			plan, err := raft.PlanRecovery(slices.Concat(l.describe("a"), l.describe("b"))...)
			require.NoError(t, err)
			return plan.Groups[0]
		}
		own := l.of("b", 1)
		lost := planWith(nil)
		require.Equal(t, raft.NodeID("a"), lost.Survivor)
		require.Empty(t, lost.Discards)
		require.Contains(t, lost.Warning, "had lost its data")
		require.Equal(t, raft.GroupRecovery{Group: 1, HasMajority: true}, planWith(own))
	})
}
