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
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// sleepOn makes a host lead groups, and waits until they sleep.
func (f *fleet) sleepOn(leader raft.NodeID, groups []raft.GroupID) {
	f.t.Helper()
	for _, group := range groups {
		f.makeLeader(group, leader)
	}
	f.awaitAsleep(groups, abc...)
}

func (f *fleet) awaitAsleep(groups []raft.GroupID, ids ...raft.NodeID) {
	f.t.Helper()
	for _, group := range groups {
		for _, id := range ids {
			f.eventually("all replicas sleep", func() bool { return f.has(id, group) && f.node(id, group).Status().Asleep })
		}
	}
	synctest.Wait() // for their last heartbeats
}

// countRequests counts the pulses during a call, and the heartbeats, votes and entries.
func (f *fleet) countRequests(during func()) (pulses, others int64) {
	var p, o atomic.Int64
	f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
		switch m := message.(type) {
		case *raft.ForwardRequest:
			if m.Kind == raft.ForwardPulse {
				p.Add(1)
			}
		case *raft.Heartbeat, *raft.VoteRequest, *raft.AppendEntries:
			o.Add(1)
		}
		return raft.Verdict{}
	})
	defer f.network.Intercept(nil)
	during()
	return p.Load(), o.Load()
}

func (f *fleet) requireQuiet(d time.Duration) {
	f.t.Helper()
	_, others := f.countRequests(func() { time.Sleep(d) })
	require.Zero(f.t, others)
}

func TestGroupsStayAsleepOnHostsWithShorterTimeoutsThanTheLeader(t *testing.T) {
	t.Parallel()
	slowLeader := func(c *raft.HostConfig) {
		if c.ID == "a" {
			c.ElectionTimeout = 4 * electionTimeout
		}
	}
	inBubble(t, 3, options{configure: slowLeader}, func(t *testing.T, f *fleet) {
		groups := f.found(3)
		f.sleepOn("a", groups)
		f.requireQuiet(20 * electionTimeout)
	})
}

func withLeases(c *raft.HostConfig) { c.LeaseReads = true }

// Pulses still arrive, and nothing else does.
func TestPulsesNeitherRenewALeaseNorConfirmARead(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: withLeases}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		time.Sleep(electionTimeout)
		f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isHeartbeat := message.(*raft.Heartbeat)
			return raft.Verdict{Drop: isHeartbeat}
		})
		_, err := f.node("a", 1).ReadIndex(f.context())
		require.ErrorIs(t, err, raft.ErrNotLeader)
	})
}

func TestSleeperRemovesOnlyADeadLearner(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) { c.RemoveDeadAfter = 20 * electionTimeout }}
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		f.found(1)
		require.NoError(t, f.leading(1).AddLearner(f.context(), fixture.Member("d")))
		time.Sleep(60 * electionTimeout)
		f.stop("d")
		time.Sleep(18 * electionTimeout)
		require.Contains(t, f.roles(1), "d:learner")
		time.Sleep(4 * electionTimeout)
		require.Len(t, f.node("b", 1).Status().Members, 3)
	})
}

// manyGroups is more than a host lets elect or call at a time.
const manyGroups = 300

// foundIdle is found without commands.
func (f *fleet) foundIdle(n int) (groups []raft.GroupID) {
	for group := range raft.GroupID(n) {
		groups = append(groups, group+1)
		f.createOnAll(group+1, abc...)
	}
	f.awaitAsleep(groups, abc...)
	return groups
}

// Only a can campaign, and its new leaders cannot fall asleep.
func TestIdleGroupKeepsItsPlaceAmongTheElectionsUntilItSleepsOrWorks(t *testing.T) {
	testenv.FullOnly(t, "needs more groups than a host lets elect or call at a time")
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.foundIdle(manyGroups)
		f.sleepOn("b", groups)
		f.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			_, isVote := message.(*raft.VoteRequest)
			_, isPulse := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: from == "b" || to == "b" || isPulse || isVote && from == "c"}
		})
		time.Sleep(3*electionTimeout + heartbeat)
		require.Equal(t, 192, f.host("a").Status().Leading)
		for _, group := range slices.DeleteFunc(slices.Clone(groups), func(g raft.GroupID) bool { return f.leaderNow(g) == "" })[:10] {
			f.propose(group, "work")
		}
		time.Sleep(heartbeat / 2)
		require.Equal(t, 202, f.host("a").Status().Leading)
		waiting := groups[slices.IndexFunc(groups, func(g raft.GroupID) bool { return f.leaderNow(g) == "" })]
		_, err := f.node("a", waiting).Propose(f.context(), []byte("too early"))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		time.Sleep(heartbeat / 2)
		require.NotEmpty(t, f.leaderNow(waiting), "a caller waits for no idle group")
		f.eventually("the others get their turn", func() bool { return f.host("a").Status().Leading == manyGroups })
	})
}

// The last group began on a alone. That host would found it again, if it did not wait for the calls of the sleepers.
func TestWipedHostGetsItsReplicasBackAFewAtATimeAndFoundsNoneAgain(t *testing.T) {
	testenv.FullOnly(t, "needs more groups than a host lets elect or call at a time")
	t.Parallel()
	var admits atomic.Bool
	o := options{configure: func(c *raft.HostConfig) {
		c.Admit = func(context.Context, raft.JoinRequest) error {
			if !admits.Load() {
				return errors.New("not yet")
			}
			return nil
		}
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		const last = manyGroups + 1
		f.create("a", last, "a")
		groups := append(f.foundIdle(manyGroups), last)
		f.propose(last, "kept")
		require.NoError(t, f.node("a", last).AddVoter(f.context(), fixture.Member("b")))
		require.NoError(t, f.node("a", last).AddVoter(f.context(), fixture.Member("c")))
		f.sleepOn("b", groups)

		f.wipe("a")
		again := f.create("a", last, "a")
		time.Sleep(8 * electionTimeout)
		require.Equal(t, 256/2+1, f.host("a").Status().Groups, "each peer has half of the places")
		require.Zero(t, again.Status().LastIndex)

		admits.Store(true)
		f.awaitAsleep(groups, abc...)
		for _, group := range groups {
			require.Equal(t, "a:voter b:voter c:voter ", f.roles(group))
		}
		require.Equal(t, []string{"kept"}, f.recorder("a", last).Seen())
	})
}

// The leader adds d while its own request is lost, so the group sleeps before d looks again. Its metadata follow that.
func TestSleeperNoticesThatItHasJoined(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{configure: func(c *raft.HostConfig) { c.Metadata = []byte(c.ID) }}, func(t *testing.T, f *fleet) {
		f.found(1)
		f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			m, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && m.Kind == raft.ForwardJoin}
		})
		f.create("d", 1, abc...)
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
		time.Sleep(convergeTime) // without a call, which would cause a turn
		require.Equal(t, "d", string(f.node("a", 1).Status().Members[3].Metadata))
	})
}
