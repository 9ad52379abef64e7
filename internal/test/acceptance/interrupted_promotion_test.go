package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// a alone has the promotion of d, and d alone has the first entry of the next leader, which then fails. So a needs the
// vote of d, the third voter needs that of a, and both are refused.
func TestLearnerWithTheNewestLogEndsAnInterruptedPromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, clusterOptions{})
		c.join("d")
		preferred := newMember("d")
		preferred.Priority = 9
		require.NoError(t, c.node("a").AddLearner(t.Context(), preferred))
		had := c.awaitEqual()
		time.Sleep(electionTimeout)

		c.network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: from == "a" || to == "a" || hasEntries && to != "d"}
		})
		last := c.status("d").LastIndex
		preferred.Role = raft.Voter
		_, err := c.node("a").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
		requireUnknown(t, err)
		c.eventually(convergeTime, "an entry of the next leader", func() bool { return c.status("d").LastIndex > last })
		c.kill(c.status("d").Leader)
		c.network.Intercept(nil)

		c.eventually(2*convergeTime, "a voter to lead", func() bool { leader := c.anyLeader(); return leader != "" && leader != "d" })
		c.propose(c.leader(), "afterwards")
		c.awaitApplied(append(had, "afterwards")...)
		require.Equal(t, "abc", voters(c.status("d")))
	})
}
