package repair_test

import (
	"os"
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

// The other two have lost everything, and found a cluster with the same Peers, whose log is longer.
func TestRepairCarriesNoStateIntoAnotherCluster(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for name, damage := range map[string]func(c *fixture.Cluster){
		"an entry":   func(c *fixture.Cluster) { c.Corrupt("c", fixture.LogFiles, "command 7") },
		"the header": func(c *fixture.Cluster) { fixture.FlipAt(c.T, c.NewestFile("c", fixture.LogFiles), 0) },
		"a ticket":   nil,
	} {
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
