package members_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func foundStepIn(message any) proto.FoundStep {
	var call proto.FoundCall
	if r, ok := message.(*raft.ForwardRequest); ok && r.Kind == raft.ForwardFound && call.Unmarshal(r.Payload) == nil {
		return call.Step
	}
	return 0
}

func TestOneCallerFoundsACluster(t *testing.T) {
	t.Parallel()
	for name, connect := range map[string]func() func(raft.Config) raft.Transport{
		"memory": func() func(raft.Config) raft.Transport { return nil },
		"TCP": func() func(raft.Config) raft.Transport {
			network := testenv.NewPipeNetwork()
			return func(config raft.Config) raft.Transport { return fixture.OverPipes(network, config.Address, nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.WaitingNodes(t, 4, fixture.Options{Connect: connect()}, "a", "b", "c", "d")
				members := []raft.Member{fixture.Member("c"), fixture.Member("a"), fixture.Member("d"), fixture.Member("b")}
				members[1].Role, members[2].Metadata = raft.Learner, []byte("rack 4")
				require.NoError(t, c.Node("c").Found(t.Context(), members...))
				c.Propose(c.Leader(), "first")
				c.AwaitApplied("first")
				require.Equal(t, "a:learner b:voter c:voter d:voter ", c.Roles("b"))
				require.Equal(t, "rack 4", string(c.Status("a").Members[3].Metadata))

				c.Restart(c.IDs...)
				slices.Reverse(members)
				require.NoError(t, c.Node("a").Found(t.Context(), members...))
				require.ErrorIs(t, c.Found("ab"), raft.ErrWrongCluster)
				c.AwaitApplied("first")
			})
		})
	}
}

func TestOneOfTwoOverlappingListsFounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 5, fixture.Options{}, "a", "b", "c", "d", "e")
		c.DelayAll(time.Millisecond)
		first, second := c.FoundLater(fixture.TimeoutContext(t), "acd"), c.FoundLater(fixture.TimeoutContext(t), "bcd")
		errs := map[bool]error{true: <-first, false: <-second}
		firstWins := errs[true] == nil
		require.NoError(t, errs[firstWins])
		require.ErrorIs(t, errs[!firstWins], raft.ErrWrongCluster)
		loser := map[bool]string{true: "b", false: "a"}[firstWins]
		require.NoError(t, c.Found(loser+"e"), "the loser is free")
		c.LeaderOf(raft.NodeID(loser), "e")
	})
}

func TestWipedFounderFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 3, fixture.Options{Configure: withoutHealing}, "a", "b", "c")
		require.NoError(t, c.Found("abc"))
		c.Propose(c.Leader(), "kept")
		c.Wipe("a")
		require.ErrorIs(t, c.Found("abc"), raft.ErrOtherDisk)
		c.LeaderOf("b", "c")
		time.Sleep(electionTimeout)
		require.ErrorIs(t, c.Found("a"), raft.ErrOtherDisk)
		require.NoError(t, c.Node("b").EnsureMember(fixture.TimeoutContext(t), fixture.Member("a")))
		c.AwaitApplied("kept")
		require.NoError(t, c.Found("abc"))
	})
}

func TestFoundRefusesWrongCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 4, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			switch id {
			case "c":
				config.Cluster = "other"
			case "d":
				config.Peers = map[raft.NodeID]string{"x": "elsewhere"}
			}
		}}, "a", "b", "c", "d")
		a, b := fixture.Member("a"), fixture.Member("b")
		for _, list := range [][]raft.Member{
			nil, {b}, {a, a}, {a, {ID: "b"}}, {a, {ID: "b", Address: a.Address}}, {a, {ID: "not an id", Address: "x"}},
			{{ID: "a", Address: "x", Role: raft.Learner}}, {a, {ID: "b", Address: "x", Role: raft.Leaving}},
		} {
			require.ErrorIs(t, c.Node("a").Found(t.Context(), list...), raft.ErrInvalidChange, "%v", list)
		}
		require.ErrorIs(t, c.Found("ac"), raft.ErrWrongCluster)
		require.ErrorIs(t, c.Found("ad"), raft.ErrInvalidChange)
		require.ErrorIs(t, c.Found("da"), raft.ErrConfig)
		require.NoError(t, c.Found("a"))
		c.Propose(c.LeaderOf("a"), "alone")
	})
}

func TestCommitOfFoundSpreadsOnlyOnceItIsDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 2, fixture.Options{}, "a", "b")
		c.Network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if foundStepIn(message) == proto.FoundCommit {
				c.Disk("a").Stall()
			}
			return raft.Verdict{}
		})
		learner := raft.Member{ID: "a", Address: fixture.AddressOf("a"), Role: raft.Learner} // it calls the voters although its disk hangs
		fixture.RequireUnknown(t, c.Node("b").Found(fixture.TimeoutContext(t), learner, fixture.Member("b")))
		require.Empty(t, c.Status("b").Members)
	})
}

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

// foundNamed founds a cluster of three that a leads. Its nodes start with the name that name points to.
func foundNamed(t *testing.T, name *string) *fixture.Cluster {
	c := fixture.WaitingNodes(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped, Configure: func(config *raft.Config) { config.Cluster = *name }}, "a", "b", "c")
	require.NoError(t, c.Found("abc"))
	c.MakeLeader("a")
	c.Propose("a", "first")
	c.AwaitEqual()
	return c
}

func TestFoundFailsOnARemovedNodeUntilItIsAddedAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := foundNamed(t, new(string))
		require.NoError(t, c.Node("a").RemoveMember(t.Context(), "c"))
		c.Eventually(convergeTime, "c to stop", func() bool { return c.Node("c").Err() != nil })
		c.Restart("c")
		require.ErrorIs(t, c.Found("cab"), raft.ErrRemoved)
		require.NoError(t, c.Found("abc"))
		require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("c")))
		require.NoError(t, c.Found("cab"))
	})
}

func TestReplacedFounderLearnsTheFirstNameFromTheOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		name := "first"
		c := foundNamed(t, &name)
		name = "second"
		c.Restart(c.IDs...)
		c.MakeLeader("a")
		c.Wipe("c")
		require.NoError(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
		require.NoError(t, c.Found("cab"))
		require.ErrorIs(t, c.Found("ca"), raft.ErrWrongCluster)
	})
}
