package repair_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A member that is being repaired gets its vote back, whatever else happens meanwhile.

// Alone, either promotion would leave a cluster that the next failure stops.
func TestTwoRepairedVotersReturnBesideADeadOne(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 5, fixture.Repairing(t))
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, entries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: entries && slices.Contains([]raft.NodeID{"c", "d"}, to)}
		})
		c.StartRepair("c")
		c.StartRepair("d")
		time.Sleep(convergeTime)
		c.Kill("e")
		time.Sleep(2 * convergeTime)
		c.Network.Intercept(nil)
		c.AwaitVoters("abcde")
	})
}

// A change waits for the entry of the consent, is entered before the ticket is written, and is lost with its leader.
func TestTicketRestsOnNoLostEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 5, fixture.Repairing(t))
		c.DelayAll(10 * time.Millisecond)
		had, consent := c.Applied("a"), c.Status("a").LastIndex+2 // the second one, asked for between the disks
		c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from == "a" && r.PrevLogIndex >= consent}
		})
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "the consent", func() bool { return c.Status("a").LastIndex >= consent })
		go c.Node("a").ChangeMembers(t.Context(), 0, fixture.UpdateTo("c", raft.Learner))
		c.Eventually(time.Minute, "a new disk", func() bool { return c.Status("c").Repairs == 1 })
		require.Equal(t, consent+1, c.Status("a").LastIndex)
		c.Kill("a")
		c.Network.Intercept(nil)
		c.AnyLeader()
		c.Start("a")
		c.AwaitRepair(had, "c")
		c.AwaitVoters("abcde")
	})
}

// Status does not list c while its disk is replaced, so an operator adds it.
func TestAdditionOfAVacancy(t *testing.T) {
	t.Parallel()
	vacate := func(t *testing.T) *fixture.Cluster {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		c.DelayAll(10 * time.Millisecond)
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "the vacancy", func() bool { return !strings.Contains(c.Roles("a"), "c:") })
		c.Kill("c")
		time.Sleep(2*electionTimeout + heartbeat/2)
		return c
	}
	synctest.Test(t, func(t *testing.T) {
		c := vacate(t)
		c.DropEntriesTo("c")
		c.Start("c")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.ErrorIs(t, c.Node("a").AddVoter(ctx, fixture.Member("c")), raft.ErrOutcomeUnknown)
		c.Network.Intercept(nil)
		c.AwaitVoters("abc")
	})
	synctest.Test(t, func(t *testing.T) {
		c := vacate(t)
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("c")))
		c.Start("c")
		c.RequireStableRoles("a:voter b:voter c:learner")
		c.AwaitEqual()
	})
}

// Without an expected configuration, the caller may or may not know that the member is a learner for now.
func TestUpdateThatMayMeanADemotionIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), raft.Member{ID: "c", Metadata: []byte("rack 7")}))
		holdConsent(c, "c")
		_, err := c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, fixture.UpdateTo("c", raft.Learner))
		require.ErrorIs(t, err, raft.ErrChangeInProgress)
		c.Network.Release("", "")
		c.AwaitVoters("abc")
	})
}

// The sound leader needs more than ten election timeouts to send its snapshot to c.
func TestDamagedMemberIsNotPreferredAsLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = 30*time.Second, 5 }))
		c.MakeLeader("a")
		c.Prefer("a", 5)
		for i := range 20 {
			c.Propose("a", fmt.Sprint("command ", i, " ", strings.Repeat("x", 20_000)))
		}
		for _, id := range c.IDs {
			c.Propose("a", "each node has a snapshot of its own")
			c.AwaitEqual()
			c.TakeSnapshot(id)
		}
		had := c.Applied("a")
		c.Network.Bandwidth("", "c", 30_000)
		c.Corrupt("c", fixture.SnapshotFiles, "command 10")
		c.Eventually(2*time.Minute, "a new disk", func() bool { return c.Status("c").Repairs == 1 })
		c.Corrupt("a", fixture.SnapshotFiles, "command 10")
		c.AwaitRepair(had, "c", "a")
		c.AwaitVoters("abc")
	})
}

// Two of five have given up their votes, and a third fails before they ask for their tickets again.
func TestMembersWithConsentDoNotBlockEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 5, fixture.Repairing(t))
		hasConsent := map[raft.NodeID]*atomic.Bool{"c": {}, "d": {}}
		c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			if r, ok := fixture.ForwardedAnswerIn(message); ok && r.Code == raft.CodeOK && hasConsent[to] != nil {
				hasConsent[to].Store(true)
			}
			r, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Hold: ok && r.Kind == raft.ForwardRepair && hasConsent[from].Load()}
		})
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Corrupt("d", fixture.LogFiles, "command 7")
		c.AwaitRoles("a:voter b:voter c:learner d:learner e:voter")
		time.Sleep(electionTimeout)
		c.Kill("e")
		c.Network.Intercept(nil)
		c.Network.Release("", "")
		c.AwaitVoters("abcde")
	})
}

// A voter is removed during its repair, and is added again as a learner.
func TestTicketGivesNoVoteAfterARemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		c.Corrupt("c", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "a new disk", func() bool { return c.Status("c").Repairs == 1 })
		c.Kill("c")
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("c")))
		c.Start("c")
		fixture.Idle(time.Minute)
		require.Equal(t, "a:voter b:voter c:learner ", c.Roles("a"))
		require.Empty(t, c.Status("c").Reason)
	})
}
