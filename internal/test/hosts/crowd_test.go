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
