package raft_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// The log records the intended role of a member, so the intent outlasts callers and leaders.

// acrossLeaders runs a scenario once for each way in which the term of a can end. The scenario calls succeed to
// end the term and get the next leader.
func acrossLeaders(t *testing.T, scenario func(t *testing.T, succeed func(*cluster) raft.NodeID)) {
	ways := map[string]func(c *cluster){
		"handover":       func(c *cluster) { require.NoError(c.t, c.node("a").TransferLeadership(timeoutContext(c.t), "b")) },
		"crash":          func(c *cluster) { c.restart("a") },
		"restart of all": func(c *cluster) { c.restart(c.running()...) },
	}
	names := slices.Sorted(maps.Keys(ways))
	for name, end := range sample(ways, names[len(t.Name())%len(names)]) { // tests differ in their sample
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				scenario(t, func(c *cluster) raft.NodeID { end(c); return c.anyLeader() })
			})
		})
	}
}

const threeVoters = "a:voter b:voter c:voter"

// overrides are the calls with which an operator keeps c from becoming a voter. Each returns the resulting
// roles.
var overrides = map[string]func(c *cluster, leader raft.NodeID) string{
	"removal": func(c *cluster, leader raft.NodeID) string {
		require.NoError(c.t, c.node(leader).RemoveMember(timeoutContext(c.t), "c"))
		return "a:voter b:voter"
	},
	"demotion": func(c *cluster, leader raft.NodeID) string {
		require.NoError(c.t, c.node(leader).EnsureMember(timeoutContext(c.t), raft.Member{ID: "c", Role: raft.Learner}))
		return "a:voter b:voter c:learner"
	},
}

func TestVotersAreAddedTogether(t *testing.T) {
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 2, clusterOptions{configure: forwardingAll})
			c.makeLeader("a")
			c.network.Delay("", "", time.Millisecond, 2*time.Millisecond)
			results := map[raft.NodeID]<-chan error{}
			for _, id := range []raft.NodeID{"c", "d", "e", "f"} {
				c.join(id)
				results[id] = c.addLater(t.Context(), by, id)
			}
			want := "a:voter b:voter"
			for _, id := range c.ids[2:] {
				if err := <-results[id]; err != nil {
					require.ErrorIs(t, err, raft.ErrChangeInProgress)
					continue
				}
				want += fmt.Sprintf(" %s:voter", id)
			}
			require.NotEqual(t, "a:voter b:voter", want, "at least one is added")
			c.requireStableRoles(want)
		})
	}
}

func TestNextLeaderEndsAnAddition(t *testing.T) {
	t.Parallel()
	for want, then := range map[string]func(c *cluster){
		threeVoters + " d:voter": func(c *cluster) { c.network.Intercept(nil) },
		threeVoters:              func(c *cluster) { c.kill("d") },
	} {
		acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
			c := startCluster(t, 3, clusterOptions{})
			c.makeLeader("a")
			c.join("d")
			c.dropEntriesTo("d")
			added := c.addLater(t.Context(), "a", "d")
			c.awaitRoles(threeVoters + " d:learner")
			succeed(c)
			requireUnknown(t, <-added)
			then(c)
			c.awaitRoles(want)
		})
	}
}

// A message takes 10 ms, so the deadlines fall into every stage, from the question for the disk to the commit
// of the promotion. The result tells what has happened, and a failed call leaves the members as they were.
func TestAddVoterEndsWithItsContextAtAnyStage(t *testing.T) {
	t.Parallel()
	for _, before := range []string{threeVoters, threeVoters + " d:learner"} {
		outcomes := map[bool]int{}
		for limit := 5 * time.Millisecond; limit < 140*time.Millisecond; limit += testenv.Size(40*time.Millisecond, 10*time.Millisecond) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
				c.makeLeader("a")
				if c.join("d"); before != threeVoters {
					require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
				}
				c.delayAll(10 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				err := c.node("a").AddVoter(ctx, newMember("d"))
				want := threeVoters + " d:voter"
				if outcomes[err == nil]++; err != nil {
					require.ErrorIs(t, err, context.DeadlineExceeded, limit)
					want = before
				}
				require.Equal(t, want+" ", c.roles("a"), "%v: %v", limit, err)
				time.Sleep(convergeTime)
				require.Equal(t, want+" ", c.roles("a"), "%v: %v", limit, err)
			})
		}
		require.Len(t, outcomes, 2, "some deadlines are too early, and some are not")
	}
}

func TestAddVoterDoesNotUndoAnotherCall(t *testing.T) {
	t.Parallel()
	for name, overrule := range overrides {
		for _, call := range []func(*raft.Node, context.Context, raft.Member) error{(*raft.Node).AddVoter, (*raft.Node).EnsureMember} {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 2, clusterOptions{ended: mayBeRemoved})
				c.makeLeader("a")
				c.join("c")
				c.dropEntriesTo("c")
				node, ended := c.node("a"), make(chan error, 1)
				go func() {
					ended <- call(node, t.Context(), raft.Member{ID: "c", Address: addressOf("c"), Role: raft.Voter})
				}()
				c.awaitRoles("a:voter b:voter c:learner")
				want := overrule(c, "a")
				c.network.Intercept(nil)
				require.ErrorIs(t, <-ended, map[string]error{"removal": raft.ErrUnknownMember, "demotion": raft.ErrInvalidChange}[name])
				c.requireStableRoles(want)
			})
		}
	}
}

// interruptReplacement returns a cluster in which the new disk of c gets no entries, and the caller has given up.
func interruptReplacement(t *testing.T) *cluster {
	c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
	c.makeLeader("a")
	c.dropEntriesTo("c")
	c.wipe("c")
	requireUnknown(t, c.node("a").EnsureMember(timeoutContext(t), newMember("c")))
	require.Equal(t, "a:voter b:voter c:learner ", c.roles("a"))
	return c
}

func TestReplacementOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := interruptReplacement(t)
		succeed(c)
		c.network.Intercept(nil)
		c.awaitVoters("abc")
	})
}

func TestRepeatedEnsureMemberWaitsForTheVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := interruptReplacement(t)
		ended := c.ensureLater(t.Context(), "b", newMember("c"))
		time.Sleep(2 * electionTimeout)
		require.Empty(t, ended)
		c.network.Intercept(nil)
		require.NoError(t, <-ended)
		require.Equal(t, "abc", voters(c.status("a")))
	})
}

func TestEnsureMemberKeepsAMemberWhoseNewDiskIsSilent(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := startCluster(t, 3, clusterOptions{ended: mayLoseDisk})
			c.makeLeader("a")
			time.Sleep(time.Second)
			c.kill("c")
			c.members["c"].disk = newDisk()
			c.start("c")
			c.awaitEnd("c")
			before := c.status("a").ConfigurationIndex
			require.Error(t, c.node(by).EnsureMember(t.Context(), newMember("c")))
			require.Equal(t, before, c.status("a").ConfigurationIndex)
		})
	}
}

func TestPromotionKeepsWhatTheConfigHasSet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			switch id {
			case "a":
				config.Priority = 3 // so that it does not hand over to d while AddVoter is under way
			case "d":
				config.Priority, config.Metadata = 2, []byte("rack 7")
			}
		}})
		c.makeLeader("a")
		time.Sleep(convergeTime) // until the log has its priority
		c.join("d")
		require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
		time.Sleep(convergeTime)
		require.NoError(t, c.node("a").AddVoter(t.Context(), newMember("d")))
		require.Equal(t, raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Voter, Priority: 2, Metadata: []byte("rack 7")},
			c.status("a").Members[3])
	})
}

// Admit agrees once. It is not asked again, although the leader that asked it is gone.
func TestAdmissionOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	for id, all := range sample(map[raft.NodeID]string{"c": "abc", "d": "abcd"}, "d") {
		acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
			var asked atomic.Int64
			c := startWithSameConfig(t, 3, func(context.Context, raft.JoinRequest) error {
				if asked.Add(1) > 1 {
					return errors.New("the inventory is closed")
				}
				return nil
			})
			if c.dropEntriesTo(id); id == "c" {
				c.wipe(id)
			} else {
				c.join(id)
			}
			c.eventually(time.Minute, "a learner", func() bool { return strings.Contains(c.roles(c.anyLeader()), "learner") })
			succeed(c)
			time.Sleep(2 * convergeTime)
			c.network.Intercept(nil)
			c.awaitVoters(all)
			require.EqualValues(t, 1, asked.Load())
		})
	}
}

func TestOperatorOverrulesANodeThatJoins(t *testing.T) {
	t.Parallel()
	for name, overrule := range sample(overrides, "demotion") {
		t.Run(name, func(t *testing.T) {
			acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
				c := startWithSameConfig(t, 3, admitMembers)
				c.dropEntriesTo("c")
				c.wipe("c")
				c.awaitRoles("a:voter b:voter c:learner")
				want := overrule(c, "a")
				succeed(c)
				c.network.Intercept(nil)
				c.requireStableRoles(want)
				c.restart("c")
				c.requireStableRoles(want)
			})
		})
	}
}

// Admit accepts a member, which is removed before Admit returns.
func TestAdmissionDoesNotUndoARemoval(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		asked, decided := make(chan struct{}), make(chan struct{})
		var once sync.Once
		c := startWithSameConfig(t, 3, func(ctx context.Context, r raft.JoinRequest) error {
			once.Do(func() { close(asked); <-decided })
			return admitMembers(ctx, r)
		})
		c.wipe("c")
		<-asked
		err := c.node("a").RemoveMember(timeoutContext(t), "c")
		close(decided)
		require.NoError(t, err)
		c.requireStableRoles("a:voter b:voter")
		require.Contains(t, c.status("c").Reason, "only members may return")
	})
}

func TestDemotedMemberLosesItsDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, admitAll)
		c.propose("a", "x")
		want := overrides["demotion"](c, "a")
		c.wipe("c")
		c.awaitApplied("x")
		c.requireStableRoles(want)
	})
}

func TestLearnerIsAddedBeforeItRuns(t *testing.T) {
	t.Parallel()
	acrossLeaders(t, func(t *testing.T, succeed func(*cluster) raft.NodeID) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		c.makeLeader("a")
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("d")))
		c.propose("a", "x")
		succeed(c)
		c.requireStableRoles(threeVoters + " d:learner")
		c.join("d")
		c.awaitApplied("x")
		c.wipe("d")
		time.Sleep(convergeTime)
		require.Empty(t, c.applied("d"), "only the first disk becomes the member")
		require.ErrorIs(t, c.node(c.anyLeader()).AddLearner(timeoutContext(t), newMember("d")), raft.ErrOtherDisk)
	})
}

func TestLearnerWithoutADiskIsNotPromoted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		a := c.node("a")
		require.NoError(t, a.AddLearner(timeoutContext(t), newMember("b")))
		require.NoError(t, a.AddLearner(timeoutContext(t), newMember("b")), "the call may be repeated")
		require.ErrorIs(t, a.AddVoter(t.Context(), newMember("b")), raft.ErrCannotFollow)
		voter := raft.Member{ID: "b", Address: addressOf("b"), Role: raft.Voter}
		_, err := a.ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: voter, Force: true})
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		c.propose("a", "x")
		c.join("b")
		c.awaitApplied("x")
		c.requireStableRoles("a:voter b:learner")
		require.NoError(t, a.AddVoter(timeoutContext(t), voter))
	})
}

func TestNodeOfAnotherClusterBecomesNoAwaitedLearner(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, 2, clusterOptions{each: func(id raft.NodeID, config *raft.Config) {
			if !config.Join {
				config.Peers = map[raft.NodeID]string{id: addressOf(id)}
			}
		}})
		c.start("a")
		require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("b")))
		before := c.status("a").ConfigurationIndex
		c.propose("a", "x")
		c.start("b")
		time.Sleep(convergeTime)
		require.Equal(t, before, c.status("a").ConfigurationIndex)
		require.Equal(t, "b:voter ", c.roles("b"))
		c.wipe("b")
		c.awaitApplied("x")
	})
}

func TestOnlyAddLearnerTakesASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		c.makeLeader("a")
		time.Sleep(time.Second)
		a, before := c.node("a"), c.status("a").LastIndex
		require.ErrorIs(t, a.AddVoter(t.Context(), newMember("d")), raft.ErrCannotFollow)
		learner := raft.Member{ID: "d", Address: addressOf("d"), Role: raft.Learner}
		require.ErrorIs(t, a.EnsureMember(t.Context(), learner), raft.ErrCannotFollow)
		_, err := a.ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: learner})
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.Equal(t, before, c.status("a").LastIndex)

		c.join("d")
		require.NoError(t, a.AddLearner(t.Context(), learner))
		time.Sleep(convergeTime)
		require.Equal(t, before+1, c.status("d").LastIndex, "a node that answers takes one entry")
	})
}

// A member is removed while it is down, added as a learner while still down, and starts with its disk.
func TestAwaitedLearnerComesWithItsOldDisk(t *testing.T) {
	t.Parallel()
	for _, joins := range firstOf(1, []bool{false, true}) {
		t.Run(fmt.Sprint(joins), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startFilled(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
				c.stop("c")
				require.NoError(t, c.node("a").RemoveMember(timeoutContext(t), "c"))
				require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember("c")))
				idle(time.Minute)
				c.members["c"].joins = joins
				c.start("c")
				idle(time.Minute)
				require.NoError(t, c.node("c").Err())
				require.NoError(t, c.node("a").AddVoter(timeoutContext(t), newMember("c")))
				c.propose("a", "x")
				c.awaitEqual()
			})
		})
	}
}
