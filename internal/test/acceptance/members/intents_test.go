package members_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The log records the intended role of a member, so the intent outlasts callers and leaders.

func TestVotersAreAddedTogether(t *testing.T) {
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 2, fixture.Options{Configure: fixture.ForwardingAll})
			c.MakeLeader("a")
			c.Network.Delay("", "", time.Millisecond, 2*time.Millisecond)
			results := map[raft.NodeID]<-chan error{}
			for _, id := range []raft.NodeID{"c", "d", "e", "f"} {
				c.Join(id)
				results[id] = c.AddLater(t.Context(), by, id)
			}
			want := "a:voter b:voter"
			for _, id := range c.IDs[2:] {
				if err := <-results[id]; err != nil {
					require.ErrorIs(t, err, raft.ErrChangeInProgress)
					continue
				}
				want += fmt.Sprintf(" %s:voter", id)
			}
			require.NotEqual(t, "a:voter b:voter", want, "at least one is added")
			c.RequireStableRoles(want)
		})
	}
}

func TestNextLeaderEndsAnAddition(t *testing.T) {
	t.Parallel()
	for want, then := range map[string]func(c *fixture.Cluster){
		fixture.ThreeVoters + " d:voter": func(c *fixture.Cluster) { c.Network.Intercept(nil) },
		fixture.ThreeVoters:              func(c *fixture.Cluster) { c.Kill("d") },
	} {
		fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
			c := fixture.StartCluster(t, 3, fixture.Options{})
			c.MakeLeader("a")
			c.Join("d")
			c.DropEntriesTo("d")
			added := c.AddLater(t.Context(), "a", "d")
			c.AwaitRoles(fixture.ThreeVoters + " d:learner")
			succeed(c)
			fixture.RequireUnknown(t, <-added)
			then(c)
			c.AwaitRoles(want)
		})
	}
}

// A message takes 10 ms, so the deadlines fall into every stage, from the question for the disk to the commit
// of the promotion. The result tells what has happened, and a failed call leaves the members as they were.
func TestAddVoterEndsWithItsContextAtAnyStage(t *testing.T) {
	t.Parallel()
	for _, before := range []string{fixture.ThreeVoters, fixture.ThreeVoters + " d:learner"} {
		outcomes := map[bool]int{}
		for limit := 5 * time.Millisecond; limit < 220*time.Millisecond; limit += testenv.Size(40*time.Millisecond, 10*time.Millisecond) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
				c.MakeLeader("a")
				c.Join("d")
				if before != fixture.ThreeVoters {
					require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
				}
				c.DelayAll(10 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), limit)
				defer cancel()
				err := c.Node("a").AddVoter(ctx, fixture.Member("d"))
				want := fixture.ThreeVoters + " d:voter"
				outcomes[err == nil]++
				if err != nil {
					require.ErrorIs(t, err, context.DeadlineExceeded, limit)
					want = before
				}
				require.Equal(t, want+" ", c.Roles("a"), "%v: %v", limit, err)
				time.Sleep(convergeTime)
				require.Equal(t, want+" ", c.Roles("a"), "%v: %v", limit, err)
			})
		}
		require.Len(t, outcomes, 2, "some deadlines are too early, and some are not")
	}
}

func TestAddVoterDoesNotUndoAnotherCall(t *testing.T) {
	t.Parallel()
	for name, overrule := range fixture.Overrides {
		for _, call := range []func(*raft.Node, context.Context, raft.Member) error{(*raft.Node).AddVoter, (*raft.Node).EnsureMember} {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 2, fixture.Options{Ended: fixture.MayBeRemoved})
				c.MakeLeader("a")
				c.Join("c")
				c.DropEntriesTo("c")
				node, ended := c.Node("a"), make(chan error, 1)
				go func() {
					ended <- call(node, t.Context(), raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter})
				}()
				c.AwaitRoles("a:voter b:voter c:learner")
				want := overrule(c, "a")
				c.Network.Intercept(nil)
				require.ErrorIs(t, <-ended, map[string]error{"removal": raft.ErrUnknownMember, "demotion": raft.ErrInvalidChange}[name])
				c.RequireStableRoles(want)
			})
		}
	}
}

// interruptReplacement returns a cluster in which the new disk of c gets no entries, and the caller has given up.
func interruptReplacement(t *testing.T) *fixture.Cluster {
	c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
	c.MakeLeader("a")
	c.DropEntriesTo("c")
	c.Wipe("c")
	fixture.RequireUnknown(t, c.Node("a").EnsureMember(fixture.TimeoutContext(t), fixture.Member("c")))
	require.Equal(t, "a:voter b:voter c:learner ", c.Roles("a"))
	return c
}

func TestReplacementOutlastsItsCaller(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := interruptReplacement(t)
		succeed(c)
		c.Network.Intercept(nil)
		c.AwaitVoters("abc")
	})
}

func TestRepeatedEnsureMemberWaitsForTheVote(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := interruptReplacement(t)
		ended := c.EnsureLater(t.Context(), "b", fixture.Member("c"))
		time.Sleep(2 * electionTimeout)
		require.Empty(t, ended)
		c.Network.Intercept(nil)
		require.NoError(t, <-ended)
		require.Equal(t, "abc", fixture.Voters(c.Status("a")))
	})
}

func TestEnsureMemberKeepsAMemberWhoseNewDiskIsSilent(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for _, by := range []raft.NodeID{"a", "b"} {
		synctest.Test(t, func(t *testing.T) {
			c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayLoseDisk})
			c.MakeLeader("a")
			time.Sleep(time.Second)
			c.Kill("c")
			c.Members["c"].Disk = fixture.NewDisk()
			c.Start("c")
			c.AwaitEnd("c")
			before := c.Status("a").ConfigurationIndex
			require.ErrorIs(t, c.Node(by).EnsureMember(t.Context(), fixture.Member("c")), raft.ErrCannotFollow)
			require.Equal(t, before, c.Status("a").ConfigurationIndex)
		})
	}
}

func TestPromotionKeepsWhatTheConfigHasSet(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			switch id {
			case "a":
				config.Priority = 3 // so that it does not hand over to d while AddVoter is under way
			case "d":
				config.Priority, config.Metadata = 2, []byte("rack 7")
			}
		}})
		c.MakeLeader("a")
		time.Sleep(convergeTime) // until the log has its priority
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		time.Sleep(convergeTime)
		require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("d")))
		require.Equal(t, raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Voter, Priority: 2, Metadata: []byte("rack 7")},
			c.Status("a").Members[3])
	})
}

// Admit agrees once. It is not asked again, although the leader that asked it is gone.
func TestAdmissionOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	for id, all := range fixture.Sample(map[raft.NodeID]string{"c": "abc", "d": "abcd"}, "d") {
		fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
			var asked atomic.Int64
			c := startWithSameConfig(t, 3, func(context.Context, raft.JoinRequest) error {
				if asked.Add(1) > 1 {
					return errors.New("the inventory is closed")
				}
				return nil
			})
			c.DropEntriesTo(id)
			if id == "c" {
				c.Wipe(id)
			} else {
				c.Join(id)
			}
			c.Eventually(time.Minute, "a learner", func() bool { return strings.Contains(c.Roles(c.AnyLeader()), "learner") })
			succeed(c)
			time.Sleep(2 * convergeTime)
			c.Network.Intercept(nil)
			c.AwaitVoters(all)
			require.EqualValues(t, 1, asked.Load())
		})
	}
}

func TestOperatorOverrulesANodeThatJoins(t *testing.T) {
	t.Parallel()
	for name, overrule := range fixture.Sample(fixture.Overrides, "demotion") {
		t.Run(name, func(t *testing.T) {
			fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
				c := startWithSameConfig(t, 3, fixture.AdmitMembers)
				c.DropEntriesTo("c")
				c.Wipe("c")
				c.AwaitRoles("a:voter b:voter c:learner")
				want := overrule(c, "a")
				succeed(c)
				c.Network.Intercept(nil)
				c.RequireStableRoles(want)
				c.Restart("c")
				c.RequireStableRoles(want)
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
			return fixture.AdmitMembers(ctx, r)
		})
		c.Wipe("c")
		<-asked
		err := c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c")
		close(decided)
		require.NoError(t, err)
		c.RequireStableRoles("a:voter b:voter")
		require.Contains(t, c.Status("c").Reason, "only members may return")
	})
}

func TestDemotedMemberLosesItsDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startWithSameConfig(t, 3, fixture.AdmitAll)
		c.Propose("a", "x")
		want := fixture.Overrides["demotion"](c, "a")
		c.Wipe("c")
		c.AwaitApplied("x")
		c.RequireStableRoles(want)
	})
}

func TestLearnerIsAddedBeforeItRuns(t *testing.T) {
	t.Parallel()
	fixture.AcrossLeaders(t, func(t *testing.T, succeed func(*fixture.Cluster) raft.NodeID) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped, Configure: func(c *raft.Config) { c.Admit = admitNone }})
		c.MakeLeader("a")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		c.Propose("a", "x")
		succeed(c)
		c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
		c.Join("d")
		c.AwaitApplied("x")
		c.Wipe("d")
		time.Sleep(convergeTime)
		require.Empty(t, c.Applied("d"), "only the first disk becomes the member")
		require.ErrorIs(t, c.Node(c.AnyLeader()).AddLearner(fixture.TimeoutContext(t), fixture.Member("d")), raft.ErrOtherDisk)
	})
}

func TestLearnerWithoutADiskIsNotPromoted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		a := c.Node("a")
		require.NoError(t, a.AddLearner(fixture.TimeoutContext(t), fixture.Member("b")))
		require.NoError(t, a.AddLearner(fixture.TimeoutContext(t), fixture.Member("b")), "the call may be repeated")
		require.ErrorIs(t, a.AddVoter(t.Context(), fixture.Member("b")), raft.ErrCannotFollow)
		voter := raft.Member{ID: "b", Address: fixture.AddressOf("b"), Role: raft.Voter}
		_, err := a.ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: voter, Force: true})
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		c.Propose("a", "x")
		c.Join("b")
		c.AwaitApplied("x")
		c.RequireStableRoles("a:voter b:learner")
		require.NoError(t, a.AddVoter(fixture.TimeoutContext(t), voter))
	})
}

func TestNodeOfAnotherClusterBecomesNoAwaitedLearner(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 2, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			if !config.Join {
				config.Peers = map[raft.NodeID]string{id: fixture.AddressOf(id)}
			}
		}})
		c.Start("a")
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("b")))
		before := c.Status("a").ConfigurationIndex
		c.Propose("a", "x")
		c.Network.Isolate("b")
		c.Start("b")
		c.LeaderOf("b")
		c.Network.Heal()
		time.Sleep(convergeTime)
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
		require.Equal(t, "b:voter ", c.Roles("b"))
		c.Wipe("b")
		c.AwaitApplied("x")
	})
}

func TestOnlyAddLearnerTakesASilentNode(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		c.MakeLeader("a")
		time.Sleep(time.Second)
		a, before := c.Node("a"), c.Status("a").LastIndex
		require.ErrorIs(t, a.AddVoter(t.Context(), fixture.Member("d")), raft.ErrCannotFollow)
		learner := raft.Member{ID: "d", Address: fixture.AddressOf("d"), Role: raft.Learner}
		require.ErrorIs(t, a.EnsureMember(t.Context(), learner), raft.ErrCannotFollow)
		_, err := a.ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeAdd, Member: learner})
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.Equal(t, before, c.Status("a").LastIndex)

		c.Join("d")
		require.NoError(t, a.AddLearner(t.Context(), learner))
		time.Sleep(convergeTime)
		require.Equal(t, before+1, c.Status("d").LastIndex, "a node that answers takes one entry")
	})
}

// A member is removed while it is down, added as a learner while still down, and starts with its disk.
func TestAwaitedLearnerComesWithItsOldDisk(t *testing.T) {
	t.Parallel()
	for _, joins := range fixture.FirstOf(1, []bool{false, true}) {
		t.Run(fmt.Sprint(joins), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartFilled(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
				c.Stop("c")
				require.NoError(t, c.Node("a").RemoveMember(fixture.TimeoutContext(t), "c"))
				require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("c")))
				fixture.Idle(time.Minute)
				c.Members["c"].Joins = joins
				c.Start("c")
				fixture.Idle(time.Minute)
				require.NoError(t, c.Node("c").Err())
				require.NoError(t, c.Node("a").AddVoter(fixture.TimeoutContext(t), fixture.Member("c")))
				c.Propose("a", "x")
				c.AwaitEqual()
			})
		})
	}
}
