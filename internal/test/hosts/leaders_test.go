package hosts_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func balanced(c *raft.HostConfig) { c.BalanceLeaders = true }

// led counts the groups that each host leads. It causes no turn.
func (f *fleet) led(groups []raft.GroupID) map[raft.NodeID]int {
	counts := map[raft.NodeID]int{}
	for _, group := range groups {
		counts[f.leaderNow(group)]++
	}
	return counts
}

func TestLeadersSpreadAndReturnToAHost(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: balanced}, func(t *testing.T, f *fleet) {
		groups := f.found(testenv.Size(15, 60))
		f.sleepOn("a", groups)
		time.Sleep(12 * electionTimeout)
		spread := f.led(groups)
		for _, id := range abc {
			require.InDelta(t, len(groups)/3, spread[id], float64(len(groups)*2/15))
		}
		f.requireQuiet(30 * electionTimeout)

		f.stop("b")
		require.Greater(t, f.led(groups)["a"], spread["a"])
		require.Greater(t, f.led(groups)["c"], spread["c"])
		time.Sleep(20 * electionTimeout)
		f.start("b")
		time.Sleep(4 * electionTimeout)
		require.Equal(t, spread, f.led(groups))
	})
}

func TestDrainOutranksPriorityWhichOutranksBalance(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) {
		balanced(c)
		if c.ID == "a" {
			c.Priority = 1
		}
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(12)
		time.Sleep(24 * electionTimeout)
		require.Equal(t, 12, f.led(groups)["a"])
		require.NoError(t, f.host("a").Drain(f.context(), true))
		require.Zero(t, f.led(groups)["a"])
		f.awaitAsleep(groups, abc...)
		f.requireQuiet(30 * electionTimeout)
		require.NoError(t, f.host("a").Drain(f.context(), false))
		time.Sleep(2 * electionTimeout)
		require.Equal(t, 12, f.led(groups)["a"])
	})
}

func TestDrainedHostRefusesNewReplicas(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		require.NoError(t, f.host("d").Drain(f.context(), true))
		_, err := f.host("d").Create(f.context(), 2, peers("d"))
		require.ErrorIs(t, err, raft.ErrNotAccepted)
		require.ErrorContains(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")), "host d is draining")
		require.NoError(t, f.host("d").Drain(f.context(), false))
		require.NoError(t, f.leading(1).AddVoter(f.context(), fixture.Member("d")))
	})
}

func TestDrainNamesAGroupWithoutASuccessor(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		a := f.host("a")
		f.create("a", 7, "a")
		f.leader(7)
		f.sleepOn("a", f.found(2))
		short, cancel := context.WithTimeout(t.Context(), heartbeat)
		defer cancel()
		require.ErrorIs(t, a.Drain(short, true), context.DeadlineExceeded)
		err := a.Drain(f.context(), true)
		require.ErrorIs(t, err, raft.ErrTransferFailed)
		require.ErrorContains(t, err, "1 in all, the first is group 7")
		f.propose(7, "it still serves")
		f.stop("a")
		require.ErrorIs(t, a.Drain(f.context(), true), raft.ErrStopped)
	})
}

func TestCallOfAHostOutlastsTheJobThatItEnds(t *testing.T) {
	t.Parallel()
	for _, call := range []func(context.Context, *raft.Host) error{
		func(ctx context.Context, h *raft.Host) error { return h.Drain(ctx, true) },
		func(ctx context.Context, h *raft.Host) error { return h.Stop(ctx) },
	} {
		inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
			node, host, ended := f.makeLeader(f.found(1)[0], "a"), f.host("a"), make(chan error, 1)
			go node.WhileLeading(t.Context(), func(ctx context.Context) { ended <- call(ctx, host) })
			require.NoError(t, <-ended)
			require.False(t, node.Leader().IsSelf)
		})
	}
}
