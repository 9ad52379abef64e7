package hosts_test

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func (f *fleet) overview(id raft.NodeID) raft.HostOverview {
	return f.host(id).Overview(raft.ReadyOptions{})
}
func (f *fleet) unready(id raft.NodeID) error { return f.overview(id).Readiness.Err() }

func (f *fleet) awaitReady(ids ...raft.NodeID) {
	f.t.Helper()
	for _, id := range ids {
		f.eventually(string(id)+" is ready", func() bool { return f.unready(id) == nil })
	}
}

// states lists the groups of a host in the order of its overview.
func (f *fleet) states(id raft.NodeID) (text string) {
	for _, g := range f.overview(id).Groups {
		text += fmt.Sprintf("%d:%s ", g.Group, g.State)
	}
	return text
}

func TestOverviewWakesNothingAndAsksASleeperOnce(t *testing.T) {
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(testenv.Size(30, 70))
		f.sleepOn("a", groups)
		_, others := f.countRequests(func() {
			for _, id := range abc {
				o := f.overview(id)
				require.NoError(t, o.Readiness.Err())
				require.Equal(t, len(groups), o.Status.Asleep)
				require.Less(t, testing.AllocsPerRun(10, func() { f.overview(id) }), float64(len(groups)))
				time.Sleep(electionTimeout)
			}
		})
		require.Zero(t, others)

		before := f.overview("b").Groups[0]
		f.propose(1, "second")
		time.Sleep(4 * electionTimeout)
		after := f.overview("b").Groups[0]
		require.True(t, after.Asleep)
		require.Equal(t, before.AppliedIndex+1, after.AppliedIndex, "it has woken between two looks")
	})
}

func TestOverviewListsTroubledGroupsFirst(t *testing.T) {
	t.Parallel()
	var release chan struct{} // made in the bubble
	o := options{open: func(id raft.NodeID, _ raft.GroupID, _ *raft.Config, r *recorder) (raft.StateMachine, error) {
		r.before = func(command []byte) {
			if id == "a" && string(command) == "hang" {
				<-release
			}
		}
		return r, nil
	}}
	inBubble(t, 4, o, func(t *testing.T, f *fleet) {
		release = make(chan struct{})
		defer close(release)
		groups := f.found(6)
		f.stop("a")
		f.start("a")
		f.awaitReady("a")
		f.sleepOn("b", groups)
		f.create("a", 7, "a", "nobody")
		require.NoError(t, f.leading(2).RemoveMember(f.context(), "a"))
		require.NoError(t, f.leading(3).AddLearner(f.context(), fixture.Member("d")))
		time.Sleep(4 * electionTimeout)
		require.Equal(t, "7:joining 2:removed 1:healthy 3:healthy 4:healthy 5:healthy 6:healthy ", f.states("a"))
		f.stop("d")
		time.Sleep(2 * electionTimeout)
		require.Equal(t, "d does not answer", f.overview("a").Groups[0].Reason)
		require.NoError(t, f.unready("a"), "no group counts on what it lacks")

		require.NoError(t, errors.Join(f.node("c", 4).Stop(f.context()), f.node("b", 4).Stop(f.context()), f.node("a", 6).Stop(f.context())))
		f.propose(5, "hang")
		time.Sleep(42 * electionTimeout)
		require.Equal(t, "6:stopped 5:unready 4:leaderless 3:degraded 7:joining 2:removed 1:healthy ", f.states("a"))
		require.Regexp(t, "^node: group 6: it was stopped; applied: group 5: .*; leader: 2 groups, such as group 4: ", f.unready("a"))
		require.NotContains(t, f.host("a").Overview(raft.ReadyOptions{WithoutLeader: true}).Readiness.Err().Error(), "group 4")
		require.Contains(t, f.states("b"), "6:degraded", "its leader misses a")
	})
}
