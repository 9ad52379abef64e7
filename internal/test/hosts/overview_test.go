package hosts_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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
