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
)

// A host without its disk may take itself for complete. Then the host of a leader holds up the rolling update.

func (f *fleet) areAllReady() bool {
	return !slices.ContainsFunc(f.ids, func(id raft.NodeID) bool { return f.unready(id) != nil })
}

func TestLateLeaderIsNotReadyUntilAWipedVoterIsBack(t *testing.T) {
	inBubble(t, 3, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.sleepOn("c", f.found(2))
		f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			r, isVote := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: isVote && r.Group == 2}
		})
		f.network.Isolate("c")
		f.wipe("c")
		f.network.Heal()
		time.Sleep(16 * electionTimeout) // its peers announce a group for 10
		for _, id := range []raft.NodeID{"a", "b"} {
			f.network.Delay(id, "c", heartbeat, heartbeat) // so the leader commits before c refuses it
		}
		f.network.Intercept(nil)
		leader := f.leader(2)
		f.awaitReady(leader)
		require.True(t, f.has("c", 2))
		require.Equal(t, cVotes, f.roles(2))
		f.eventually("all hosts are ready", f.areAllReady)
		f.wipe(leader)
		f.propose(2, "it has a majority")
	})
}

// The leader calls so rarely that the host forgets the group in between.
func TestLeaderIsNotReadyWhileAHostWithAShorterTimeoutRefusesItsVoter(t *testing.T) {
	var isUpdated, refuses atomic.Bool
	o := options{configure: func(c *raft.HostConfig) {
		if admitAll(c); !isUpdated.Load() {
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
		f.awaitReady("a", "b") // or a scheduler that starts hosts in order would never start c
		refuses.Store(false)
		f.start("c")
		f.eventually("all hosts are ready", f.areAllReady)
	})
}

func TestLeaderIsNotReadyWithAStoppedVoterButIsWithAStoppedLearner(t *testing.T) {
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(2))
		require.NoError(t, f.leading(1).AddLearner(f.context(), member("d")))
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
	littleMemory := func(c *raft.HostConfig) {
		if c.SegmentBytes = 4 << 20; c.ID == "c" {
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
