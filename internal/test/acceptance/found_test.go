package raft_test

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	proto "github.com/raft/raft/internal/proto"
	"github.com/raft/raft/internal/test/testenv"
)

// waitingNodes returns n nodes with Join and without Peers, and starts some of them.
func waitingNodes(t *testing.T, n int, options clusterOptions, running ...raft.NodeID) *cluster {
	c := newCluster(t, n, options)
	for _, m := range c.members {
		m.joins = true
	}
	c.start(running...)
	return c
}

// foundLater calls Found in the background, on the first node of a list.
func (c *cluster) foundLater(ctx context.Context, list string) <-chan error {
	var members []raft.Member
	for _, id := range list {
		members = append(members, newMember(raft.NodeID(id)))
	}
	node, ended := c.node(members[0].ID), make(chan error, 1)
	go func() { ended <- node.Found(ctx, members...) }()
	return ended
}

func (c *cluster) found(list string) error { return <-c.foundLater(timeoutContext(c.t), list) }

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
			return func(config raft.Config) raft.Transport { return overPipes(network, config.Address, nil) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := waitingNodes(t, 4, clusterOptions{connect: connect()}, "a", "b", "c", "d")
				members := []raft.Member{newMember("c"), newMember("a"), newMember("d"), newMember("b")}
				members[1].Role, members[2].Metadata = raft.Learner, []byte("rack 4")
				require.NoError(t, c.node("c").Found(t.Context(), members...))
				c.propose(c.leader(), "first")
				c.awaitApplied("first")
				require.Equal(t, "a:learner b:voter c:voter d:voter ", c.roles("b"))
				require.Equal(t, "rack 4", string(c.status("a").Members[3].Metadata))

				c.restart(c.ids...)
				slices.Reverse(members)
				require.NoError(t, c.node("a").Found(t.Context(), members...))
				require.ErrorIs(t, c.found("ab"), raft.ErrWrongCluster)
				c.awaitApplied("first")
			})
		})
	}
}

func TestCallsWithEqualListsAllFound(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 3, clusterOptions{}, "a", "b")
		c.delayAll(time.Millisecond)
		calls := []<-chan error{c.foundLater(timeoutContext(t), "abc"), c.foundLater(timeoutContext(t), "bca")}
		time.Sleep(electionTimeout)
		c.start("c")
		for _, call := range append(calls, c.foundLater(timeoutContext(t), "cba")) {
			require.NoError(t, <-call)
		}
		c.awaitVoters("abc")
		c.leader()
	})
}

func TestOneOfTwoOverlappingListsFounds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 5, clusterOptions{}, "a", "b", "c", "d", "e")
		c.delayAll(time.Millisecond)
		first, second := c.foundLater(timeoutContext(t), "acd"), c.foundLater(timeoutContext(t), "bcd")
		errs := map[bool]error{true: <-first, false: <-second}
		firstWins := errs[true] == nil
		require.NoError(t, errs[firstWins])
		require.ErrorIs(t, errs[!firstWins], raft.ErrWrongCluster)
		loser := map[bool]string{true: "b", false: "a"}[firstWins]
		require.NoError(t, c.found(loser+"e"), "the loser is free")
		c.leaderOf(raft.NodeID(loser), "e")
	})
}

func TestFailedFoundIsRepeatedWithAnyList(t *testing.T) {
	t.Parallel()
	for _, next := range []string{"abc", "bc", "cd"} {
		for _, restarts := range []bool{false, true} {
			synctest.Test(t, func(t *testing.T) {
				c := waitingNodes(t, 4, clusterOptions{}, "a", "b", "c", "d")
				c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
					return raft.Verdict{Drop: to == "c" && foundStepIn(message) == proto.FoundConsent}
				})
				err := <-c.foundLater(t.Context(), "abc")
				require.ErrorIs(t, err, raft.ErrCannotFollow)
				requireRefused(t, err)
				c.network.Intercept(nil)
				if restarts {
					c.restart(c.ids...)
				}
				require.NoError(t, c.found(next))
				c.leaderOf(raft.NodeID(next[:1]), raft.NodeID(next[1:2]), raft.NodeID(next[len(next)-1:]))
			})
		}
	}
}

func TestConsentOutlastsARestart(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 3, clusterOptions{}, "a", "b", "c")
		c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict { // b does not learn of the commit
			_, isVote := message.(*raft.VoteRequest)
			return raft.Verdict{Drop: to == "b" && (isVote || foundStepIn(message) == proto.FoundCommit)}
		})
		require.NoError(t, c.found("ab"))
		c.restart("b")
		require.ErrorIs(t, c.found("cb"), raft.ErrWrongCluster)
		c.network.Intercept(nil)
		c.leaderOf("a", "b")
	})
}

func TestWipedFounderFoundsNoSecondCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 3, clusterOptions{}, "a", "b", "c")
		require.NoError(t, c.found("abc"))
		c.propose(c.leader(), "kept")
		c.wipe("a")
		require.ErrorIs(t, c.found("abc"), raft.ErrOtherDisk)
		c.leaderOf("b", "c")
		time.Sleep(electionTimeout)
		require.ErrorIs(t, c.found("a"), raft.ErrOtherDisk)
		require.NoError(t, c.node("b").EnsureMember(timeoutContext(t), newMember("a")))
		c.awaitApplied("kept")
		require.NoError(t, c.found("abc"))
	})
}

func TestFoundRefusesWrongCalls(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 4, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			switch id {
			case "c":
				config.Cluster = "other"
			case "d":
				config.Peers = map[raft.NodeID]string{"x": "elsewhere"}
			}
		}}, "a", "b", "c", "d")
		a, b := newMember("a"), newMember("b")
		for _, list := range [][]raft.Member{
			nil, {b}, {a, a}, {a, {ID: "b"}}, {a, {ID: "b", Address: a.Address}}, {a, {ID: "not an id", Address: "x"}},
			{{ID: "a", Address: "x", Role: raft.Learner}}, {a, {ID: "b", Address: "x", Role: raft.Leaving}},
		} {
			require.ErrorIs(t, c.node("a").Found(t.Context(), list...), raft.ErrInvalidChange, "%v", list)
		}
		require.ErrorIs(t, c.found("ac"), raft.ErrWrongCluster)
		require.ErrorIs(t, c.found("ad"), raft.ErrInvalidChange)
		require.ErrorIs(t, c.found("da"), raft.ErrConfig)
		require.NoError(t, c.found("a"))
		c.propose(c.leaderOf("a"), "alone")
	})
}

func TestCommitOfFoundSpreadsOnlyOnceItIsDurable(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := waitingNodes(t, 2, clusterOptions{}, "a", "b")
		c.network.Intercept(func(_, _ raft.NodeID, message any) raft.Verdict {
			if foundStepIn(message) == proto.FoundCommit {
				c.disk("a").stall()
			}
			return raft.Verdict{}
		})
		learner := raft.Member{ID: "a", Address: addressOf("a"), Role: raft.Learner} // it calls the voters although its disk hangs
		requireUnknown(t, c.node("b").Found(timeoutContext(t), learner, newMember("b")))
		require.Empty(t, c.status("b").Members)
	})
}
