package raft_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// What happens to a recorded divergence when the member or its cluster changes.

// divergeUnnotified makes the state of the member id differ, and waits until the member by has detected it. No message
// reaches id after it has sent its checksum.
func (c *cluster) divergeUnnotified(id, by raft.NodeID) {
	_, err := c.members[id].machine.Apply([]byte(flaw))
	require.NoError(c.t, err)
	var hasSent atomic.Bool
	c.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		call, ok := message.(*raft.ForwardRequest)
		isChecksum := ok && call.Kind == raft.ForwardChecksum
		if isChecksum && from == id {
			hasSent.Store(true)
		}
		return raft.Verdict{Drop: to == id && (hasSent.Load() || isChecksum)}
	})
	c.eventually(2*compareEvery, "the finding", func() bool {
		r := c.status(by).Comparison
		return r != nil && slices.Contains(r.Differing, id)
	})
}

// The flaw was in the memory of a, which restarts and agrees in a later comparison. b misses that one.
func TestOldFindingStopsNoMemberThatHasAgreedSince(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCompared(t, 3, stoppingOnDivergence)
		c.divergeUnnotified("a", "b")
		c.network.Isolate("b")
		c.restart("a", "c")
		c.network.Intercept(nil)
		require.NoError(t, c.node(c.leaderOf("a", "c")).TransferLeadership(timeoutContext(t), "a"))
		time.Sleep(2 * compareEvery)
		last := c.status("a").LastIndex + 1
		c.propose("a", "a sleeping group compares only after a command")
		c.eventually(2*compareEvery, "a further mark", func() bool { return c.status("a").LastIndex > last })
		time.Sleep(convergeTime + time.Second) // it waits for the checksum of b
		c.proposeMany("a", 100, 5)
		c.takeSnapshot("a")
		require.Contains(t, c.status("b").Comparison.Differing, raft.NodeID("a"))
		c.network.Heal()
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			call, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Drop: ok && call.Kind == raft.ForwardChecksum} // no further comparison clears a
		})
		for range 50 {
			time.Sleep(heartbeat)
			require.False(t, c.differs("a"))
		}
		c.awaitEqual()
	})
}

// The log from entry 1 on leads to the state of the lost majority.
func TestRecoveredStateReachesNewcomers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := directories(t)
		options.machine, options.configure = newSumming, func(config *raft.Config) { config.CompareInterval = compareEvery }
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		c.takeSnapshot("c")
		c.stopAll()
		_, err := raft.RecoverCluster(c.offlineDir("c"), raft.Member{ID: "c"})
		require.NoError(t, err)
		c.start("c")
		c.join("d")
		require.NoError(t, c.node("c").AddVoter(timeoutContext(t), newMember("d")))
		require.Contains(t, c.awaitEqual(), flaw)
	})
}

// c and the learner d are upgraded first. d has the state of two of three voters.
func TestOneUpgradedVoterReportsNoDivergence(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{}
		c := startCompared(t, 3, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
		c.join("d")
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("d")))
		c.awaitEqual()
		versions["c"], versions["d"] = "2", "2"
		c.restart("c", "d")
		c.awaitEqual()
		_, err := c.members["c"].machine.Apply([]byte(flaw))
		require.NoError(t, err)
		time.Sleep(2 * compareEvery)
		require.True(t, c.status("d").Comparison.Split)
		require.False(t, c.differs("d"))
	})
}

func TestDivergedMemberStaysNamedUntilAMajorityClearsIt(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: comparingRarely, ended: mayBeRemoved})
		c.diverge("c")
		time.Sleep(rareComparison + 2*convergeTime)
		c.prefer("c", 1)
		c.stop("b")
		c.requireStableLeader("a", 2*rareComparison, "a and c are no majority")
		require.Equal(t, "state", c.failedChecks("c", raft.ReadyOptions{}))
		require.False(t, c.status("a").Comparison.Split)

		c.start("b")
		c.stop("c")
		time.Sleep(2 * rareComparison)
		require.Contains(t, c.status("a").Comparison.Differing, raft.NodeID("c"), "it was not compared")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		require.NotContains(t, c.status("a").Comparison.Differing, raft.NodeID("c"))
	})
}

func TestRestartedMemberStillDiffers(t *testing.T) {
	t.Parallel()
	for name, options := range sample(releases, "this release") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options.machine, options.configure = newSumming, comparingRarely
				c := startCluster(t, 3, options)
				c.diverge("b")
				time.Sleep(rareComparison + 2*convergeTime)
				_, err := c.node("b").TakeSnapshot(t.Context())
				require.NoError(t, err)
				c.stop("b")
				c.start("b")
				time.Sleep(electionTimeout)
				if options.transport == nil {
					require.Equal(t, "state", c.failedChecks("b", raft.ReadyOptions{}))
				}
				c.prefer("b", 1)
				c.requireStableLeader("a", 4*convergeTime, "b is preferred")
				c.stop("a")
				require.EqualValues(t, "c", c.leader())
			})
		})
	}
}

func TestMemberLearnsFromItsLeaderThatItDiffers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: comparingRarely})
		c.diverge("c")
		c.network.Cut("b", "c")
		c.network.Cut("c", "b")
		time.Sleep(rareComparison + 2*convergeTime)
		require.Equal(t, "state", c.failedChecks("c", raft.ReadyOptions{}))
		require.False(t, c.status("c").Comparison.Split)
	})
}

// startWithFlaw starts a cluster in which c is known to differ, until it applies its log again.
func startWithFlaw(t *testing.T, version *string) *cluster {
	c := startCluster(t, 3, clusterOptions{machine: newSumming, configure: func(config *raft.Config) {
		comparingRarely(config)
		config.ApplicationVersion = *version
	}})
	c.makeLeader("a")
	c.propose("a", "x")
	c.awaitEqual()
	_, err := c.members["c"].machine.Apply([]byte("not in the log"))
	require.NoError(t, err)
	c.eventually(2*time.Minute, "c is named", func() bool { return c.failedChecks("c", raft.ReadyOptions{}) == "state" })
	time.Sleep(heartbeat)
	return c
}

func TestMemberThatARestartHasHealedIsSoonCleared(t *testing.T) {
	t.Parallel()
	for _, later := range firstOf(1, []string{"1", "2"}) {
		synctest.Test(t, func(t *testing.T) {
			version := "1"
			c := startWithFlaw(t, &version)
			c.stop("c")
			time.Sleep(electionTimeout)
			version = later
			c.start("c")
			time.Sleep(3 * convergeTime)
			require.Empty(t, c.failedChecks("c", raft.ReadyOptions{}), later)
			require.NoError(t, c.node("a").TransferLeadership(t.Context(), "c"), later)
		})
	}
}

func TestDivergedMemberDoesNotClearItselfDuringAnUpgrade(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		version := "1"
		c := startWithFlaw(t, &version)
		version = "2"
		for _, id := range []raft.NodeID{"b", "a"} {
			c.stop(id)
			c.start(id)
			c.awaitReady(id)
		}
		time.Sleep(3 * rareComparison)
		require.Equal(t, "state", c.failedChecks("c", raft.ReadyOptions{}))
	})
}
