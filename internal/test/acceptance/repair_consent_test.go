package raft_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// The consent to a repair is an entry of the log, and holds for one generation of the member.

// startRepair damages a node, and waits until it has a ticket and a new disk.
func (c *cluster) startRepair(id raft.NodeID) {
	c.t.Helper()
	c.corrupt(id, logFiles, "command 7")
	c.eventually(time.Minute, "a new disk", func() bool { return c.status(id).Repairs == 1 })
}

// dropNewDisk leaves a directory as a crash does between the move of the damaged files and the first write.
func dropNewDisk(t *testing.T, dir string) {
	require.FileExists(t, dir+"/repair")
	names, _ := filepath.Glob(dir + "/*")
	for _, name := range names {
		if !slices.Contains([]string{"damaged", "repair", "cluster", "LOCK", "snapshots"}, filepath.Base(name)) {
			require.NoError(t, os.Remove(name))
		}
	}
}

// holdConsent damages a node, and holds the first consent to its repair back until the network releases it.
func (c *cluster) holdConsent(id raft.NodeID) {
	c.t.Helper()
	var isHeld atomic.Bool
	c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		r, ok := forwardedAnswerIn(message)
		return raft.Verdict{Hold: ok && to == id && r.Code == raft.CodeOK && !isHeld.Swap(true)}
	})
	c.corrupt(id, logFiles, "command 7")
	c.eventually(time.Minute, "a consent", isHeld.Load)
}

// The next leader is damaged too. It must not count on c, whose consent is still under way, and has to hand
// over so that c gets a good copy.
func TestConsentOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := startFilled(t, 3, repairing(t, func(config *raft.Config) { config.ScrubInterval = time.Second }))
		had := c.applied("a")
		c.holdConsent("c")
		leader := succeed(c)
		c.corrupt(leader, logFiles, "command 7")
		for range 30 {
			time.Sleep(heartbeat)
			require.GreaterOrEqual(t, len(voters(c.status(c.anyLeader()))), 2)
		}
		c.network.Release("", "")
		c.awaitRepair(had, "c", leader)
		c.awaitVoters("abc")
	})
}

// c answers, and may give its disk up at any moment. Were b removed with c as a voter, a could not replace that disk.
func TestChangeDoesNotCountOnAMemberWithConsent(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		options := repairing(t)
		options.ended = mayBeRemoved
		c := startFilled(t, 3, options)
		had := c.applied("a")
		c.holdConsent("c")
		require.Equal(t, "ab", voters(c.status("a")))
		leader := succeed(c)
		other := map[raft.NodeID]raft.NodeID{"a": "b", "b": "a"}[leader]
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), other))
		require.Equal(t, string(leader), voters(c.status(leader)))
		c.stop(other)
		c.network.Release("", "")
		c.awaitRepair(had, "c")
		c.awaitVoters(string(leader) + "c")
	})
}

func TestMemberWithConsentIsNotPromotedByHand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.holdConsent("c")
		voter := raft.Member{ID: "c", Address: addressOf("c"), Role: raft.Voter}
		_, err := c.node("a").ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: voter})
		require.ErrorIs(t, err, raft.ErrChangeInProgress)
		added := c.addLater(t.Context(), "a", "c")
		time.Sleep(4 * electionTimeout)
		require.Equal(t, "ab", voters(c.status("a")))
		c.network.Release("", "")
		c.awaitRepair(c.applied("a"), "c")
		c.awaitVoters("abc")
		require.NoError(t, <-added)
	})
}

// The consent never arrives, and the damage is gone when the node starts again.
func TestUnusedConsentEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		name := c.newestFile("c", logFiles)
		sound, err := os.ReadFile(name)
		require.NoError(t, err)
		c.holdConsent("c")
		c.stop("c")
		flipAt(t, name, strings.Index(string(sound), "command 7"))
		c.start("c")
		c.awaitRoles(threeVoters)
		require.Zero(t, c.status("c").Repairs)
	})
}

// The new disk is empty, so only the ticket shows that the node has been a member.
func TestRemovalDuringARepairOutlastsARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = mayBeRemoved
		c := startFilled(t, 3, options)
		c.startRepair("c")
		c.kill("c")
		require.NoError(t, c.node("a").RemoveMember(t.Context(), "c"))
		c.start("c")
		c.requireStableRoles("a:voter b:voter")
		require.ErrorIs(t, c.node("c").Err(), raft.ErrRemoved)
	})
}

func TestOperatorOverrulesARepair(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for when, reach := range sample(map[string]func(c *cluster){
		"with consent": func(c *cluster) { c.holdConsent("c") },
		"with a ticket": func(c *cluster) {
			c.startRepair("c")
			c.network.Isolate("c")
		},
		"while it catches up": func(c *cluster) {
			c.startRepair("c")
			c.dropEntriesTo("c")
			time.Sleep(convergeTime)
		},
	}, "with a ticket") {
		for name, overrule := range sample(overrides, "removal") {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					options := repairing(t)
					options.ended = anyExit
					c := startFilled(t, 3, options)
					reach(c)
					if name == "demotion" { // EnsureMember would wait for the member to answer
						learner := raft.Member{ID: "c", Address: addressOf("c"), Role: raft.Learner}
						overrule = func(c *cluster, _ raft.NodeID) string {
							_, err := c.node("a").ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: learner})
							require.NoError(t, err)
							return "a:voter b:voter c:learner"
						}
					}
					want := overrule(c, "a")
					require.NoError(t, c.node("a").TransferLeadership(timeoutContext(t), "b"))
					c.network.Intercept(nil)
					c.network.Release("", "")
					c.network.Heal()
					time.Sleep(2 * convergeTime)
					c.requireStableRoles(want)
					if name == "removal" {
						require.Error(t, c.node("c").Err())
					} else {
						c.awaitRepair(c.applied("a"), "c")
					}
					c.restart("c")
					c.requireStableRoles(want)
				})
			})
		}
	}
}

// The node is down with its ticket, while another one takes its name. That one is down when it returns.
func TestTicketOfAnEarlierGenerationIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = mayBeRemovedOrWiped
		c := startFilled(t, 3, options)
		c.startRepair("c")
		c.kill("c")
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
		withTicket := c.options
		c.options, c.members["c"].joins = clusterOptions{}, true
		c.start("c")
		require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("c")))
		c.stop("c")
		before := c.status("a").ConfigurationIndex

		c.options, c.members["c"].joins = withTicket, false
		c.start("c")
		idle(time.Minute)
		require.Equal(t, before, c.status("a").ConfigurationIndex)
		require.Contains(t, c.status("c").Reason, "another node has become c")
		require.Empty(t, c.applied("c"))
	})
}

// The log of c has lost a write that its state machine has applied.
func TestLastWriteIsRepairedUnderADurableMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.machine = durableMachines(nil).machine
		c := startFilled(t, 3, options)
		c.corruptLastWrite("c")
		c.start("c")
		c.awaitRepair(c.applied("a"), "c")
		c.awaitVoters("abc")
	})
}

// The other two have lost everything, and found a cluster with the same Peers, whose log is longer.
func TestRepairCarriesNoStateIntoAnotherCluster(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for name, damage := range sample(map[string]func(c *cluster){
		"an entry":   func(c *cluster) { c.corrupt("c", logFiles, "command 7") },
		"the header": func(c *cluster) { flipAt(c.t, c.newestFile("c", logFiles), 0) },
		"a ticket":   nil,
	}, "an entry") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := repairing(t)
				options.machine, options.ended = durableMachines(nil).machine, anyExit
				c := startFilled(t, 3, options)
				time.Sleep(time.Second)
				had := c.applied("c")
				if damage == nil {
					c.startRepair("c")
				}
				if c.stopAll(); damage != nil {
					damage(c)
				}
				c.options.machine = nil
				for _, id := range c.others("c") {
					require.NoError(t, os.RemoveAll(c.config(id).DataDir))
					c.start(id)
				}
				c.proposeMany(c.leader(), 100, 40)
				c.options.machine = options.machine
				c.start("c")
				idle(time.Minute)
				c.propose(c.anyLeader(), "afterwards")
				time.Sleep(time.Second)
				require.Equal(t, had, c.applied("c"))
				require.Zero(t, c.status("c").Repairs)
			})
		})
	}
}

// leaveForRepair damages a follower, and waits until it has left its disk with the leader's consent.
func (c *cluster) leaveForRepair(id raft.NodeID) {
	c.t.Helper()
	c.corrupt(id, logFiles, "command 7")
	c.eventually(time.Minute, string(id)+" to fall silent", func() bool { return c.status(id).Leader == "" })
}

// A member that gives up its disk has responded a moment ago, but never will again.
func TestChangeDoesNotCountOnARepairingMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = mayBeRemoved
		c := startFilled(t, 3, options)
		c.leaveForRepair("c")
		c.network.Isolate("c")
		require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "b"))
		c.awaitEnd("b")
		c.propose("a", "without c")
	})
}

// The leader could work as the only voter, but its disk would then have the only copy.
func TestRepairWaitsForTheRepairOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startFilled(t, 3, repairing(t))
		c.leaveForRepair("c")
		c.kill("c")
		c.corrupt("b", logFiles, "command 7")
		idle(20 * time.Second)
		require.Contains(t, c.status("b").Reason, "without b no majority")
		require.Zero(t, c.status("b").Repairs)
		c.start("c")
		c.awaitRepair(c.applied("a"), "b", "c")
	})
}
