package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A program calls Found at every start. The cluster has grown since its founding, and all founders lose their data.

// outgrow founds a cluster with a list that starts with a, and adds the voters x, y and z. a leads.
func outgrow(t *testing.T, list string, options fixture.Options) (c *fixture.Cluster, founders []raft.NodeID) {
	c = fixture.WaitingNodes(t, len(list), options)
	founders = append(founders, c.IDs...)
	c.Start(founders...)
	require.NoError(t, c.Found(list))
	c.MakeLeader("a")
	c.AddVoters("x", "y", "z")
	c.Propose("a", "kept")
	return c, founders
}

func TestWipedFoundersHearFromTheirClusterBeforeTheyConsent(t *testing.T) {
	t.Parallel()
	for _, list := range []string{"a", "ab"} {
		for _, leader := range []raft.NodeID{"a", "x"} {
			synctest.Test(t, func(t *testing.T) {
				c, founders := outgrow(t, list, fixture.Options{Configure: withoutHealing})
				c.MakeLeader(leader)
				time.Sleep(heartbeat / 2)
				for _, id := range founders {
					c.Wipe(id)
				}
				require.ErrorIs(t, c.Found(list), raft.ErrOtherDisk)
				for _, id := range founders {
					require.NoError(t, c.Node(c.LeaderOf("x", "y", "z")).EnsureMember(fixture.TimeoutContext(t), fixture.Member(id)))
				}
				c.AwaitApplied("kept")
			})
		}
	}
}

func TestSoleFounderOfASecondClusterStopsOnceTheFirstReachesIt(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := outgrow(t, "a", fixture.Options{Ended: fixture.MayLoseDisk})
			c.Network.Isolate("a")
			c.Wipe("a")
			require.NoError(t, c.Found("a"), "it cannot tell this from a first start")
			c.Propose(c.LeaderOf("a"), "lost")
			if restarts {
				c.Restart("a")
			}
			c.Network.Heal()
			time.Sleep(convergeTime)
			require.ErrorIs(t, c.Node("a").Err(), raft.ErrOtherDisk)
		})
	}
}
