package repair_test

import (
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// The consent to a repair is an entry of the log, and holds for one generation of the member.

// holdConsent damages a node, and holds the first consent to its repair back until the network releases it.
func holdConsent(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	var isHeld atomic.Bool
	c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		r, ok := fixture.ForwardedAnswerIn(message)
		return raft.Verdict{Hold: ok && to == id && r.Code == raft.CodeOK && !isHeld.Swap(true)}
	})
	c.Corrupt(id, fixture.LogFiles, "command 7")
	c.Eventually(time.Minute, "a consent", isHeld.Load)
}

// The next leader is damaged too. It must not count on c, whose consent is still under way, and has to hand
// over so that c gets a good copy.
func TestConsentOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t, func(config *raft.Config) { config.ScrubInterval = time.Second }))
		had := c.Applied("a")
		holdConsent(c, "c")
		leader := succeed(c)
		time.Sleep(2 * heartbeat) // a leader that has not heard from the other voter would rescue its state instead
		c.Corrupt(leader, fixture.LogFiles, "command 7")
		for range 30 {
			time.Sleep(heartbeat)
			require.GreaterOrEqual(t, len(fixture.Voters(c.Status(c.AnyLeader()))), 2)
		}
		c.Network.Release("", "")
		c.AwaitRepair(had, "c", leader)
		c.AwaitVoters("abc")
	})
}

// c answers, and may give its disk up at any moment. Were b removed with c as a voter, a could not replace that disk.
func TestChangeDoesNotCountOnAMemberWithConsent(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		options := fixture.Repairing(t)
		options.Ended = fixture.MayBeRemoved
		c := fixture.StartFilled(t, 3, options)
		had := c.Applied("a")
		holdConsent(c, "c")
		require.Equal(t, "ab", fixture.Voters(c.Status("a")))
		leader := succeed(c)
		other := map[raft.NodeID]raft.NodeID{"a": "b", "b": "a"}[leader]
		require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), other))
		require.Equal(t, string(leader), fixture.Voters(c.Status(leader)))
		c.Stop(other)
		c.Network.Release("", "")
		c.AwaitRepair(had, "c")
		c.AwaitVoters(string(leader) + "c")
	})
}

func TestMemberWithConsentIsNotPromotedByHand(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		holdConsent(c, "c")
		voter := raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter}
		_, err := c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: voter})
		require.ErrorIs(t, err, raft.ErrChangeInProgress)
		added := c.AddLater(t.Context(), "a", "c")
		time.Sleep(4 * electionTimeout)
		require.Equal(t, "ab", fixture.Voters(c.Status("a")))
		c.Network.Release("", "")
		c.AwaitRepair(c.Applied("a"), "c")
		c.AwaitVoters("abc")
		require.NoError(t, <-added)
	})
}

// The consent never arrives, and the damage is gone when the node starts again.
func TestUnusedConsentEnds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		name := c.NewestFile("c", fixture.LogFiles)
		sound, err := os.ReadFile(name)
		require.NoError(t, err)
		holdConsent(c, "c")
		c.Stop("c")
		fixture.FlipAt(t, name, strings.Index(string(sound), "command 7"))
		c.Start("c")
		c.AwaitRoles(fixture.ThreeVoters)
		require.Zero(t, c.Status("c").Repairs)
	})
}

// The new disk is empty, so only the ticket shows that the node has been a member.
func TestRemovalDuringARepairOutlastsARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Ended = fixture.MayBeRemoved
		c := fixture.StartFilled(t, 3, options)
		c.StartRepair("c")
		c.Kill("c")
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Start("c")
		c.RequireStableRoles("a:voter b:voter")
		require.ErrorIs(t, c.Node("c").Err(), raft.ErrRemoved)
	})
}

func TestOperatorOverrulesARepair(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for when, reach := range fixture.Sample(map[string]func(c *fixture.Cluster){
		"with consent": func(c *fixture.Cluster) { holdConsent(c, "c") },
		"with a ticket": func(c *fixture.Cluster) {
			c.StartRepair("c")
			c.Network.Isolate("c")
		},
		"while it catches up": func(c *fixture.Cluster) {
			c.StartRepair("c")
			c.DropEntriesTo("c")
			time.Sleep(convergeTime)
		},
	}, "with a ticket") {
		for name, overrule := range fixture.Sample(fixture.Overrides, "removal") {
			t.Run(name+" "+when, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					options := fixture.Repairing(t)
					options.Ended = fixture.AnyExit
					c := fixture.StartFilled(t, 3, options)
					reach(c)
					if name == "demotion" { // EnsureMember would wait for the member to answer
						learner := raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Learner}
						overrule = func(c *fixture.Cluster, _ raft.NodeID) string {
							_, err := c.Node("a").ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: learner})
							require.NoError(t, err)
							return "a:voter b:voter c:learner"
						}
					}
					want := overrule(c, "a")
					require.NoError(t, c.Node("a").TransferLeadership(fixture.TimeoutContext(t), "b"))
					c.Network.Intercept(nil)
					c.Network.Release("", "")
					c.Network.Heal()
					time.Sleep(2 * convergeTime)
					c.RequireStableRoles(want)
					if name == "removal" {
						require.Error(t, c.Node("c").Err())
					} else {
						c.AwaitRepair(c.Applied("a"), "c")
					}
					c.Restart("c")
					c.RequireStableRoles(want)
				})
			})
		}
	}
}

// The node is down with its ticket, while another one takes its name. That one is down when it returns.
func TestTicketOfAnEarlierGenerationIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Ended = fixture.MayBeRemovedOrWiped
		c := fixture.StartFilled(t, 3, options)
		c.StartRepair("c")
		c.Kill("c")
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
		withTicket := c.Options
		c.Options, c.Members["c"].Joins = fixture.Options{}, true
		c.Start("c")
		require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("c")))
		c.Stop("c")
		before := c.Status("a").ConfigurationIndex

		c.Options, c.Members["c"].Joins = withTicket, false
		c.Start("c")
		fixture.Idle(time.Minute)
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
		require.Contains(t, c.Status("c").Reason, "another node has replaced c")
		require.Empty(t, c.Applied("c"))
	})
}

// The log of c has lost a write that its state machine has applied.
func TestLastWriteIsRepairedUnderADurableMachine(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Machine = fixture.DurableMachines(nil).Machine
		c := fixture.StartFilled(t, 3, options)
		corruptLastWrite(c, "c")
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "c")
		c.AwaitVoters("abc")
	})
}

// The other two have lost everything, and found a cluster with the same Peers, whose log is longer.
func TestRepairCarriesNoStateIntoAnotherCluster(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for name, damage := range fixture.Sample(map[string]func(c *fixture.Cluster){
		"an entry":   func(c *fixture.Cluster) { c.Corrupt("c", fixture.LogFiles, "command 7") },
		"the header": func(c *fixture.Cluster) { fixture.FlipAt(c.T, c.NewestFile("c", fixture.LogFiles), 0) },
		"a ticket":   nil,
	}, "an entry") {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				options := fixture.Repairing(t)
				options.Machine, options.Ended = fixture.DurableMachines(nil).Machine, fixture.AnyExit
				c := fixture.StartFilled(t, 3, options)
				time.Sleep(time.Second)
				had := c.Applied("c")
				if damage == nil {
					c.StartRepair("c")
				}
				c.StopAll()
				if damage != nil {
					damage(c)
				}
				c.Options.Machine = nil
				for _, id := range c.Others("c") {
					require.NoError(t, os.RemoveAll(c.Config(id).DataDir))
					c.Start(id)
				}
				fixture.FoundWith(t, c.Node("a"), "a", "b")
				c.ProposeMany(c.Leader(), 100, 40)
				c.Options.Machine = options.Machine
				c.Start("c")
				fixture.Idle(time.Minute)
				c.Propose(c.AnyLeader(), "afterwards")
				time.Sleep(time.Second)
				require.Equal(t, had, c.Applied("c"))
				require.Zero(t, c.Status("c").Repairs)
			})
		})
	}
}

// leaveForRepair damages a follower, and waits until it has left its disk with the leader's consent.
func leaveForRepair(c *fixture.Cluster, id raft.NodeID) {
	c.T.Helper()
	c.Corrupt(id, fixture.LogFiles, "command 7")
	c.Eventually(time.Minute, string(id)+" to fall silent", func() bool { return c.Status(id).Leader == "" })
}

// A member that gives up its disk has responded a moment ago, but never will again.
func TestChangeDoesNotCountOnARepairingMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := fixture.Repairing(t)
		options.Ended = fixture.MayBeRemoved
		c := fixture.StartFilled(t, 3, options)
		leaveForRepair(c, "c")
		c.Network.Isolate("c")
		require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "b"))
		c.AwaitEnd("b")
		c.Propose("a", "without c")
	})
}

// The leader could work as the only voter, but its disk would then have the only copy.
func TestRepairWaitsForTheRepairOfAnother(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Repairing(t))
		leaveForRepair(c, "c")
		c.Kill("c")
		c.Corrupt("b", fixture.LogFiles, "command 7")
		fixture.Idle(20 * time.Second)
		require.Contains(t, c.Status("b").Reason, "without b, no working majority")
		require.Zero(t, c.Status("b").Repairs)
		c.Start("c")
		c.AwaitRepair(c.Applied("a"), "b", "c")
	})
}
