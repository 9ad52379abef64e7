package members_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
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
