package hosts_test

import (
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// A host without its disk may take itself for complete. Then the host of a leader holds up the rolling update.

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

// The leader calls so rarely that the host forgets the group in between.
func TestLeaderIsNotReadyWhileAHostWithAShorterTimeoutRefusesItsVoter(t *testing.T) {
	t.Parallel()
	var isUpdated, refuses atomic.Bool
	o := options{configure: func(c *raft.HostConfig) {
		admitAll(c)
		if !isUpdated.Load() {
			c.ElectionTimeout = 4 * electionTimeout
		}
	}, open: func(_ raft.NodeID, group raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		if refuses.Load() && group == 2 {
			return nil, errors.New("no room")
		}
		return r, nil
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		isUpdated.Store(true)
		refuses.Store(true)
		f.wipe("c")
		for range time.Minute / heartbeat {
			require.False(t, f.areAllReady())
			time.Sleep(heartbeat)
		}
		require.EqualError(t, f.unready("a"), "replicas: group 2: voter c does not take part, although its host answers")
		f.crash("c")
		f.awaitReady("a", "b")
		refuses.Store(false)
		f.start("c")
		f.eventually("all hosts are ready", f.areAllReady)
	})
}

func TestLeaderIsNotReadyWithAStoppedVoterButIsWithAStoppedLearner(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		require.NoError(t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
		f.awaitReady(f.ids...)
		require.NoError(t, f.node("d", 1).Stop(f.context()))
		time.Sleep(convergeTime)
		require.NoError(t, f.unready("a"))
		require.NoError(t, f.node("c", 1).Stop(f.context()))
		time.Sleep(convergeTime)
		require.ErrorContains(t, f.unready("a"), "group 1: voter c")
	})
}

func TestFirstLeaderIsReadyBeforeADistantFounderAnswers(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.awaitReady(abc...)
		f.network.Delay("c", "a", heartbeat/2, heartbeat/2)
		f.network.Delay("c", "b", heartbeat/2, heartbeat/2)
		for group := raft.GroupID(2); group < 8; group++ {
			for _, id := range abc {
				f.create(id, group, abc...)
			}
		}
		f.eventually("all groups sleep", func() bool {
			require.NoError(t, errors.Join(f.unready("a"), f.unready("b")))
			return !slices.ContainsFunc(f.overview("a").Groups, func(g raft.GroupStatus) bool { return !g.Asleep })
		})
	})
}

func TestLeaderStaysReadyWhileAVoterHasNoMemoryForEntries(t *testing.T) {
	testenv.FullOnly(t, "writes five times the budget")
	t.Parallel()
	littleMemory := func(c *raft.HostConfig) {
		c.SegmentBytes = 4 << 20
		if c.ID == "c" {
			c.MemoryBytes = 4 << 20
		}
	}
	inBubble(t, 3, options{configure: littleMemory}, func(t *testing.T, f *fleet) {
		groups := f.found(8)
		f.sleepOn("a", groups)
		f.awaitReady(abc...)
		f.slowDisk("c", heartbeat*7/10)
		refusals := 0
		for i := range 600 {
			group := groups[i%len(groups)]
			f.propose(group, strings.Repeat("x", 32<<10))
			time.Sleep(time.Millisecond)
			require.NoError(t, f.unready("a"))
			if slices.ContainsFunc(f.node("a", group).Status().Peers, func(p raft.PeerStatus) bool { return strings.Contains(p.Trouble, "MemoryBytes") }) {
				refusals++
			}
		}
		require.NotZero(t, refusals)
	})
}

func TestLeaderOfGroupZeroIsReadyWhileAVoterIsDown(t *testing.T) {
	t.Parallel()
	inBubble(t, 5, options{}, func(t *testing.T, f *fleet) {
		f.foundApart(0, "a")
		f.crash("c")
		time.Sleep(convergeTime)
		require.NoError(t, f.unready("a"))
	})
}

// c has moved long ago, and the Peers of a still have its first address.
func TestLeaderIsNotReadyWhileItLooksForAHostAtAnOldAddress(t *testing.T) {
	t.Parallel()
	firstPeers := func(c *raft.HostConfig) {
		admitAll(c)
		if c.ID == "a" {
			c.Peers = peers(abc...)
		}
	}
	for _, group := range []raft.GroupID{0, 1}[testenv.Size(1, 0):] {
		inBubble(t, 5, options{configure: firstPeers, connect: overHangingPipes()}, func(t *testing.T, f *fleet) {
			f.foundApart(group, "a")
			f.stop("c")
			f.machines["c"].address = "elsewhere"
			f.start("c")
			time.Sleep(convergeTime)
			f.eventually("all hosts are ready", f.areAllReady)
			f.stop("c")
			time.Sleep(2 * convergeTime)
			require.ErrorContains(t, f.unready("a"), "it looks for c at several addresses")
			f.machines["c"].disk = vfs.NewMemory()
			f.start("c")
			f.eventually("all hosts are ready", f.areAllReady)
			require.True(t, f.has("c", group))
		})
	}
}

// Only the replica knows the first address of c, from Create. It tries both in turn while it is awake.
func TestBusyLeaderIsNotReadyWhileItTriesTwoAddresses(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{connect: overPipes(testenv.NewPipeNetwork())}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		f.stop("c")
		f.machines["c"].address = "elsewhere"
		f.start("c")
		time.Sleep(convergeTime)
		f.stop("c")
		for began := time.Now(); time.Since(began) < convergeTime; time.Sleep(heartbeat) {
			f.propose(1, "keeps it awake")
			if time.Since(began) > 2*electionTimeout {
				require.ErrorContains(t, f.unready("a"), "it looks for c at several addresses")
			}
		}
		f.start("c")
		f.eventually("all hosts are ready", f.areAllReady)
	})
}

func TestLaterLeaderIsNotReadyWhileAVacancyIsOpen(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{configure: repairs}, func(t *testing.T, f *fleet) {
		f.beginReturn(true, cIsVacant)
		f.network.Isolate("c")
		f.remove("c", 2)
		f.network.Heal()
		time.Sleep(electionTimeout)
		require.NoError(t, f.leading(2).AddLearner(f.context(), fixture.Member("d"))) // a new leader calls a former member only if the last change has removed it
		f.makeLeader(2, "b")
		time.Sleep(convergeTime)
		require.ErrorContains(t, f.unready("b"), "group 2: voter c")
	})
}
