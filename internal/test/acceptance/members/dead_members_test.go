package members_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// Config.RemoveDeadAfter.

var deadAfter = testenv.Size(8*time.Second, 20*time.Second)

func removingDead(config *raft.Config) { config.RemoveDeadAfter = deadAfter }

// startWithLearner starts three voters, which a leads, and the learner d.
func startWithLearner(t *testing.T, configure func(*raft.Config)) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Options{Configure: configure, Ended: fixture.MayBeRemoved})
	c.MakeLeader("a")
	c.Join("d")
	require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
	c.Leader()
	return c
}

func TestDeadLearnerIsRemoved(t *testing.T) {
	t.Parallel()
	for limit, after := range map[time.Duration]time.Duration{deadAfter: deadAfter, time.Nanosecond: electionTimeout} {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLearner(t, func(config *raft.Config) { config.RemoveDeadAfter = limit })
			c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
			c.Kill("d")
			time.Sleep(after - 2*heartbeat)
			require.Len(t, c.Status("a").Members, 4)
			time.Sleep(4 * heartbeat)
			require.Equal(t, fixture.ThreeVoters+" ", c.Roles("b"))
		})
	}
}

func TestDeadMembersStayByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLearner(t, nil)
		c.Kill("c", "d")
		fixture.Idle(5 * time.Minute)
		require.Equal(t, fixture.ThreeVoters+" d:learner ", c.Roles("a"))
	})
}

func TestNegativeRemoveDeadAfterIsRefused(t *testing.T) {
	t.Parallel()
	c := fixture.NewCluster(t, 1, fixture.Options{Configure: func(config *raft.Config) { config.RemoveDeadAfter = -time.Second }})
	_, err := raft.NewNode(c.Config("a"), fixture.NewRecorder(), c.Network.Transport("a"))
	require.ErrorContains(t, err, "RemoveDeadAfter is -1s")
}

// d is not meant to vote, so it replaces no voter.
func TestDeadVoterStaysWithoutASuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLearner(t, removingDead)
		c.Kill("c")
		c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
		c.Start("c")
		c.Kill("b")
		c.Propose("a", "c counts again")
	})
}

// d waits to be swapped for c. It has never voted, so a new disk does not make it a voter that returns.
func TestNewcomerWithANewDiskIsStillSwapped(t *testing.T) {
	t.Parallel()
	for name, replaceDisk := range map[string]func(*fixture.Cluster){
		"repaired": func(c *fixture.Cluster) { c.StartRepair("d") },
		"wiped": func(c *fixture.Cluster) {
			c.Kill("d")
			require.NoError(c.T, os.RemoveAll(c.Config("d").DataDir))
			c.Start("d")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) {
					config.RemoveDeadAfter = testenv.Size(20*time.Second, time.Minute)
					if config.Join {
						config.Peers = map[raft.NodeID]string{"a": fixture.AddressOf("a")}
					}
				}))
				c.Kill("c")
				c.Join("d")
				time.Sleep(convergeTime)
				require.Equal(t, fixture.ThreeVoters+" d:learner ", c.Roles("a"))
				replaceDisk(c)
				c.Eventually(2*time.Minute, "the swap", func() bool { return c.Roles("a") == "a:voter b:voter d:voter " })
			})
		})
	}
}

// b dies during its repair, d later. A spare could take the place of d.
func TestDeadMemberWithConsentBlocksNoSwap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 4, fixture.Repairing(t, func(config *raft.Config) { config.RemoveDeadAfter = 10 * time.Second }))
		c.Corrupt("b", fixture.LogFiles, "command 7")
		c.Eventually(time.Minute, "the consent", func() bool { return strings.Contains(c.Roles("a"), "b:learner") })
		c.Kill("b")
		time.Sleep(time.Second)
		c.Kill("d")
		fixture.Idle(time.Minute)
		for _, id := range []raft.NodeID{"e", "f"} {
			c.Join(id)
			require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member(id)))
		}
		c.Eventually(5*time.Minute, "both swaps", func() bool { return c.Roles("a") == "a:voter c:voter e:voter f:voter " })
	})
}
