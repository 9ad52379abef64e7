package raft_test

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The caller has no deadline, so it is the call to the leader that times out.
func TestForwardedCommandWhoseCallTimesOut(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		c.makeLeader("a")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			_, isAnswer := message.(*raft.ForwardResponse)
			return raft.Verdict{Drop: isAnswer}
		})
		_, err := c.node("b").Propose(t.Context(), []byte("arrived"))
		requireUnknown(t, err)
		c.network.Intercept(nil)
		c.awaitApplied("arrived")
	})
}

// leaveForRepair damages a follower, and waits until it has left its disk with the leader's consent.
func (c *cluster) leaveForRepair(id raft.NodeID) {
	c.t.Helper()
	c.corrupt(id, logFiles, "command 7")
	c.eventually(time.Minute, string(id)+" to fall silent", func() bool { return c.status(id).Leader == "" })
}

// A member that gives up its disk has responded a moment ago, but never will again.
func TestChangeDoesNotCountOnARepairingMember(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = mayBeRemoved
		c := startFilled(t, 3, options)
		c.leaveForRepair("c")
		c.network.Isolate("c")
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "b"))
		c.awaitEnd("b")
		c.propose("a", "without c")
	})
}

// The leader could work as the only voter, but its disk would then have the only copy.
func TestRepairWaitsForTheRepairOfAnother(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.leaveForRepair("c")
		c.kill("c")
		c.corrupt("b", logFiles, "command 7")
		idle(20 * time.Second)
		require.Contains(t, c.status("b").Reason, "without b no majority")
		require.Zero(t, c.status("b").Repairs)
		c.start("c")
		c.awaitRepair(c.applied("a"), "b", "c")
	})
}

// Admit agrees to a second process under the id of a follower, and the first one still answers.
func TestFollowerThatAnswersIsNotReplaced(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		m := newMovingCluster(t)
		a, _, c := m.startOpen("")
		before := a.Status().ConfigurationIndex
		impostor := m.startEmpty("c", "c:2", map[raft.NodeID]string{"a": "a:1"})
		idle(time.Minute)
		require.Contains(t, impostor.Status().Reason, "still answers")
		require.Equal(t, before, a.Status().ConfigurationIndex)
		require.NoError(t, c.Err())
	})
}

// An operator adds a wiped voter as a learner, so the log has no intent that it votes. While it catches
// up, it reads configurations in which it is a voter with the disk that it has lost.
func TestWipedVoterThatIsAddedAsALearnerGoesOnAsking(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		d := &admitRecorder{refuse: errors.New("not yet")}
		c := startWithLog(t, d)
		c.wipe("c")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("c")))
		idle(time.Minute)
		require.Contains(t, c.roles("a"), "c:learner")
		d.mu.Lock()
		d.refuse = nil
		d.mu.Unlock()
		c.awaitVoters("abc")
	})
}
