package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// A member that is being repaired gets its vote back, whatever else happens meanwhile.

// Alone, either promotion would leave a cluster that the next failure stops.
func TestTwoRepairedVotersReturnBesideADeadOne(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 5, repairing(t))
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
			_, entries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: entries && slices.Contains([]raft.NodeID{"c", "d"}, to)}
		})
		c.startRepair("c")
		c.startRepair("d")
		time.Sleep(convergeTime)
		c.kill("e")
		time.Sleep(2 * convergeTime)
		c.network.Intercept(nil)
		c.awaitVoters("abcde")
	})
}

// From the consent on, two voters are left, so the cluster needs both.
func TestRepairGoesOnWhenAFailedVoterReturns(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		had := c.applied("a")
		c.holdConsent("c")
		c.kill("a")
		idle(time.Minute)
		require.False(t, slices.ContainsFunc(c.running(), c.isLeader))
		c.start("a")
		c.awaitRepair(had, "c")
		c.awaitVoters("abc")
	})
}

// A change waits for the entry of the consent, is entered before the ticket is written, and is lost with its leader.
func TestTicketRestsOnNoLostEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 5, repairing(t))
		c.delayAll(10 * time.Millisecond)
		had, consent := c.applied("a"), c.status("a").LastIndex+2 // the second one, asked for between the disks
		c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
			r, ok := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: ok && from == "a" && r.PrevLogIndex >= consent}
		})
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "the consent", func() bool { return c.status("a").LastIndex >= consent })
		go c.node("a").ChangeMembers(t.Context(), 0, updateTo("c", raft.Learner))
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("c").Repairs == 1 })
		require.Equal(t, consent+1, c.status("a").LastIndex)
		c.kill("a")
		c.network.Intercept(nil)
		c.anyLeader()
		c.start("a")
		c.awaitRepair(had, "c")
		c.awaitVoters("abcde")
	})
}

// Status does not list c while its disk is replaced, so an operator adds it.
func TestAdditionOfAVacancy(t *testing.T) {
	t.Parallel()
	vacate := func(t *testing.T) *cluster {
		c := startFilled(t, 3, repairing(t))
		c.delayAll(10 * time.Millisecond)
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "the vacancy", func() bool { return !strings.Contains(c.roles("a"), "c:") })
		c.kill("c")
		time.Sleep(2*electionTimeout + heartbeat/2)
		return c
	}
	synctest.Test(t, func(t *testing.T) {
		c := vacate(t)
		c.dropEntriesTo("c")
		c.start("c")
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		require.ErrorIs(t, c.node("a").AddVoter(ctx, newMember("c")), raft.ErrOutcomeUnknown)
		c.network.Intercept(nil)
		c.awaitVoters("abc")
	})
	synctest.Test(t, func(t *testing.T) {
		c := vacate(t)
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("c")))
		c.start("c")
		c.requireStableRoles("a:voter b:voter c:learner")
		c.awaitEqual()
	})
}

// Without an expected configuration, the caller may or may not know that the member is a learner for now.
func TestUpdateThatMayMeanADemotionIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "c", Metadata: []byte("rack 7")}))
		c.holdConsent("c")
		_, err := c.node("a").ChangeMembers(timeoutContext(t), 0, updateTo("c", raft.Learner))
		require.ErrorIs(t, err, raft.ErrChangeInProgress)
		c.network.Release("", "")
		c.awaitVoters("abc")
	})
}

// The sound leader needs more than ten election timeouts to send its snapshot to c.
func TestDamagedMemberIsNotPreferredAsLeader(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, repairing(t, func(config *raft.Config) { config.ScrubInterval, config.TrailingEntries = 30*time.Second, 5 }))
		c.makeLeader("a")
		c.prefer("a", 5)
		for i := range 20 {
			c.propose("a", fmt.Sprint("command ", i, " ", strings.Repeat("x", 20_000)))
		}
		for _, id := range c.ids {
			c.propose("a", "each node has a snapshot of its own")
			c.awaitEqual()
			c.takeSnapshot(id)
		}
		had := c.applied("a")
		c.network.Bandwidth("", "c", 30_000)
		c.corrupt("c", snapshotFiles, "command 10")
		c.eventually(2*time.Minute, "a new disk", func() bool { return c.status("c").Repairs == 1 })
		c.corrupt("a", snapshotFiles, "command 10")
		c.awaitRepair(had, "c", "a")
		c.awaitVoters("abc")
	})
}

// Neither the fields that the leader saw when the node asked, nor those in its Config, come back.
func TestUpdateDuringARepairHolds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, func(config *raft.Config) { config.Metadata = []byte("old") }))
		time.Sleep(convergeTime)
		c.startRepair("c")
		time.Sleep(electionTimeout)
		s := c.status("a")
		m := s.Members[2]
		m.Metadata = []byte("new")
		_, err := c.node("a").ChangeMembers(timeoutContext(t), s.ConfigurationIndex, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.awaitVoters("abc")
		time.Sleep(convergeTime)
		require.Equal(t, "new", string(c.status("a").Members[2].Metadata))
	})
}

// Two of five have given up their votes, and a third fails before they ask for their tickets again.
func TestMembersWithConsentDoNotBlockEachOther(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 5, repairing(t))
		hasConsent := map[raft.NodeID]*atomic.Bool{"c": {}, "d": {}}
		c.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			if r, ok := forwardedAnswerIn(message); ok && r.Code == raft.CodeOK && hasConsent[to] != nil {
				hasConsent[to].Store(true)
			}
			r, ok := message.(*raft.ForwardRequest)
			return raft.Verdict{Hold: ok && r.Kind == raft.ForwardRepair && hasConsent[from].Load()}
		})
		c.corrupt("c", logFiles, "command 7")
		c.corrupt("d", logFiles, "command 7")
		c.awaitRoles("a:voter b:voter c:learner d:learner e:voter")
		time.Sleep(electionTimeout)
		c.kill("e")
		c.network.Intercept(nil)
		c.network.Release("", "")
		c.awaitVoters("abcde")
	})
}

func TestLateRequestOfAReplacedDiskTakesNoVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		var isLate atomic.Bool
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if r, ok := message.(*raft.ForwardRequest); ok && r.Kind == raft.ForwardRepair && !isLate.Swap(true) {
				return raft.Verdict{Delay: 20 * time.Second}
			}
			return raft.Verdict{}
		})
		had := c.applied("a")
		c.startRepair("c")
		c.awaitRepair(had, "c")
		c.requireStableRoles(threeVoters)
	})
}

func TestClearedMetadataKeepsTheVoteOfARepairingMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), raft.Member{ID: "c", Metadata: []byte("draining")}))
		had := c.awaitEqual()
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "the consent", func() bool { return c.roles("a") == "a:voter b:voter c:learner " })
		time.Sleep(10 * time.Millisecond)
		s := c.status("a")
		m := s.Members[2]
		m.Metadata = nil
		_, err := c.node("a").ChangeMembers(timeoutContext(t), s.ConfigurationIndex, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.awaitRepair(had, "c")
		c.awaitVoters("abc")
		c.requireStableRoles(threeVoters)
	})
}

// A voter is removed during its repair, and is added again as a learner.
func TestTicketGivesNoVoteAfterARemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.corrupt("c", logFiles, "command 7")
		c.eventually(time.Minute, "a new disk", func() bool { return c.status("c").Repairs == 1 })
		c.kill("c")
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("c")))
		c.start("c")
		idle(time.Minute)
		require.Equal(t, "a:voter b:voter c:learner ", c.roles("a"))
	})
}
