package hosts_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// What thousands of groups do at the same time must not keep their hosts from electing leaders.

func TestGroupsWithoutALeaderAskOnlyForVotes(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.foundIdle(3)
		var votes, questions atomic.Int64
		f.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if call, isCall := message.(*raft.ForwardRequest); isCall && call.Group != 0 {
				questions.Add(1)
			} else if _, isVote := message.(*raft.VoteRequest); isVote {
				votes.Add(1)
			}
			return raft.Verdict{Drop: true}
		})
		time.Sleep(30 * electionTimeout)
		require.Positive(t, votes.Load())
		require.Zero(t, questions.Load())
	})
}

// A host that restarts makes the comparisons of all its groups due at once.
func TestSleepersWakeForAComparisonAFewAtATime(t *testing.T) {
	testenv.FullOnly(t, "needs more groups than a host lets elect or call at a time")
	t.Parallel()
	inBubble(t, 3, comparing, func(t *testing.T, f *fleet) {
		groups := f.foundIdle(manyGroups)
		f.sleepOn("a", groups)
		most := 0
		for range 2 * compareInterval / (heartbeat / 2) {
			time.Sleep(heartbeat / 2)
			most = max(most, manyGroups-f.host("a").Status().Asleep)
		}
		require.Positive(t, most)
		require.LessOrEqual(t, most, 192)
		for _, group := range groups {
			require.NotNil(t, f.node("a", group).Status().Comparison, "group %d", group)
		}
	})
}

func TestRecordsOfNewReplicasLeaveASlowDiskToTheLog(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: func(c *raft.HostConfig) { c.Repair = true }}, func(t *testing.T, f *fleet) {
		const groups, syncTime = 24, electionTimeout / 4
		var records atomic.Int64
		f.machines["a"].disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, "/cluster") {
				records.Add(1)
				time.Sleep(syncTime)
			}
			return nil
		})
		f.foundIdle(1)
		began := time.Now()
		for group := raft.GroupID(2); group <= groups; group++ {
			f.createOnAll(group, abc...)
			time.Sleep(syncTime)
		}
		require.Less(t, time.Duration(records.Load())*syncTime, time.Since(began)/2)
		time.Sleep(10 * groups * syncTime)
		require.EqualValues(t, groups, records.Load())
	})
}

func TestStallOfTheDiskPostponesNoRecordForLong(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, options{configure: func(c *raft.HostConfig) { c.Repair = true }}, func(t *testing.T, f *fleet) {
		const groups = 16
		var records atomic.Int64
		until := time.Now().Add(20 * electionTimeout)
		f.machines["a"].disk.Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpSync && strings.HasSuffix(op.Name, "/cluster") {
				time.Sleep(time.Until(until))
				records.Add(1)
			}
			return nil
		})
		for group := range raft.GroupID(groups) {
			f.create("a", group+1, "a")
		}
		time.Sleep(21 * electionTimeout)
		f.create("a", groups+1, "a")
		time.Sleep(20 * electionTimeout)
		require.EqualValues(t, groups+1, records.Load())
	})
}

// a lists b in its Peers, and shares no group with it.
func TestLargeHostKeepsReportingASecondCluster(t *testing.T) {
	testenv.FullOnly(t, "needs thousands of groups")
	t.Parallel()
	inBubble(t, 2, options{configure: func(c *raft.HostConfig) {
		if c.MaxGroups, c.SegmentBytes = 8192, 4<<20; c.ID == "a" {
			c.Peers = peers("a", "b")
		}
	}}, func(t *testing.T, f *fleet) {
		for group := range raft.GroupID(8000) {
			f.create("a", group+1, "a")
		}
		f.create("b", 1, "b")
		time.Sleep(40 * electionTimeout)
		for range 50 {
			time.Sleep(electionTimeout)
			require.NotEmpty(t, f.node("a", 1).Status().OtherCluster)
			require.NotEmpty(t, f.node("b", 1).Status().OtherCluster)
		}
	})
}

// Each new leader tells the member that was removed last, however long ago that was.
func TestGroupSleepsSoonAlthoughItsFormerMemberIsDeleted(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{}, func(t *testing.T, f *fleet) {
		f.found(1)
		require.NoError(t, f.makeLeader(1, "a").RemoveMember(f.context(), "c"))
		time.Sleep(12 * electionTimeout)
		require.NoError(t, f.host("c").Delete(f.context(), 1))
		f.makeLeader(1, "b")
		time.Sleep(2 * electionTimeout)
		require.True(t, f.node("b", 1).Status().Asleep)
	})
}
