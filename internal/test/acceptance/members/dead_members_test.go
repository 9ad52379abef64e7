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

// startRemovingDead starts three voters that admit every node and remove dead members.
func startRemovingDead(t *testing.T) *fixture.Cluster {
	options := fixture.WithSameConfig(3, fixture.AdmitAll)
	options.Each = func(_ raft.NodeID, config *raft.Config) { removingDead(config) }
	c := fixture.StartCluster(t, 3, options)
	c.AwaitVoters("abc")
	c.MakeLeader("a")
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

func TestSilenceCountsFromTheElection(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := startWithLearner(t, removingDead)
		c.Kill("d")
		time.Sleep(deadAfter - time.Second)
		leader := succeed(c)
		time.Sleep(deadAfter - time.Second)
		require.Len(t, c.Status(leader).Members, 4)
		time.Sleep(2 * time.Second)
		require.Len(t, c.Status(leader).Members, 3)
	})
}

func TestLearnerIsNotDeadBeforeItHasRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Configure: removingDead})
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("b")))
		time.Sleep(3 * deadAfter)
		c.Join("b")
		c.RequireStableRoles("a:voter b:learner")
		c.Kill("b")
		c.AwaitRoles("a:voter")
	})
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

func TestDeadVoterIsSwappedInOneChange(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"AddVoter", "EnsureMember"} {
		for _, silence := range fixture.FirstOf(1, []time.Duration{time.Second, 2 * deadAfter}) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithLearner(t, removingDead)
				c.DelayAll(20 * time.Millisecond) // every configuration lasts long enough to be seen
				c.Kill("c")
				died := time.Now()
				time.Sleep(silence)
				var ended <-chan error
				if call == "AddVoter" {
					ended = c.AddLater(t.Context(), "a", "d")
				} else {
					ended = c.EnsureLater(t.Context(), "b", raft.Member{ID: "d", Role: raft.Voter})
				}
				c.Eventually(time.Minute, "the swap", func() bool {
					s := c.Status("a")
					require.Contains(t, []string{"abc", "abd"}, fixture.Voters(s))
					return len(s.Members) == 3
				})
				require.Greater(t, time.Since(died), deadAfter-heartbeat)
				require.NoError(t, <-ended)
				c.Kill("b")
				c.Propose("a", "d counts")
			})
		}
	}
}

func TestVoterThatReturnsInTimeIsNotSwapped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRemovingDead(t)
		c.Kill("c")
		c.Join("d")
		time.Sleep(deadAfter - 2*time.Second)
		require.Equal(t, fixture.ThreeVoters+" d:learner ", c.Roles("a"))
		c.Start("c")
		c.AwaitVoters("abcd")
	})
}

// Each machine, including the leader, is replaced under a new id without any call by an operator.
func TestMachinesAreReplacedUnderNewNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRemovingDead(t)
		c.Propose("a", "x")
		for _, step := range []struct {
			dead, next raft.NodeID
			voters     string
		}{{"c", "d", "abd"}, {"a", "e", "bde"}} {
			c.Kill(step.dead)
			c.Join(step.next)
			c.AwaitVoters(step.voters)
		}
		c.AwaitRoles("b:voter d:voter e:voter")
		c.Kill("b")
		c.Propose(c.Leader(), "y")
		c.AwaitApplied("x", "y")
	})
}

func TestTwoDeadVotersAreSwapped(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := startRemovingDead(t)
		c.Join("d")
		c.Join("e")
		c.AwaitVoters("abcde")
		c.Kill("d", "e")
		c.Join("f")
		c.Join("g")
		time.Sleep(deadAfter / 2)
		succeed(c)
		c.Eventually(time.Minute, "both swaps", func() bool {
			all := fixture.Voters(c.Status("a"))
			require.Len(t, all, 5)
			return all == "abcfg"
		})
	})
}

func TestSwappedVoterComesBack(t *testing.T) {
	t.Parallel()
	t.Run("without Join it disturbs no member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLearner(t, removingDead)
			c.Kill("c")
			require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("d")))
			c.Start("c")
			c.RequireStableLeader("a", 2*convergeTime, "beside c")
			require.Equal(t, "a:voter b:voter d:voter ", c.Roles("a"))
		})
	})
	t.Run("with Join it asks again", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startRemovingDead(t)
			c.Kill("c")
			c.Join("d")
			c.AwaitVoters("abd")
			time.Sleep(2 * convergeTime) // until then the leader would tell it to stop
			c.Start("c")
			c.AwaitVoters("abcd")
		})
	})
}

// c regains its own vote, so e stays and the number of voters does not fall.
func TestReturningVoterReplacesNoMember(t *testing.T) {
	t.Parallel()
	for name, lose := range fixture.Sample(map[string]func(c *fixture.Cluster){
		"repair": func(c *fixture.Cluster) {
			c.Corrupt("c", fixture.LogFiles, "command 7")
			c.AwaitRepair(c.Applied("a"), "c")
		},
		"a lost disk": func(c *fixture.Cluster) {
			c.Options.Each = nil
			c.Options.Configure = removingDead
			c.Wipe("c")
			require.NoError(c.T, c.Node("a").EnsureMember(c.T.Context(), fixture.Member("c")))
		},
	}, "a lost disk") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 5, fixture.Repairing(t, removingDead))
				c.Kill("e")
				time.Sleep(2 * deadAfter)
				lose(c)
				c.AwaitRoles(fixture.ThreeVoters + " d:voter e:voter")
			})
		})
	}
}

// A voter is a learner during its repair. If it dies then, it is still swapped and not just removed.
func TestVoterDiesDuringItsRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, removingDead))
		c.StartRepair("c")
		c.Kill("c")
		time.Sleep(2 * deadAfter)
		require.Contains(t, c.Roles("a"), "c:")
		c.Join("d")
		require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("d")))
		require.Equal(t, "a:voter b:voter d:voter", strings.TrimSpace(c.Roles("a")))
	})
}

// d waits to be swapped for c. It has never voted, so a new disk does not make it a voter that returns.
func TestNewcomerWithANewDiskIsStillSwapped(t *testing.T) {
	t.Parallel()
	for name, replaceDisk := range fixture.Sample(map[string]func(*fixture.Cluster){
		"repaired": func(c *fixture.Cluster) { c.StartRepair("d") },
		"wiped": func(c *fixture.Cluster) {
			c.Kill("d")
			require.NoError(c.T, os.RemoveAll(c.Config("d").DataDir))
			c.Start("d")
		},
	}, "wiped") {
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

// The new machine gets the address of the one that it replaces.
func TestReplacementHasTheAddressOfTheDead(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newSite(t, testenv.NewPipeNetwork(), "production", "")
		s.configure = func(config *raft.Config) {
			config.Admit, config.RemoveDeadAfter = fixture.AdmitAll, deadAfter
			if config.ID == "d" {
				config.Join, config.Peers = true, map[raft.NodeID]string{"a": s.address("a")}
			}
		}
		s.Start(siteIDs...)
		s.write()
		s.Stop("c")
		s.places = map[raft.NodeID]raft.NodeID{"d": "c"}
		s.Join("d")
		time.Sleep(deadAfter / 2)
		require.Contains(t, s.Status("d").Reason, "the same address")
		time.Sleep(deadAfter)
		require.Equal(t, "abd", fixture.Voters(s.write().Status()))
	})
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
