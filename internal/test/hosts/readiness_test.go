package hosts_test

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Each host loses its disk at the first moment at which the previous one is ready.
//
// Scenario W9.
func TestRollingWipeThatTrustsReadinessLosesNoGroup(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		groups := f.foundIdle(testenv.Size(8, manyGroups))
		for _, group := range groups {
			f.propose(group, "kept")
		}
		f.awaitAsleep(groups, abc...)
		for _, id := range abc {
			f.wipe(id)
			for end := time.Now().Add(time.Minute); f.unready(id) != nil; time.Sleep(heartbeat) {
				require.True(t, time.Now().Before(end), "%v", f.unready(id))
			}
			require.Equal(t, len(groups), f.host(id).Status().Groups)
		}
		for _, group := range groups {
			require.Contains(t, f.awaitEqual(group, abc...), "kept")
		}
	})
}

func TestWipedHostIsNotReadyWhileAPeerDoesNotFindIt(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.sleepOn("a", groups[:1])
		f.sleepOn("b", groups[1:])
		var aFindsIt atomic.Bool
		f.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			_, isAnswer := message.(*raft.ForwardResponse)
			return raft.Verdict{Drop: to == "c" && !isAnswer && (from == "b" || !aFindsIt.Load())}
		})
		f.wipe("c")
		time.Sleep(convergeTime)
		require.EqualError(t, f.unready("c"), "replicas: it is not a member of any group")
		aFindsIt.Store(true)
		time.Sleep(convergeTime)
		require.EqualError(t, f.unready("c"), "replicas: groups on [b] have not contacted it yet")
		f.network.Intercept(nil)
		f.awaitReady("c")
		require.Equal(t, "1:healthy 2:healthy ", f.states("c"))
	})
}

func TestWipedHostIsNotReadyWhileItIsCutOffFromAPeer(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.sleepOn("a", groups[:1])
		f.sleepOn("b", groups[1:])
		f.network.Intercept(func(from, to raft.NodeID, _ any) raft.Verdict {
			return raft.Verdict{Drop: from != "a" && to != "a"}
		})
		f.wipe("c")
		for range 2 * convergeTime / heartbeat {
			require.Error(t, f.unready("c"))
			time.Sleep(heartbeat)
		}
		require.ErrorContains(t, f.unready("c"), "replicas: groups on [b] have not contacted it yet")
		f.network.Intercept(nil)
		f.awaitReady("c")
		require.Equal(t, 2, f.host("c").Status().Groups)
		f.stop("b")
		time.Sleep(convergeTime)
		require.NoError(t, f.unready("c"), "b has called it before")
	})
}

func TestWipedHostIsNotReadyWhileAGroupDoesNotAdmitIt(t *testing.T) {
	t.Parallel()
	o := options{configure: admitAll, open: func(_ raft.NodeID, group raft.GroupID, c *raft.Config, r *recorder) (raft.StateMachine, error) {
		if group > 1 {
			c.Admit = func(context.Context, raft.JoinRequest) error { return errors.New("no") }
		}
		return r, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(3))
		f.wipe("c")
		f.create("c", 3, abc...)
		time.Sleep(2 * convergeTime)
		require.ErrorContains(t, f.unready("c"), "member: 2 groups")
	})
}

// Its admission comes so late that its peers do not announce the group any more, and takes a while to commit.
func TestWipedHostIsNotReadyBeforeItVotes(t *testing.T) {
	t.Parallel()
	var admits atomic.Bool
	admitLater := func(c *raft.HostConfig) {
		c.Admit = func(context.Context, raft.JoinRequest) error {
			if !admits.Load() {
				return raft.ErrNotAccepted
			}
			return nil
		}
	}
	inBubble(t, 3, options{configure: admitLater}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.slowDisk("b", heartbeat)
		f.wipe("c")
		time.Sleep(12 * electionTimeout)
		admits.Store(true)
		f.awaitReady("c")
		require.Equal(t, "a:voter b:voter c:voter ", f.roles(1))
	})
}

// The group is younger than the host, and the replica gets no answer when it asks for the repair.
func TestReplicaThatHasGivenUpItsVoteIsNotJoining(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		time.Sleep(convergeTime)
		groups := f.found(2)
		f.propose(2, "the victim")
		f.propose(2, "later")
		f.sleepOn("a", groups)
		f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			r, isAnswer := message.(*raft.ForwardResponse)
			return raft.Verdict{Drop: isAnswer && to == "c" && len(r.Payload) > 60} // a ticket is longer than the answer to a pulse
		})
		f.flip("c", ".wal", "the victim")
		f.eventually("the leader consents", func() bool { return f.roles(2) == "a:voter b:voter c:learner " })
		time.Sleep(2 * electionTimeout)
		require.ErrorContains(t, f.unready("c"), "voter: group 2")
	})
}

// The group is younger than the host, and the replica cannot keep working until a leader consents.
func TestReplicaBetweenTwoDisksIsNotJoining(t *testing.T) {
	t.Parallel()
	noScrubs := func(c *raft.HostConfig) {
		repairs(c)
		c.ScrubInterval, c.LogCacheBytes = -1, 1
		c.Admit = func(context.Context, raft.JoinRequest) error { return raft.ErrNotAccepted }
	}
	slowly := func(_ raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		r.before = func(command []byte) {
			if string(command) == "slow" {
				time.Sleep(electionTimeout)
			}
		}
		return r, nil
	}
	inBubble(t, 4, options{configure: noScrubs, open: slowly}, func(t *testing.T, f *fleet) {
		time.Sleep(convergeTime)
		f.found(1)
		n := f.create("c", 2, "c")
		f.propose(2, "first")
		f.awaitReady("c")
		for _, command := range []string{"slow", "the victim", "later"} {
			n.ProposeAsync([]byte(command), nil)
			time.Sleep(heartbeat / 2)
		}
		f.flip("c", ".wal", "the victim") // before it is applied, so no snapshot can take its place
		f.eventually("c leaves its disk", func() bool { return slices.Contains(f.node("c", 2).Status().Causes, raft.CauseRepairing) })
		require.ErrorContains(t, f.unready("c"), "node: group 2")
	})
}

func TestHostThatLacksAMemberIsNotReady(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.awaitReady("c")
		f.remove("c", 2)
		for range 100 {
			require.ErrorContains(t, f.unready("c"), "the first of group 2")
			time.Sleep(heartbeat)
		}
		require.NoError(t, f.leading(2).EnsureMember(f.context(), fixture.Member("c")))
		f.awaitReady("c")
	})
}

func TestHostStaysReadyWhenItDeletesARemovedReplica(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.awaitReady("c")
		require.NoError(t, f.leading(2).RemoveMember(f.context(), "c"))
		f.eventually("c learns of it", func() bool { return f.states("c") == "2:removed 1:healthy " })
		f.remove("c", 2)
		require.NoError(t, f.unready("c"))
	})
}

func TestReplicaThatMissedItsRemovalFindsOut(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		f.stop("c")
		require.NoError(t, f.leading(2).RemoveMember(f.context(), "c"))
		time.Sleep(convergeTime)
		f.start("c")
		f.awaitReady("c")
		f.remove("c", 2)
		f.awaitReady("c")
	})
}

func TestHostStaysReadyWhileItGainsGroups(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.create("a", 9, "a")
		f.found(1)
		f.awaitReady(abc...)
		f.slowDisks(10 * time.Millisecond)
		ctx, added, leader := f.context(), make(chan error, 1), f.leading(9)
		go func() { added <- leader.AddVoter(ctx, fixture.Member("c")) }()
		for _, id := range abc {
			f.create(id, 2, abc...)
		}
		f.eventually("c has all groups", func() bool {
			require.NoError(t, f.unready("c"))
			return f.states("c") == "1:healthy 2:healthy 9:healthy "
		})
		require.NoError(t, <-added)
		f.network.Isolate("c")
		time.Sleep(4 * electionTimeout)
		require.ErrorContains(t, f.unready("c"), "leader: 3 groups")
	})
}

func TestHostIsNotReadyBeforeItsStartOrAfterItsStop(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{})
		h := f.build("a")
		require.EqualError(t, f.unready("a"), "host: it is starting")
		require.NoError(t, h.Start(f.context()))
		f.create("a", 1, "a")
		f.awaitReady("a")
		require.NoError(t, h.Stop(f.context()))
		require.ErrorContains(t, f.unready("a"), "host: it is stopping, or has stopped")
	})
}

func TestFormerMemberIsNeitherAwaitedNorMissed(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
		require.NoError(t, f.leading(1).RemoveMember(f.context(), "b"))
		f.remove("b", 1)
		f.stop("c")
		f.start("c")
		f.awaitReady("c")
		require.Equal(t, []raft.HostPeer{{ID: "c"}, {ID: "d"}}, f.host("a").Status().Peers)
	})
}

func TestReplicaThatTurnsOutToReplaceAnotherIsNotJoining(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitNone}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.network.Isolate("c")
		f.wipe("c")
		time.Sleep(4 * electionTimeout)
		f.create("c", 1, abc...)
		require.Equal(t, "1:joining ", f.states("c"))
		f.network.Heal()
		time.Sleep(4 * electionTimeout)
		require.Equal(t, "1:leaderless ", f.states("c"))
	})
}

func TestNewVoterThatAppliesNothingIsNotJoining(t *testing.T) {
	t.Parallel()
	var release chan struct{} // made in the bubble
	o := options{open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if id == "d" {
			r.before = func([]byte) { <-release }
		}
		return r, nil
	}}
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		release = make(chan struct{})
		defer close(release)
		f.found(1)
		_, err := f.leading(1).ChangeMembers(f.context(), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: fixture.UpdateTo("d", raft.Voter).Member})
		require.NoError(t, err)
		time.Sleep(42 * electionTimeout) // a state machine counts as stalled after 40
		require.Equal(t, "1:unready ", f.states("d"))
	})
}

func TestUnfinishedFoundingHoldsUpNoRollingUpdate(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		f.create("c", 2, abc...)
		f.stop("c")
		f.start("c")
		f.awaitReady("c")
		require.Equal(t, "2:joining 1:healthy ", f.states("c"))
	})
}

func TestRenamedHostIsNotReadyWithoutTheReplicasThatItRefuses(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		f.options.configure = func(c *raft.HostConfig) { admitAll(c); c.Cluster = "renamed" }
		f.stop("a")
		f.start("a")
		f.awaitReady("a")
		f.sleepOn("a", groups[:1])
		f.sleepOn("b", groups[1:])
		f.wipe("c")
		time.Sleep(2 * convergeTime)
		require.ErrorContains(t, f.unready("c"), "the first of group 2")
	})
}

func TestVoterThatHasMissedItsPromotionIsNotJoining(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.create("d", 9, "d")
		f.sleepOn("a", f.found(1))
		f.awaitReady("d")
		f.slowDisks(10 * time.Millisecond)
		ctx, added, leader := f.context(), make(chan error, 1), f.leading(1)
		go func() { added <- leader.AddVoter(ctx, fixture.Member("d")) }()
		f.awaitRoles(1, cVotes+"d:voter ")
		f.network.Isolate("d")
		require.NoError(t, <-added)
		time.Sleep(convergeTime)
		require.ErrorContains(t, f.unready("d"), "group 1")
	})
}

// The new replica does not know its role, so it counts as joining.
func TestLeaderIsNotReadyWhileANewVoterLacksTheLog(t *testing.T) {
	testenv.FullOnly(t, "sends a snapshot for minutes")
	t.Parallel()
	slowSnapshots := func(c *raft.HostConfig) { c.SnapshotRate, c.TrailingEntries = 8192, 1 }
	inBubble(t, 4, options{configure: slowSnapshots}, func(t *testing.T, f *fleet) {
		f.create("d", 9, "d")
		f.sleepOn("a", f.found(1))
		f.awaitReady("d")
		f.write(1, 3000, make([]byte, 32))
		f.awaitEqual(1, abc...)
		for _, id := range abc {
			_, err := f.node(id, 1).TakeSnapshot(f.context())
			require.NoError(t, err)
		}
		f.network.Intercept(func(_, to raft.NodeID, _ any) raft.Verdict { return raft.Verdict{Drop: to == "d" && f.has("d", 1)} })
		d := fixture.Member("d")
		d.Role = raft.Voter
		_, err := f.leading(1).ChangeMembers(f.context(), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: d})
		require.NoError(t, err)
		require.ErrorContains(t, f.unready("a"), "voter d")
		f.makeLeader(1, "c")
		time.Sleep(convergeTime)
		require.ErrorContains(t, f.unready("c"), "voter d")

		f.network.Intercept(nil)
		f.makeLeader(1, "b")
		time.Sleep(4 * electionTimeout)
		require.NoError(t, f.unready("a"))
		require.ErrorContains(t, f.unready("b"), "voter d")
		require.Equal(t, "1:degraded ", f.states("b"))
		time.Sleep(3 * time.Minute)
		f.awaitReady(f.ids...)
	})
}

func TestNewLeaderIsReadyWithoutAVoterThatHadCaughtUp(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(1)
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
		f.sleepOn("d", groups)
		f.crash("d")
		time.Sleep(convergeTime)
		f.propose(1, "wakes it")
		require.NoError(t, f.unready(f.leader(1)))
	})
}

func TestLearnerThatLosesItsLeaderBeforeTheLogIsNotJoining(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.create("d", 9, "d")
		f.sleepOn("a", f.found(1))
		f.awaitReady("d")
		f.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, isAppend := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: isAppend && to == "d"}
		})
		require.NoError(t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
		time.Sleep(2 * electionTimeout)
		require.NoError(t, f.unready("d"))
		f.network.Isolate("d")
		time.Sleep(convergeTime)
		require.ErrorContains(t, f.unready("d"), "group 1", "ChangeMembers may have promoted it")
	})
}

// The leader would stop when it reads the entry for a host that has lost its disk.
func TestHostWithDamageIsNotReady(t *testing.T) {
	t.Parallel()
	onlyScrubs := func(c *raft.HostConfig) { repairs(c); c.Repair = false }
	inBubble(t, 3, options{configure: onlyScrubs}, func(t *testing.T, f *fleet) {
		groups := f.found(1)
		f.propose(1, "the victim")
		f.propose(1, "later")
		f.sleepOn("a", groups)
		f.flip("a", ".wal", "the victim")
		time.Sleep(convergeTime)
		require.EqualError(t, f.unready("a"), "replicas: group 1: its replica here is damaged")
		f.remove("a", 1)
		require.NoError(t, f.leading(1).EnsureMember(f.context(), fixture.Member("a")))
		f.awaitReady(abc...)
	})
}

func TestRepairedHostIsReadyBeforeTheNextScrub(t *testing.T) {
	t.Parallel()
	rareScrubs := func(c *raft.HostConfig) { repairs(c); c.ScrubInterval = time.Minute }
	inBubble(t, 3, options{configure: rareScrubs}, func(t *testing.T, f *fleet) {
		groups := f.found(1)
		f.propose(1, "the victim")
		f.propose(1, "later")
		f.sleepOn("a", groups)
		f.flip("c", ".wal", "the victim")
		time.Sleep(time.Minute + convergeTime)
		require.NotZero(t, f.node("c", 1).Status().LastRepair)
		require.NoError(t, f.unready("c"))
	})
}

func TestWipedHostHearsOfASleeperWithAMuchLongerTimeout(t *testing.T) {
	testenv.FullOnly(t, "needs minutes of heartbeats")
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) {
		admitAll(c)
		if c.ID < "c" {
			c.ElectionTimeout *= 20
		}
	}}
	inBubble(t, 5, o, func(t *testing.T, f *fleet) {
		f.foundApart(1, "a")
		f.crash("c")
		for _, id := range []raft.NodeID{"a", "b"} { // they forget the timeout of c
			f.stop(id)
			f.start(id)
		}
		time.Sleep(time.Minute)
		time.Sleep(time.Until(time.Now().Truncate(3 * time.Second).Add(3*time.Second + heartbeat))) // just after a pulse
		f.machines["c"].disk = vfs.NewMemory()
		f.start("c")
		f.eventually("c has group 1", func() bool {
			require.Error(t, f.unready("c"))
			return f.has("c", 1)
		})
		time.Sleep(time.Minute)
		f.awaitReady(f.ids...)
	})
}
