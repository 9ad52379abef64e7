package repair_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// What happens to a recorded divergence when the member or its cluster changes.

// divergeUnnotified makes the state of the member id differ, and waits until the member by has detected it. No message
// reaches id after it has sent its checksum.
func divergeUnnotified(c *fixture.Cluster, id, by raft.NodeID) {
	_, err := c.Members[id].Machine.Apply([]byte(fixture.Flaw))
	require.NoError(c.T, err)
	var hasSent atomic.Bool
	c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		call, ok := message.(*raft.ForwardRequest)
		isChecksum := ok && call.Kind == raft.ForwardChecksum
		if isChecksum && from == id {
			hasSent.Store(true)
		}
		return raft.Verdict{Drop: to == id && (hasSent.Load() || isChecksum)}
	})
	c.Eventually(2*fixture.CompareEvery, "the finding", func() bool {
		r := c.Status(by).Comparison
		return r != nil && slices.Contains(r.Differing, id)
	})
}

// The flaw was in the memory of a, which restarts and agrees in a later comparison. b misses that one.
func TestOldFindingStopsNoMemberThatHasAgreedSince(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, stoppingOnDivergence)
		divergeUnnotified(c, "a", "b")
		c.Network.Isolate("b")
		c.Restart("a", "c")
		c.Network.Intercept(nil)
		require.NoError(t, c.Node(c.LeaderOf("a", "c")).TransferLeadership(fixture.TimeoutContext(t), "a"))
		time.Sleep(2 * fixture.CompareEvery)
		last := c.Status("a").LastIndex + 1
		c.Propose("a", "a sleeping group compares only after a command")
		c.Eventually(2*fixture.CompareEvery, "a further mark", func() bool { return c.Status("a").LastIndex > last })
		time.Sleep(convergeTime + time.Second) // it waits for the checksum of b
		c.ProposeMany("a", 100, 5)
		c.TakeSnapshot("a")
		require.Contains(t, c.Status("b").Comparison.Differing, raft.NodeID("a"))
		c.Network.Heal()
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			call, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && call.Kind == raft.ForwardChecksum} // no further comparison clears a
		})
		for range 50 {
			time.Sleep(heartbeat)
			require.False(t, c.Differs("a"))
		}
		c.AwaitEqual()
	})
}

// The log from entry 1 on leads to the state of the lost majority.
func TestRecoveredStateReachesNewcomers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Directories(t)
		options.Machine, options.Configure = fixture.NewSumming, func(config *raft.Config) { config.CompareInterval = fixture.CompareEvery }
		c := fixture.StartFilled(t, 3, options)
		c.InjectFlaw("c")
		c.TakeSnapshot("c")
		c.StopAll()
		_, err := raft.RecoverCluster(c.OfflineDir("c"), raft.Member{ID: "c"})
		require.NoError(t, err)
		c.Start("c")
		c.Join("d")
		require.NoError(t, c.Node("c").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
		require.Contains(t, c.AwaitEqual(), fixture.Flaw)
	})
}

// c and the learner d are upgraded first. d has the state of two of three voters.
func TestOneUpgradedVoterReportsNoDivergence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{}
		c := fixture.StartCompared(t, 3, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		c.AwaitEqual()
		versions["c"], versions["d"] = "2", "2"
		c.Restart("c", "d")
		c.AwaitEqual()
		_, err := c.Members["c"].Machine.Apply([]byte(fixture.Flaw))
		require.NoError(t, err)
		time.Sleep(2 * fixture.CompareEvery)
		require.True(t, c.Status("d").Comparison.Split)
		require.False(t, c.Differs("d"))
	})
}

func TestDivergedMemberStaysNamedUntilAMajorityClearsIt(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.NewSumming, Configure: fixture.ComparingRarely, Ended: fixture.MayBeRemoved})
		c.Diverge("c")
		time.Sleep(fixture.RareComparison + 2*convergeTime)
		c.Prefer("c", 1)
		c.Stop("b")
		c.RequireStableLeader("a", 2*fixture.RareComparison, "a and c are no majority")
		require.Equal(t, "state", c.FailedChecks("c", raft.ReadyOptions{}))
		require.False(t, c.Status("a").Comparison.Split)

		c.Start("b")
		c.Stop("c")
		time.Sleep(2 * fixture.RareComparison)
		require.Contains(t, c.Status("a").Comparison.Differing, raft.NodeID("c"), "it was not compared")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		require.NotContains(t, c.Status("a").Comparison.Differing, raft.NodeID("c"))
	})
}

func TestMemberLearnsFromItsLeaderThatItDiffers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.NewSumming, Configure: fixture.ComparingRarely})
		c.Diverge("c")
		c.Network.Cut("b", "c")
		c.Network.Cut("c", "b")
		time.Sleep(fixture.RareComparison + 2*convergeTime)
		require.Equal(t, "state", c.FailedChecks("c", raft.ReadyOptions{WithoutLeader: true}))
		require.False(t, c.Status("c").Comparison.Split)
	})
}

// startWithFlaw starts a cluster in which c is known to differ, until it applies its log again.
func startWithFlaw(t *testing.T, version *string) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Options{Machine: fixture.NewSumming, Configure: func(config *raft.Config) {
		fixture.ComparingRarely(config)
		config.ApplicationVersion = *version
	}})
	c.MakeLeader("a")
	c.Propose("a", "x")
	c.AwaitEqual()
	_, err := c.Members["c"].Machine.Apply([]byte("not in the log"))
	require.NoError(t, err)
	c.Eventually(2*time.Minute, "c is named", func() bool { return c.FailedChecks("c", raft.ReadyOptions{}) == "state" })
	time.Sleep(heartbeat)
	return c
}

func TestDivergedMemberDoesNotClearItselfDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		version := "1"
		c := startWithFlaw(t, &version)
		version = "2"
		for _, id := range []raft.NodeID{"b", "a"} {
			c.Stop(id)
			c.Start(id)
			c.AwaitReady(id)
		}
		time.Sleep(3 * fixture.RareComparison)
		require.Equal(t, "state", c.FailedChecks("c", raft.ReadyOptions{}))
	})
}

// The next leader knows nothing of the finding, and must not wait for the regular comparison.
func TestHealedMemberIsClearedSoonAfterARestartOfAll(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		version := "1"
		c := startWithFlaw(t, &version)
		c.Options.Each = func(_ raft.NodeID, config *raft.Config) { config.CompareInterval = 120 * electionTimeout }
		c.Restart("a", "b", "c")
		c.Leader()
		c.Eventually(12*electionTimeout, "c is ready", func() bool { return c.FailedChecks("c", raft.ReadyOptions{}) == "" })
	})
}
