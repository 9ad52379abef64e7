package hosts_test

import (
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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

// admitWhen has hosts refuse all who ask to join until admits is set.
func admitWhen(admits *atomic.Bool) func(*raft.HostConfig) {
	return func(c *raft.HostConfig) {
		c.Admit = func(context.Context, raft.JoinRequest) error {
			if !admits.Load() {
				return raft.ErrNotAccepted
			}
			return nil
		}
	}
}

// Its admission comes so late that its peers do not announce the group any more, and takes a while to commit.
func TestWipedHostIsNotReadyBeforeItVotes(t *testing.T) {
	t.Parallel()
	var admits atomic.Bool
	inBubble(t, 3, options{configure: admitWhen(&admits)}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.slowDisk("b", heartbeat)
		f.wipe("c")
		time.Sleep(12 * electionTimeout)
		admits.Store(true)
		f.awaitReady("c")
		require.Equal(t, "a:voter b:voter c:voter ", f.roles(1))
	})
}

// The only member that its replica has heard of leaves the group, before it can say that the replica is no member either.
func TestWipedHostGetsReadyAfterItsGroupHasMovedOn(t *testing.T) {
	t.Parallel()
	var admits atomic.Bool
	inBubble(t, 3, options{configure: admitWhen(&admits)}, func(t *testing.T, f *fleet) {
		f.sleepOn("b", f.found(2))
		f.wipe("c")
		f.eventually("its replica", func() bool { return f.has("c", 1) })
		f.network.Isolate("c")
		require.NoError(t, f.leading(1).RemoveMember(f.context(), "c"))
		require.NoError(t, f.leading(1).RemoveMember(f.context(), "b"))
		f.remove("b", 1)
		admits.Store(true)
		f.network.Heal()
		f.awaitReady("c")
		require.Equal(t, "a:voter ", f.roles(1))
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

func TestHostStaysReadyWhileItGainsGroups(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.create("a", 9, "a")
		f.found(1)
		f.awaitReady(abc...)
		f.slowDisks(10 * time.Millisecond)
		ctx, added, leader := f.context(), make(chan error, 1), f.leading(9)
		go func() { added <- leader.AddVoter(ctx, fixture.Member("c")) }()
		f.createOnAll(2, abc...)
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

func (f *fleet) areAllReady() bool {
	return !slices.ContainsFunc(f.ids, func(id raft.NodeID) bool { return f.unready(id) != nil })
}

// foundApart founds a group on a, b and c, and group 9 on c, d and e. That one tells c nothing about a and b.
func (f *fleet) foundApart(group raft.GroupID, leader raft.NodeID) {
	for i := range 3 {
		f.create(f.ids[i], group, abc...)
		f.create(f.ids[i+2], 9, f.ids[2:]...)
	}
	time.Sleep(time.Minute) // founders wait several election timeouts, and some tests have long ones
	f.makeLeader(group, leader)
	f.makeLeader(9, "d")
	time.Sleep(2 * electionTimeout)
}

// A host without its disk may take itself for complete. Then the host of a leader holds up the rolling update.
func TestLateLeaderIsNotReadyUntilAWipedVoterIsBack(t *testing.T) {
	t.Parallel()
	for _, group := range []raft.GroupID{0, 1}[:testenv.Size(1, 2)] { // group 0 has no pulses
		inBubble(t, 5, options{configure: admitAll}, func(t *testing.T, f *fleet) {
			f.foundApart(group, "c")
			f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
				r, isVote := message.(*raft.VoteRequest)
				return raft.Verdict{Drop: isVote && raft.GroupID(r.Group) == group}
			})
			f.network.Isolate("c")
			f.wipe("c")
			f.network.Heal()
			time.Sleep(16 * electionTimeout) // its peers announce a group for 10 election timeouts
			for _, id := range []raft.NodeID{"a", "b"} {
				f.network.Delay(id, "c", heartbeat, heartbeat) // so the leader commits before c refuses it
			}
			f.network.Intercept(nil)
			leader := f.leader(group)
			f.awaitReady(leader)
			require.True(t, f.has("c", group))
			require.Equal(t, cVotes, f.roles(group))
			f.eventually("all hosts are ready", f.areAllReady)
			f.wipe(leader)
			f.propose(group, "it has a majority")
		})
	}
}

// The first address of c stays a candidate if it is in the Peers of the host, but not if only Create has named it.
func TestHostIsNotReadyWhileItTriesTwoAddresses(t *testing.T) {
	t.Parallel()
	for _, peers := range []map[raft.NodeID]string{nil, {"c": fixture.AddressOf("c")}} {
		o := options{connect: overPipes(testenv.NewPipeNetwork()), configure: func(c *raft.HostConfig) {
			if c.ID == "a" {
				c.Peers = peers
			}
		}}
		inBubble(t, 3, o, func(t *testing.T, f *fleet) {
			f.sleepOn("a", f.found(1))
			f.stop("c")
			f.machines["c"].address = "elsewhere"
			f.start("c")
			time.Sleep(convergeTime)
			f.stop("c")
			for began := time.Now(); time.Since(began) < 5*electionTimeout; time.Sleep(heartbeat) {
				f.propose(1, "keeps it awake")
				switch {
				case time.Since(began) <= 2*electionTimeout:
				case peers == nil:
					require.NoError(t, f.unready("a"))
				default:
					require.ErrorContains(t, f.unready("a"), "it looks for c at several addresses")
				}
			}
			f.start("c")
			f.eventually("all hosts are ready", f.areAllReady)
		})
	}
}
