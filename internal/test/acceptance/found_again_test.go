package raft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// A program calls Found at every start. The cluster has grown since its founding, and all founders lose their data.

// outgrow founds a cluster with a list that starts with a, and adds the voters x, y and z. a leads.
func outgrow(t *testing.T, list string, options clusterOptions) (c *cluster, founders []raft.NodeID) {
	c = waitingNodes(t, len(list), options)
	founders = append(founders, c.ids...)
	c.start(founders...)
	require.NoError(t, c.found(list))
	c.makeLeader("a")
	c.addVoters("x", "y", "z")
	c.propose("a", "kept")
	return c, founders
}

func TestWipedFoundersHearFromTheirClusterBeforeTheyConsent(t *testing.T) {
	t.Parallel()
	for _, list := range []string{"a", "ab"} {
		for _, leader := range []raft.NodeID{"a", "x"} {
			synctest.Test(t, func(t *testing.T) {
				c, founders := outgrow(t, list, clusterOptions{})
				c.makeLeader(leader)
				time.Sleep(heartbeat / 2)
				for _, id := range founders {
					c.wipe(id)
				}
				require.ErrorIs(t, c.found(list), raft.ErrOtherDisk)
				for _, id := range founders {
					require.NoError(t, c.node(c.leaderOf("x", "y", "z")).EnsureMember(timeoutContext(t), newMember(id)))
				}
				c.awaitApplied("kept")
			})
		}
	}
}

func TestSoleFounderOfASecondClusterStopsOnceTheFirstReachesIt(t *testing.T) {
	t.Parallel()
	for _, restarts := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := outgrow(t, "a", clusterOptions{ended: mayLoseDisk})
			c.network.Isolate("a")
			c.wipe("a")
			require.NoError(t, c.found("a"), "it cannot tell this from a first start")
			c.propose(c.leaderOf("a"), "lost")
			if restarts {
				c.restart("a")
			}
			c.network.Heal()
			time.Sleep(convergeTime)
			require.ErrorIs(t, c.node("a").Err(), raft.ErrOtherDisk)
		})
	}
}
