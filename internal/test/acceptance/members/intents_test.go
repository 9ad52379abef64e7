package members_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The log records the intended role of a member, so the intent outlasts callers and leaders.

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

func TestOperatorOverrulesANodeThatJoins(t *testing.T) {
	t.Parallel()
	for name, overrule := range fixture.Overrides {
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

// a alone has the promotion of d, and d alone has the first entry of the next leader, which then fails. So a needs the
// vote of d, the third voter needs that of a, and both are refused.
func TestLearnerWithTheNewestLogEndsAnInterruptedPromotion(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{})
		c.Join("d")
		preferred := fixture.Member("d")
		preferred.Priority = 9
		require.NoError(t, c.Node("a").AddLearner(t.Context(), preferred))
		had := c.AwaitEqual()
		time.Sleep(electionTimeout)

		c.Network.Intercept(func(from, to raft.NodeID, message any) raft.Verdict {
			_, hasEntries := message.(*raft.AppendEntries)
			return raft.Verdict{Drop: from == "a" || to == "a" || hasEntries && to != "d"}
		})
		last := c.Status("d").LastIndex
		preferred.Role = raft.Voter
		_, err := c.Node("a").ChangeMembers(t.Context(), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: preferred})
		fixture.RequireUnknown(t, err)
		c.Eventually(convergeTime, "an entry of the next leader", func() bool { return c.Status("d").LastIndex > last })
		c.Kill(c.Status("d").Leader)
		c.Network.Intercept(nil)

		c.Eventually(2*convergeTime, "a voter to lead", func() bool { leader := c.AnyLeader(); return leader != "" && leader != "d" })
		c.Propose(c.Leader(), "afterwards")
		c.AwaitApplied(append(had, "afterwards")...)
		require.Equal(t, "abc", fixture.Voters(c.Status("d")))
	})
}
