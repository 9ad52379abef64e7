package raft_test

import (
	"os"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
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

// The disk of c fails before c learns that it differs. Its state machine outlives the repair.
func TestFindingReachesTheNextDisk(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := repairing(t, comparing, stoppingOnDivergence, func(config *raft.Config) { config.ScrubInterval = time.Second })
		options.machine, options.ended = newSumming, mayDiverge
		c := startFilled(t, 3, options)
		c.divergeUnnotified("c", "a")
		require.NoError(t, os.Remove(c.newestFile("c", logFiles)))
		time.Sleep(4 * electionTimeout)
		c.network.Intercept(nil)
		c.awaitEnd("c")
		require.ErrorIs(t, c.node("c").Err(), raft.ErrDiverged)
	})
}

// The flaw was in the memory of a, which restarts and agrees in a later comparison. b misses that one.
func TestOldFindingStopsNoMemberThatHasAgreedSince(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCompared(t, 3, stoppingOnDivergence)
		c.divergeUnnotified("a", "b")
		c.network.Isolate("b")
		c.restart("a", "c")
		c.network.Intercept(nil)
		require.NoError(t, c.node(c.leaderOf("a", "c")).TransferLeadership(timeoutContext(t), "a"))
		time.Sleep(2 * compareEvery)
		last := c.status("a").LastIndex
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
	bubble(t, func(t *testing.T) {
		options := directories(t)
		options.machine, options.configure = newSumming, func(config *raft.Config) { config.CompareInterval = compareEvery }
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		c.takeSnapshot("c")
		c.stopAll()
		_, err := raft.RecoverCluster(c.config("c").DataDir, raft.Member{ID: "c"})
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
	bubble(t, func(t *testing.T) {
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

// No comparison can clear c while it alone has its version.
func TestUnverifiedLeaderHandsOverForARepair(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		versions := map[raft.NodeID]string{}
		options := repairing(t, comparing, func(config *raft.Config) { config.ApplicationVersion = versions[config.ID] })
		options.machine = newSumming
		c := startFilled(t, 3, options)
		c.injectFlaw("c")
		versions["c"] = "2"
		c.restart("c")
		time.Sleep(2 * compareEvery)
		c.makeLeader("c")
		c.stop("b")
		c.corrupt("b", logFiles, "command 7")
		c.start("b")
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("b").Repairs == 1 })
	})
}
