package hosts_test

import (
	"context"
	"sync"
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

func TestLeadersStayWithoutBalanceLeaders(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(6)
		f.sleepOn("a", groups)
		f.requireQuiet(30 * electionTimeout)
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

func TestDrainUnderLoadLosesNothing(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(12)
		f.sleepOn("a", groups)
		f.slowDisks(3 * time.Millisecond)
		ctx, end := context.WithCancel(t.Context())
		acknowledged := make([][]string, len(groups))
		var load sync.WaitGroup
		for i, group := range groups {
			load.Go(func() { acknowledged[i] = f.writeUntil(ctx, group) })
		}
		time.Sleep(6*heartbeat + time.Millisecond) // amid a write
		require.NoError(t, f.host("a").Drain(f.context(), true))
		time.Sleep(electionTimeout)
		end()
		load.Wait()
		require.Zero(t, f.led(groups)["a"])
		for i, group := range groups {
			require.NotEmpty(t, acknowledged[i])
			require.Subset(t, f.awaitEqual(group, abc...), acknowledged[i])
		}
	})
}

func TestDrainedHostVotesAndCampaignsLast(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		groups := f.found(12)
		f.sleepOn("b", groups)
		require.NoError(t, f.host("a").Drain(f.context(), true))
		won := f.host("a").Metrics().ElectionsWon
		f.network.Isolate("b")
		time.Sleep(4 * electionTimeout)
		require.Equal(t, 12, f.led(groups)["c"])
		require.Equal(t, won, f.host("a").Metrics().ElectionsWon)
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

// Pulses are late for less than an election timeout, so no link ends.
func TestDrainOutlastsLatePulses(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		time.Sleep(30 * electionTimeout)
		f.network.Hold("a", "")
		for time.Since(f.node("a", 1).Status().LeaderContact) < 340*time.Millisecond {
			time.Sleep(5 * time.Millisecond)
		}
		time.AfterFunc(10*time.Millisecond, func() { f.network.Release("a", "") })
		require.NoError(t, f.host("a").Drain(f.context(), true))
	})
}

// With these timeouts a sleeper hears its followers in every third heartbeat interval. They do not count as silent in between.
func TestDrainWaitsForNoPulse(t *testing.T) {
	t.Parallel()
	sparse := options{configure: func(c *raft.HostConfig) { c.HeartbeatInterval = electionTimeout / 10 }}
	inBubble(t, 3, sparse, func(t *testing.T, f *fleet) {
		f.sleepOn("a", f.found(1))
		time.Sleep(30 * electionTimeout)
		f.eventually("two heartbeats are left out", func() bool {
			return time.Since(f.node("a", 1).Status().LeaderContact) > electionTimeout/5
		})
		start := time.Now()
		require.NoError(t, f.host("a").Drain(f.context(), true))
		require.Less(t, time.Since(start), electionTimeout/2)
	})
}
