package hosts_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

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

func TestStatusNamesTheBusiestGroups(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(12)
		for range 40 {
			for _, group := range append(groups, 11, 11, 5) {
				f.propose(group, "load")
			}
			time.Sleep(time.Second)
		}
		busiest := f.host("b").Status().Busiest
		require.Len(t, busiest, 10)
		require.Equal(t, []raft.GroupID{11, 5}, []raft.GroupID{busiest[0].Group, busiest[1].Group})
		require.InDelta(t, 3, busiest[0].EntriesPerSecond, .3)
		time.Sleep(80 * time.Second)
		require.Empty(t, f.host("b").Status().Busiest)
	})
}

func TestLogAndEventsOfAHostDoNotGrowWithItsGroups(t *testing.T) {
	t.Parallel()
	groups := testenv.Size(20, 40)
	core, logs := observer.New(zap.DebugLevel)
	o := options{configure: func(c *raft.HostConfig) {
		if c.ID == "a" {
			c.Logger = zap.New(core)
		}
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.sleepOn("b", f.found(groups))
		require.NoError(t, f.host("c").Drain(f.context(), true))
		time.Sleep(convergeTime)
		logs.TakeAll()
		ctx, cancel := context.WithCancel(t.Context())
		ofHost, ofNodes := f.host("a").Events(ctx), []<-chan raft.Event{}
		for _, n := range f.host("a").Nodes() {
			ofNodes = append(ofNodes, n.Events(ctx))
		}
		f.network.Isolate("b")
		time.Sleep(convergeTime + 4*electionTimeout)
		cancel()

		elected := logs.FilterMessage("become leader")
		require.Equal(t, 4, elected.FilterLevelExact(zap.InfoLevel).Len())
		require.Equal(t, groups-4, elected.FilterLevelExact(zap.DebugLevel).Len())
		require.Equal(t, 1, logs.FilterField(zap.String("action", "become leader")).FilterField(zap.Int("lines", groups-4)).Len())
		require.Equal(t, 1, logs.FilterMessage("lose peer").Len())
		require.Len(t, ofHost, logs.Len()-logs.FilterLevelExact(zap.DebugLevel).Len())
		for _, events := range ofNodes {
			var actions []string
			for e := range events {
				actions = append(actions, e.Action)
			}
			require.Contains(t, actions, "become leader")
		}
	})
}
