package snapshots_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// withDeferringVoter calls test while voter c has a snapshot, and gets the retained commands before it from leader a. That
// would take over ten election timeouts. They begin at from and end at last, and only changes of members follow.
func withDeferringVoter(t *testing.T, test func(t *testing.T, c *fixture.Cluster, from, last raft.Index)) {
	narrow := func(c *raft.Config) {
		inSmallPieces(c)
		c.MaxInflightMessages = 1
	}
	inFeedCluster(t, 3, fixture.Options{Configure: narrow}, func(t *testing.T, c *fixture.Cluster) {
		c.Stop("c")
		time.Sleep(2 * electionTimeout)
		c.ProposeMany("a", 0, 5)
		from, last := c.Propose("a", "read").Index+1, raft.Index(0)
		for _, id := range c.Running() {
			require.NoError(t, c.Node(id).RetainLog(t.Context(), from))
		}
		for i := range 150 {
			last = c.Propose("a", fmt.Sprint(i, strings.Repeat("x", 64))).Index
		}
		c.Prefer("a", 1)
		c.Prefer("b", 1)
		c.AwaitEqual()
		for _, id := range c.Running() {
			c.TakeSnapshot(id)
		}
		c.Network.Isolate("c")
		c.Start("c")
		require.NoError(t, c.Node("c").RetainLog(t.Context(), from))
		c.Network.Intercept(func(sender, to raft.NodeID, message any) raft.Verdict {
			if _, isAppend := message.(*raft.AppendEntries); isAppend && sender == "a" && to == "c" {
				return raft.Verdict{Delay: electionTimeout / 10}
			}
			return raft.Verdict{}
		})
		c.Network.Heal()
		c.Eventually(convergeTime, "some retained entries", func() bool { s := c.Status("c"); return s.SnapshotIndex > from && s.LastIndex > from })
		require.Less(t, c.Status("c").LastIndex, from+10)
		test(t, c, from, last)
	})
}

// Whatever ends the deferral, a reader that misses no command goes on.
func TestCommandsAndElectionsDoNotWaitForRetainedEntries(t *testing.T) {
	for name, need := range map[string]func(*fixture.Cluster){
		"the other follower is down": func(c *fixture.Cluster) { c.Kill("b") },
		"its disk hangs": func(c *fixture.Cluster) {
			c.Disk("b").Stall()
			c.T.Cleanup(c.Disk("b").Resume)
		},
		"the voter hears no leader": func(c *fixture.Cluster) {
			c.Network.Isolate("c")
			time.Sleep(6 * electionTimeout)
			c.Network.Heal()
		},
	} {
		t.Run(name, func(t *testing.T) {
			withDeferringVoter(t, func(t *testing.T, c *fixture.Cluster, _, last raft.Index) {
				need(c)
				began := time.Now()
				index := c.Propose("a", "needs c").Index
				c.Eventually(convergeTime, "the command on c", func() bool { return c.Status("c").AppliedIndex >= index })
				require.Less(t, time.Since(began), 3*electionTimeout)
				require.True(t, c.Status("c").RetentionLost)
				seen, err := readFeed(c, "c", last+1)
				require.NoError(t, err)
				require.Equal(t, []string{"needs c"}, seen)
			})
		})
	}
}

// A new leader knows of no follower that has its entries, and hears first of the one that lacks them.
func TestCommandsAndHandoversLeaveAVoterItsRetention(t *testing.T) {
	withDeferringVoter(t, func(t *testing.T, c *fixture.Cluster, from, _ raft.Index) {
		c.Disk("a").Slow(electionTimeout / 100)
		c.Disk("b").Slow(electionTimeout / 100)
		for range 10 {
			c.Propose("a", "without c")
			time.Sleep(electionTimeout / 4)
		}
		require.NoError(t, c.Node("a").TransferLeadership(t.Context(), "b"))
		c.Propose("b", "without c")
		c.AwaitEqual()
		require.False(t, c.Status("c").RetentionLost)
		seen, err := readFeed(c, "c", from)
		require.NoError(t, err)
		require.Len(t, seen, 161)
	})
}

// It is no majority by itself.
func TestPauseOfTheOtherDisksLeavesAVoterItsRetention(t *testing.T) {
	withDeferringVoter(t, func(t *testing.T, c *fixture.Cluster, _, _ raft.Index) {
		c.Disk("a").Stall()
		c.Disk("b").Stall()
		ended := c.ProposeLater(t.Context(), "a", "x")
		time.Sleep(electionTimeout * 13 / 10)
		c.Disk("a").Resume()
		c.Disk("b").Resume()
		require.NoError(t, c.AwaitOutcome(ended).Err)
		time.Sleep(electionTimeout)
		require.False(t, c.Status("c").RetentionLost)
	})
}
