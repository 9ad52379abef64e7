package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// a alone has the promotion of d, and d alone has the first entry of the next leader, which then fails. So a needs the
// vote of d, the third voter needs that of a, and both are refused.
func TestLearnerWithTheNewestLogEndsAnInterruptedPromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.Join("d")
		preferred := fixture.Member("d")
		preferred.Priority = 9
		require.NoError(t, c.Node("a").AddLearner(t.Context(), preferred))
		had := c.AwaitEqual()
		time.Sleep(electionTimeout)

		c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: from == "a" || to == "a" || hasEntries && to != "d"}
		})
		last := c.Status("d").LastIndex
		preferred.Role = raft.Voter
		_, err := c.Node("a").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
		fixture.RequireUnknown(t, err)
		c.Eventually(convergeTime, "an entry of the next leader", func() bool { return c.Status("d").LastIndex > last })
		c.Kill(c.Status("d").Leader)
		c.Network.Intercept(nil)

		c.Eventually(2*convergeTime, "a voter to lead", func() bool { leader := c.AnyLeader(); return leader != "" && leader != "d" })
		c.Propose(c.Leader(), "afterwards")
		c.AwaitApplied(append(had, "afterwards")...)
		require.Equal(t, "abc", fixture.Voters(c.Status("d")))
	})
}
