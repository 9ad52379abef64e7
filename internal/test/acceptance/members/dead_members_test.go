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

// Each new machine votes before the old one ends. The next one starts after the removal of that, or while it is only silent.
func TestDeadVoterIsRemovedAfterItsSuccessorHasCome(t *testing.T) {
	t.Parallel()
	for _, pause := range []time.Duration{2 * deadAfter, 4 * electionTimeout} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 3, fixture.Options{Configure: removingDead})
			for _, pair := range [][2]raft.NodeID{{"d", "a"}, {"e", "b"}, {"f", "c"}} {
				c.Join(pair[0])
				require.NoError(t, c.Node(pair[1]).EnsureMember(t.Context(), fixture.Member(pair[0])))
				c.Kill(pair[1])
				time.Sleep(pause)
			}
			time.Sleep(2 * deadAfter)
			require.Equal(t, "d:voter e:voter f:voter ", c.Roles("f"))
			c.Kill("d")
			c.Propose(c.Leader(), "one failure is to spare")
			time.Sleep(2 * deadAfter)
			require.Equal(t, "d:voter e:voter f:voter ", c.Roles("f"))
		})
	}
}

// The first successor makes the number odd, which counts as growth. Each later one takes the place of the last dead voter.
func TestEarlySuccessorsCostAnEvenClusterNoFailureToSpare(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 4, fixture.Options{Configure: removingDead})
		for _, pair := range [][2]raft.NodeID{{"e", "a"}, {"f", "b"}, {"g", "c"}} {
			c.Join(pair[0])
			require.NoError(t, c.Node(pair[1]).EnsureMember(t.Context(), fixture.Member(pair[0])))
			c.Kill(pair[1])
			time.Sleep(2 * deadAfter)
		}
		require.Equal(t, "c:voter d:voter e:voter f:voter g:voter ", c.Roles("g"))
		c.Kill("d")
		c.Propose(c.Leader(), "one failure is to spare, as among four")
	})
}

func TestClusterKeepsTheSizeThatItWasGiven(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		initial      int
		dead, added  []raft.NodeID
		wantedVoters int
	}{
		"even from the start": {4, nil, nil, 4},
		"even after a swap":   {4, []raft.NodeID{"d"}, []raft.NodeID{"e"}, 4},
		"grown to three":      {1, nil, []raft.NodeID{"b", "c"}, 3},
		"grown to five":       {3, nil, []raft.NodeID{"d", "e"}, 5},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, test.initial, fixture.Options{Configure: removingDead})
				c.MakeLeader("a")
				c.Kill(test.dead...)
				for _, id := range test.added {
					c.Join(id)
					require.NoError(t, c.Node("a").EnsureMember(t.Context(), fixture.Member(id)))
				}
				c.Kill("b")
				time.Sleep(2 * deadAfter)
				require.Equal(t, test.wantedVoters, strings.Count(c.Roles("a"), ":voter"))
			})
		})
	}
}
