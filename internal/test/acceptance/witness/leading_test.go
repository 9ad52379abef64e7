package witness_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// leaveNewestOnWitness loses a, after commands that only it and the witness have got.
func (c *cluster) leaveNewestOnWitness(kiB int) {
	c.Network.Isolate("b")
	c.write("a", kiB)
	c.Kill("a")
	c.Network.Heal()
}

// Scenario X1.
func TestWitnessHandsOverTheEntriesThatOnlyItHas(t *testing.T) {
	inCluster(t, 2, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.write("a", 2<<10)
		c.leaveNewestOnWitness(2 << 10)
		began := time.Now()
		require.Equal(t, raft.NodeID("b"), c.Leader())
		require.Less(t, time.Since(began), 2*electionTimeout+2*heartbeat, "the witness campaigns as soon as it has refused b")
		c.write("b", 64)
		c.requireWritten("b")
	})
}

// A witness retains nothing, so it says nothing about the readers of its group.
//
// Scenario X1.
func TestWitnessThatLeadsEndsNoInheritedRetention(t *testing.T) {
	inCluster(t, 1, fixture.Options{}, func(t *testing.T, c *cluster) {
		require.NoError(t, c.Node("a").RetainLog(t.Context(), 1))
		c.AddVoters("b")
		require.EqualValues(t, 1, c.Status("b").RetainedFrom)
		c.leaveNewestOnWitness(64)
		require.Equal(t, raft.NodeID("b"), c.Leader())
		require.EqualValues(t, 1, c.Status("b").RetainedFrom)
	})
}

// Scenario X1.
func TestCallersSeeNoLeaderWhileTheWitnessLeads(t *testing.T) {
	inCluster(t, 2, configured(fixture.ForwardingAll), func(t *testing.T, c *cluster) {
		var hasRun atomic.Bool
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c.Lead(ctx, "w", func(context.Context) { hasRun.Store(true) })
		c.DropEntriesTo("b")
		c.write("a", 64)
		c.Kill("a")
		c.Eventually(convergeTime, "the witness leads", func() bool { return len(c.Status("w").Peers) > 0 })
		settle()

		for _, id := range c.Running() {
			s := c.Status(id)
			require.Empty(t, s.Leader+raft.NodeID(s.LeaderAddress))
			require.NotEqual(t, raft.Leader, s.Role)
			require.Contains(t, s.Causes, raft.CauseNoLeader)
			require.Contains(t, s.Reason, "the witness w leads only until")
			require.Error(t, s.Readiness(raft.ReadyOptions{}).Err())
		}
		_, read := c.Node("b").ReadIndex(ctx)
		for _, err := range []error{read, fixture.Propose(ctx, c.Node("b"))} {
			var none *raft.NotLeaderError
			require.ErrorAs(t, err, &none)
			require.Empty(t, none.Leader)
		}
		soon, end := context.WithTimeout(ctx, electionTimeout)
		defer end()
		require.ErrorIs(t, c.Node("w").RemoveMember(soon, "a"), raft.ErrNotAccepted)
		require.Equal(t, "a:voter b:voter w:voter ", c.Roles("w"))

		c.Network.Intercept(nil)
		require.Equal(t, raft.NodeID("b"), c.Leader())
		c.requireWritten("b")
		require.False(t, hasRun.Load())
	})
}

// Of the majority that is left, d is below the floor and c lacks the newest entries.
//
// Scenario X2.
func TestWitnessThatLeadsSendsNoSnapshot(t *testing.T) {
	inCluster(t, 4, fixture.Options{}, func(t *testing.T, c *cluster) {
		c.Kill("d")
		c.write("a", 2<<10)
		c.awaitKept(1100)
		c.Kill("c")
		c.write("a", 256)
		c.Kill("a", "b")
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			_, isSnapshot := message.(*raft.InstallSnapshot)
			assert.False(t, isSnapshot && from == "w")
			return raft.Verdict{}
		})
		c.Start("c", "d")
		require.Equal(t, raft.NodeID("c"), c.Leader())
		c.write("c", 64)
		c.requireWritten("c", "d")
	})
}
