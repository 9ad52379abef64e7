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

func TestCallsWithEqualListsAllFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 3, fixture.Options{}, "a", "b")
		c.DelayAll(time.Millisecond)
		calls := []<-chan error{c.FoundLater(fixture.TimeoutContext(t), "abc"), c.FoundLater(fixture.TimeoutContext(t), "bca")}
		time.Sleep(electionTimeout)
		c.Start("c")
		for _, call := range append(calls, c.FoundLater(fixture.TimeoutContext(t), "cba")) {
			require.NoError(t, <-call)
		}
		c.AwaitVoters("abc")
		c.Leader()
	})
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

func TestFailedFoundIsRepeatedWithAnyList(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"abc", "bc", "cd"} {
		for _, restarts := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.WaitingNodes(t, 4, fixture.Options{}, "a", "b", "c", "d")
				c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					return raft.Verdict{Drop: to == "c" && foundStepIn(message) == proto.FoundConsent}
				})
				err := <-c.FoundLater(t.Context(), "abc")
				require.ErrorIs(t, err, raft.ErrCannotFollow)
				fixture.RequireRefused(t, err)
				c.Network.Intercept(nil)
				if restarts {
					c.Restart(c.IDs...)
				}
				require.NoError(t, c.Found(next))
				c.LeaderOf(raft.NodeID(next[:1]), raft.NodeID(next[1:2]), raft.NodeID(next[len(next)-1:]))
			})
		}
	}
}

func TestConsentOutlastsARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.WaitingNodes(t, 3, fixture.Options{}, "a", "b", "c")
		c.Network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict { // b does not learn of the commit
			_, isVote := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: to == "b" && (isVote || foundStepIn(message) == proto.FoundCommit)}
		})
		require.NoError(t, c.Found("ab"))
		c.Restart("b")
		require.ErrorIs(t, c.Found("cb"), raft.ErrWrongCluster)
		c.Network.Intercept(nil)
		c.LeaderOf("a", "b")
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
