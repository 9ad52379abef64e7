package hosts_test

import (
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
)

// delayOpen makes Open of a group on c take a time.
func (f *fleet) delayOpen(slow raft.GroupID, by time.Duration) {
	open := f.options.open
	f.options.open = func(id raft.NodeID, group raft.GroupID, config *raft.Config, r *recorder) (raft.StateMachine, error) {
		if id == "c" && group == slow {
			time.Sleep(by)
		}
		if open == nil {
			return r, nil
		}
		return open(id, group, config, r)
	}
}

func TestOlderCopyVotesNowhereBeforeItsSlowestStateIsChecked(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, firstIsDurable(), func(t *testing.T, f *fleet) {
		f.rollBack()
		f.crash("d", "e")
		f.delayOpen(1, 8*electionTimeout)
		f.start("b", "c")
		f.awaitOutdated("c", 2)
		require.Empty(t, f.leaderNow(2))
		f.start("a")
		require.Equal(t, []string{"first", "second"}, f.awaitEqual(2, "a", "b"))
	})
}

func TestOlderCopyOfAHostWithoutPeersLeadsNoGroup(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, firstIsDurable(), func(t *testing.T, f *fleet) {
		for group := range raft.GroupID(2) {
			f.create("c", group+1, "c")
			f.propose(group+1, "first")
		}
		time.Sleep(electionTimeout)
		older := f.machines["c"].disk.CrashClone(vfs.CrashLose, 0)
		f.propose(1, "second")
		f.propose(2, "second")
		term := f.node("c", 2).Status().Term
		f.crash("c")
		f.machines["c"].disk = older
		f.delayOpen(1, 8*electionTimeout)
		f.start("c")
		f.awaitOutdated("c", 2)
		require.Equal(t, term, f.node("c", 2).Status().Term, "it has not campaigned")
	})
}

func TestOpenThatHangsHoldsUpOtherGroupsOnlyForAWhile(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.stop("b", "c")
		f.delayOpen(1, 60*electionTimeout)
		f.start("c")
		time.Sleep(4 * electionTimeout)
		require.NotEmpty(t, f.leaderNow(2))
		f.propose(2, "second")
	})
}

func TestStateThatHasDivergedIsNeitherBackedUpNorRecovered(t *testing.T) {
	t.Parallel()
	version, hasFlaw := "", map[raft.NodeID]*atomic.Bool{"a": {}, "b": {}, "c": {}}
	inTempSite(t, options{
		configure: func(c *raft.HostConfig) { c.CompareInterval, c.ApplicationVersion = 10*electionTimeout, version },
		open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			return flawed{r, hasFlaw[id]}, nil
		},
	}, func(t *testing.T, s *site) {
		s.start(abc...)
		s.found(1)
		hasFlaw["c"].Store(true)
		s.propose(1, "second")
		s.eventually("c knows", func() bool { return slices.Contains(s.groupOn("c", 1).Causes, raft.CauseDiverged) })
		s.stop("c")
		version = "2"
		s.start("c")
		_, err := s.host("c").Backup(s.context(), filepath.Join(s.root, "set"))
		require.ErrorIs(t, err, raft.ErrDiverged)
		require.NoError(t, s.node("c", 1).Stop(s.context()))
		require.Contains(t, s.groupOn("c", 1).Causes, raft.CauseDiverged)

		s.stop(abc...)
		survivor, err := raft.InspectHost(s.context(), s.hostDir("c"))
		require.NoError(t, err)
		plan, err := raft.PlanRecovery(survivor)
		require.NoError(t, err)
		require.Empty(t, plan.Groups[0].Survivor)
	})
}

// Either of two states may be the right one, also after a restart and while the other is away.
func TestSplitStatesAreNeitherBackedUpNorDeleted(t *testing.T) {
	t.Parallel()
	hasFlaw := map[raft.NodeID]*atomic.Bool{"a": {}, "b": {}, "c": {}, "d": {}}
	all := []raft.NodeID{"a", "b", "c", "d"}
	inTempSite(t, options{
		configure: func(c *raft.HostConfig) { c.CompareInterval = 10 * electionTimeout },
		open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
			return flawed{r, hasFlaw[id]}, nil
		},
	}, func(t *testing.T, s *site) {
		isSplit := func(id raft.NodeID) bool {
			found := s.node(id, 1).Status().Comparison
			return found != nil && found.Split
		}
		s.machines["d"] = newMachine("d")
		s.start(all...)
		s.createOnAll(1, all...)
		s.leader(1)
		hasFlaw["b"].Store(true)
		hasFlaw["d"].Store(true)
		s.propose(1, "second")
		s.eventually("a and b know", func() bool { return isSplit("a") && isSplit("b") })
		s.stop(all...)

		var survivors []raft.HostSurvivor
		for _, id := range all[:2] {
			survivor, err := raft.InspectHost(s.context(), s.hostDir(id))
			require.NoError(t, err)
			survivors = append(survivors, survivor)
		}
		plan, err := raft.PlanRecovery(survivors...)
		require.NoError(t, err)
		require.NotEmpty(t, plan.Groups[0].Survivor)
		require.Empty(t, plan.Groups[0].Discards)
		require.Contains(t, plan.Groups[0].Warning, "no majority agrees")

		s.start(all...)
		_, err = s.host("a").Backup(s.context(), filepath.Join(s.root, "set"))
		require.ErrorContains(t, err, "no majority agrees")

		hasFlaw["b"].Store(false)
		s.propose(1, "third")
		s.eventually("a majority agrees", func() bool { return !isSplit("a") })
		_, err = s.host("a").Backup(s.context(), filepath.Join(s.root, "set"))
		require.NoError(t, err)
	})
}

// flawed is a recorder whose checksum can be spoiled.
type flawed struct {
	*recorder
	hasFlaw *atomic.Bool
}

func (m flawed) Checksum() (uint64, error) {
	if m.hasFlaw.Load() {
		return 0, nil
	}
	return fixture.SumOf(m.Seen()), nil
}

// The next leader lists the last one until it has committed an entry itself.
func TestLeaderThatHasRemovedItselfIsNotOpenedAgain(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		leader, sent := f.makeLeader(1, "a"), f.archiveRequestsTo("a")
		own := leader.Status()
		require.NoError(t, leader.RemoveMember(f.context(), "a"))
		<-leader.Done()
		time.Sleep(4 * electionTimeout)
		beat := *sent.all()[slices.IndexFunc(sent.all(), listsMembers)].(*raft.Heartbeat)
		require.Greater(t, beat.Configuration, own.ConfigurationIndex)
		beat.Members = append(slices.Clone(beat.Members), raft.Contact{ID: "a", Incarnation: beat.Disk})
		require.ErrorIs(t, f.deliver("a", &beat), raft.ErrStopped)
		require.Same(t, leader, f.node("a", 1))
		require.NoError(t, f.host("a").Delete(f.context(), 1))
	})
}

func TestHostsThatServeAdoptAStoppedClusterOneAtATime(t *testing.T) {
	t.Parallel()
	for name, configure := range map[string]func(*raft.HostConfig){"the last replica stays empty": nil, "it is admitted": admitAll} {
		t.Run(name, func(t *testing.T) {
			inTempSite(t, options{configure: configure}, func(t *testing.T, s *site) {
				commands := s.runPlain(abc...)
				s.start(abc...)
				for _, id := range abc {
					s.stop(id)
					require.NoError(t, s.adopt(id, 7))
					require.NoError(t, s.adopt(id, 7), "it may be repeated")
					s.start(id)
					time.Sleep(20 * electionTimeout)
					require.Equal(t, id != "a", s.has("c", 7))
				}
				require.Equal(t, commands, s.awaitEqual(7, abc...))
				s.awaitReady(abc...)
				require.Error(t, s.startPlain(s.plainConfig("c", abc...), raft.NewMemoryNetwork().Transport("c")))
			})
		})
	}
}
