package members_test

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// probePeriod is the time between two probes of a link that works.
const probePeriod = 4 * electionTimeout

func numbered(i int) raft.NodeID { return raft.NodeID(fmt.Sprintf("n%02d", i)) }

// startNumbered starts voters and then learners, whose ids sort as their numbers do. The first one leads.
func startNumbered(t *testing.T, voters, learners int) *fixture.Cluster {
	c := fixture.NewCluster(t, 0, fixture.Options{})
	for i := range voters {
		c.Add(numbered(i))
	}
	c.Start(c.IDs...)
	c.MakeLeader(numbered(0))
	for i := range learners {
		c.Join(numbered(voters + i))
		require.NoError(t, c.Node(numbered(0)).AddLearner(fixture.TimeoutContext(t), fixture.Member(numbered(voters+i))))
	}
	time.Sleep(2*probePeriod + heartbeat/2)
	return c
}

// probesOfAPeriod returns whom each member probes.
func probesOfAPeriod(c *fixture.Cluster) map[raft.NodeID][]raft.NodeID {
	var mu sync.Mutex
	probed := map[raft.NodeID][]raft.NodeID{}
	c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
		if call, ok := message.(*raft.ForwardRequest); ok && call.Kind == raft.ForwardProbe {
			mu.Lock()
			defer mu.Unlock()
			probed[from] = append(probed[from], to)
		}
		return raft.Verdict{}
	})
	time.Sleep(probePeriod)
	c.Network.Intercept(nil)
	synctest.Wait()
	return probed
}

// A voter needs its leader, and others for a majority without that. It looks at one more in turn. A learner needs only its leader.
func TestIdleMemberProbesOnlyThoseThatItNeeds(t *testing.T) {
	t.Parallel()
	many := testenv.Size(11, 50)
	for _, size := range []struct{ voters, learners int }{{5, 0}, {many, 0}, {5, many - 5}} {
		t.Run(fmt.Sprintf("%d voters and %d learners", size.voters, size.learners), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startNumbered(t, size.voters, size.learners)
				probed, total := probesOfAPeriod(c), 0
				for _, peers := range probed {
					total += len(peers)
				}
				t.Logf("%d probes in a period", total)
				require.Len(t, probed[numbered(0)], len(c.IDs)-1)
				for i, id := range c.IDs[1:] {
					require.Contains(t, probed[id], numbered(0), id)
					if isVoter := i+1 < size.voters; isVoter {
						require.Len(t, probed[id], 1+size.voters/2+1, id)
					} else {
						require.Len(t, probed[id], 1, id)
					}
					require.Empty(t, c.FailedChecks(id, raft.ReadyOptions{}), id)
				}
			})
		})
	}
}

func TestMemberProbesItsNewLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startNumbered(t, 3, 1)
		learner, next := numbered(3), numbered(2)
		dropCalls(c, func(from, to raft.NodeID) bool { return from == learner && to == next })
		time.Sleep(2 * probePeriod)
		require.Empty(t, c.FailedChecks(learner, raft.ReadyOptions{}))
		c.MakeLeader(next)
		time.Sleep(16 * electionTimeout)
		require.Contains(t, c.Status(learner).Reason, "it cannot call its leader "+string(next))
	})
}

// Of the voters that n01 cannot call, it probes only n05 all the time.
func TestVoterOfManyIsNotReadyOnceItLacksAMajority(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startNumbered(t, 9, 0)
		lost := []raft.NodeID{"n05", "n06", "n07", "n08"}
		dropCalls(c, func(from, to raft.NodeID) bool { return from == "n01" && slices.Contains(lost, to) })
		time.Sleep(16 * electionTimeout)
		require.Contains(t, c.Status("n01").Causes, raft.CauseCutOff)
		dropCalls(c, func(from, to raft.NodeID) bool { return from == "n01" && slices.Contains(lost[:3], to) })
		c.AwaitReady("n01")

		c.Network.Intercept(nil)
		time.Sleep(2 * probePeriod)
		require.Len(t, probesOfAPeriod(c)["n01"], 6)
	})
}
