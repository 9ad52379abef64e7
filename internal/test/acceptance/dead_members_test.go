package raft_test

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Config.RemoveDeadAfter.

var deadAfter = testenv.Size(8*time.Second, 20*time.Second)

func removingDead(config *raft.Config) { config.RemoveDeadAfter = deadAfter }

// startWithLearner starts three voters, which a leads, and the learner d.
func startWithLearner(t *testing.T, configure func(*raft.Config)) *cluster {
	c := startCluster(t, 3, clusterOptions{configure: configure, ended: mayBeRemoved})
	c.makeLeader("a")
	c.join("d")
	require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
	c.leader()
	return c
}

// startRemovingDead starts three voters that admit every node and remove dead members.
func startRemovingDead(t *testing.T) *cluster {
	options := withSameConfig(3, admitAll)
	options.each = func(_ raft.NodeID, config *raft.Config) { removingDead(config) }
	c := startCluster(t, 3, options)
	c.awaitVoters("abc")
	c.makeLeader("a")
	return c
}

func TestDeadLearnerIsRemoved(t *testing.T) {
	t.Parallel()
	for limit, after := range map[time.Duration]time.Duration{deadAfter: deadAfter, time.Nanosecond: electionTimeout} {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLearner(t, func(config *raft.Config) { config.RemoveDeadAfter = limit })
			c.requireStableRoles(threeVoters + " d:learner")
			c.kill("d")
			time.Sleep(after - 2*heartbeat)
			require.Len(t, c.status("a").Members, 4)
			time.Sleep(4 * heartbeat)
			require.Equal(t, threeVoters+" ", c.roles("b"))
		})
	}
}

func TestDeadMembersStayByDefault(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLearner(t, nil)
		c.kill("c", "d")
		idle(5 * time.Minute)
		require.Equal(t, threeVoters+" d:learner ", c.roles("a"))
	})
}

func TestNegativeRemoveDeadAfterIsRefused(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 1, clusterOptions{configure: func(config *raft.Config) { config.RemoveDeadAfter = -time.Second }})
	_, err := raft.NewNode(c.config("a"), newRecorder(), c.network.Transport("a"))
	require.ErrorContains(t, err, "RemoveDeadAfter is -1s")
}

func TestSilenceCountsFromTheElection(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := startWithLearner(t, removingDead)
		c.kill("d")
		time.Sleep(deadAfter - time.Second)
		leader := succeed(c)
		time.Sleep(deadAfter - time.Second)
		require.Len(t, c.status(leader).Members, 4)
		time.Sleep(2 * time.Second)
		require.Len(t, c.status(leader).Members, 3)
	})
}

func TestLearnerIsNotDeadBeforeItHasRun(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{configure: removingDead})
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("b")))
		time.Sleep(3 * deadAfter)
		c.join("b")
		c.requireStableRoles("a:voter b:learner")
		c.kill("b")
		c.awaitRoles("a:voter")
	})
}

// d is not meant to vote, so it replaces no voter.
func TestDeadVoterStaysWithoutASuccessor(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithLearner(t, removingDead)
		c.kill("c")
		c.requireStableRoles(threeVoters + " d:learner")
		c.start("c")
		c.kill("b")
		c.propose("a", "c counts again")
	})
}

func TestDeadVoterIsSwappedInOneChange(t *testing.T) {
	t.Parallel()
	for _, call := range []string{"AddVoter", "EnsureMember"} {
		for _, silence := range firstOf(1, []time.Duration{time.Second, 2 * deadAfter}) {
			synctest.Test(t, func(t *testing.T) {
				c := startWithLearner(t, removingDead)
				c.delayAll(20 * time.Millisecond) // every configuration lasts long enough to be seen
				c.kill("c")
				died := time.Now()
				time.Sleep(silence)
				var ended <-chan error
				if call == "AddVoter" {
					ended = c.addLater(t.Context(), "a", "d")
				} else {
					ended = c.ensureLater(t.Context(), "b", raft.Member{ID: "d", Role: raft.Voter})
				}
				c.eventually(time.Minute, "the swap", func() bool {
					s := c.status("a")
					require.Contains(t, []string{"abc", "abd"}, voters(s))
					return len(s.Members) == 3
				})
				require.Greater(t, time.Since(died), deadAfter-heartbeat)
				require.NoError(t, <-ended)
				c.kill("b")
				c.propose("a", "d counts")
			})
		}
	}
}

func TestVoterThatReturnsInTimeIsNotSwapped(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRemovingDead(t)
		c.kill("c")
		c.join("d")
		time.Sleep(deadAfter - 2*time.Second)
		require.Equal(t, threeVoters+" d:learner ", c.roles("a"))
		c.start("c")
		c.awaitVoters("abcd")
	})
}

// Each machine, including the leader, is replaced under a new id without any call by an operator.
func TestMachinesAreReplacedUnderNewNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startRemovingDead(t)
		c.propose("a", "x")
		for _, step := range []struct {
			dead, next raft.NodeID
			voters     string
		}{{"c", "d", "abd"}, {"a", "e", "bde"}} {
			c.kill(step.dead)
			c.join(step.next)
			c.awaitVoters(step.voters)
		}
		c.awaitRoles("b:voter d:voter e:voter")
		c.kill("b")
		c.propose(c.leader(), "y")
		c.awaitApplied("x", "y")
	})
}

func TestTwoDeadVotersAreSwapped(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := startRemovingDead(t)
		c.join("d")
		c.join("e")
		c.awaitVoters("abcde")
		c.kill("d", "e")
		c.join("f")
		c.join("g")
		time.Sleep(deadAfter / 2)
		succeed(c)
		c.eventually(time.Minute, "both swaps", func() bool {
			all := voters(c.status("a"))
			require.Len(t, all, 5)
			return all == "abcfg"
		})
	})
}

func TestSwappedVoterComesBack(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	t.Run("without Join it disturbs no member", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startWithLearner(t, removingDead)
			c.kill("c")
			require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("d")))
			c.start("c")
			c.requireStableLeader("a", 2*convergeTime, "beside c")
			require.Equal(t, "a:voter b:voter d:voter ", c.roles("a"))
		})
	})
	t.Run("with Join it asks again", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := startRemovingDead(t)
			c.kill("c")
			c.join("d")
			c.awaitVoters("abd")
			time.Sleep(2 * convergeTime) // until then the leader would tell it to stop
			c.start("c")
			c.awaitVoters("abcd")
		})
	})
}

// c regains its own vote, so e stays and the number of voters does not fall.
func TestReturningVoterReplacesNoMember(t *testing.T) {
	t.Parallel()
	for name, lose := range sample(map[string]func(c *cluster){
		"repair": func(c *cluster) {
			c.corrupt("c", logFiles, "command 7")
			c.awaitRepair(c.applied("a"), "c")
		},
		"a lost disk": func(c *cluster) {
			c.options.each = nil
			c.options.configure = removingDead
			c.wipe("c")
			require.NoError(c.t, c.node("a").EnsureMember(c.t.Context(), newMember("c")))
		},
	}, "a lost disk") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 5, repairing(t, removingDead))
				c.kill("e")
				time.Sleep(2 * deadAfter)
				lose(c)
				c.awaitRoles(threeVoters + " d:voter e:voter")
			})
		})
	}
}

// A voter is a learner during its repair. If it dies then, it is still swapped and not just removed.
func TestVoterDiesDuringItsRepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t, removingDead))
		c.startRepair("c")
		c.kill("c")
		time.Sleep(2 * deadAfter)
		require.Contains(t, c.roles("a"), "c:")
		c.join("d")
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("d")))
		require.Equal(t, "a:voter b:voter d:voter", strings.TrimSpace(c.roles("a")))
	})
}

// d waits to be swapped for c. It has never voted, so a new disk does not make it a voter that returns.
func TestNewcomerWithANewDiskIsStillSwapped(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, replaceDisk := range sample(map[string]func(*cluster){
		"repaired": func(c *cluster) { c.startRepair("d") },
		"wiped": func(c *cluster) {
			c.kill("d")
			require.NoError(c.t, os.RemoveAll(c.config("d").DataDir))
			c.start("d")
		},
	}, "wiped") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, repairing(t, func(config *raft.Config) {
					if config.RemoveDeadAfter = testenv.Size(20*time.Second, time.Minute); config.Join {
						config.Peers = map[raft.NodeID]string{"a": addressOf("a")}
					}
				}))
				c.kill("c")
				c.join("d")
				time.Sleep(convergeTime)
				require.Equal(t, threeVoters+" d:learner ", c.roles("a"))
				replaceDisk(c)
				c.eventually(2*time.Minute, "the swap", func() bool { return c.roles("a") == "a:voter b:voter d:voter " })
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
			if config.Admit, config.RemoveDeadAfter = admitAll, deadAfter; config.ID == "d" {
				config.Join, config.Peers = true, map[raft.NodeID]string{"a": s.address("a")}
			}
		}
		s.start(siteIDs...)
		s.write()
		s.stop("c")
		s.places = map[raft.NodeID]raft.NodeID{"d": "c"}
		s.join("d")
		time.Sleep(deadAfter / 2)
		require.Contains(t, s.status("d").Reason, "the same address")
		time.Sleep(deadAfter)
		require.Equal(t, "abd", voters(s.write().Status()))
	})
}

// b dies during its repair, d later. A spare could take the place of d.
func TestDeadMemberWithConsentBlocksNoSwap(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 4, repairing(t, func(config *raft.Config) { config.RemoveDeadAfter = 10 * time.Second }))
		c.corrupt("b", logFiles, "command 7")
		c.eventually(time.Minute, "the consent", func() bool { return strings.Contains(c.roles("a"), "b:learner") })
		c.kill("b")
		time.Sleep(time.Second)
		c.kill("d")
		idle(time.Minute)
		for _, id := range []raft.NodeID{"e", "f"} {
			c.join(id)
			require.NoError(t, c.node("a").EnsureMember(timeoutContext(t), newMember(id)))
		}
		c.eventually(5*time.Minute, "both swaps", func() bool { return c.roles("a") == "a:voter c:voter e:voter f:voter " })
	})
}
