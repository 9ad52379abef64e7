package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A member that has stored the log, and has not applied it, takes the place of no other.

// A slow member needs replayTime for the backlog, and any other no time.
const (
	backlog    = 100
	replayTime = 10 * time.Second
)

func withSlow(id raft.NodeID) fixture.Options {
	return fixture.Options{Machine: fixture.SlowOn(id, replayTime/backlog), Ended: fixture.MayBeRemoved}
}

// Scenario M11.
func TestSoleVoterStaysUntilItsSuccessorHasAppliedTheLog(t *testing.T) {
	t.Parallel()
	b, removeA := fixture.UpdateTo("b", raft.Voter).Member, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: "a"}}
	change := func(changes ...raft.MemberChange) func(context.Context, *raft.Node) error {
		return func(ctx context.Context, a *raft.Node) error {
			_, err := a.ChangeMembers(ctx, 0, changes...)
			return err
		}
	}
	replace := func(ctx context.Context, a *raft.Node) error { return a.ReplaceMember(ctx, "a", b) }
	for name, v := range map[string]struct {
		role raft.MemberRole // of b before the commands
		call func(context.Context, *raft.Node) error
	}{
		"a newcomer replaces it":       {0, replace},
		"a learner replaces it":        {raft.Learner, replace},
		"a newcomer is swapped in":     {0, change(raft.MemberChange{Kind: raft.ChangeAdd, Member: b}, removeA)},
		"a learner is swapped in":      {raft.Learner, change(fixture.UpdateTo("b", raft.Voter), removeA)},
		"it leaves a voter behind":     {raft.Voter, change(removeA)},
		"it is demoted beside a voter": {raft.Voter, change(fixture.UpdateTo("a", raft.Learner))},
		"a newcomer is added":          {0, func(ctx context.Context, a *raft.Node) error { return a.AddVoter(ctx, b) }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, 1, withSlow("b"))
				c.Join("b")
				a := c.Node(c.LeaderOf("a"))
				if v.role != 0 {
					require.NoError(t, a.EnsureMember(t.Context(), raft.Member{ID: "b", Address: b.Address, Role: v.role}))
					time.Sleep(convergeTime)
				}
				c.ProposeMany("a", 0, backlog)
				ctx, cancel := context.WithTimeout(t.Context(), replayTime+4*electionTimeout)
				defer cancel()
				ended := make(chan error, 1)
				go func() { ended <- v.call(ctx, a) }()
				time.Sleep(replayTime / 2)
				if len(ended) > 0 {
					require.Fail(t, "the call has ended early", "%v", <-ended)
				}
				require.True(t, c.IsLeader("a"))
				c.Propose("a", "meanwhile")
				require.NoError(t, <-ended)
				require.GreaterOrEqual(t, len(c.Applied("b")), backlog)
			})
		})
	}
}

func TestDivergedLearnerReplacesNoVoter(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCompared(t, 3, func(*raft.Config) {})
		c.Join("d")
		require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
		c.AwaitEqual()
		c.InjectFlaw("d")
		require.ErrorIs(t, c.Node("a").ReplaceMember(fixture.TimeoutContext(t), "c", fixture.Member("d")), raft.ErrCannotFollow)
		c.RequireStableRoles(fixture.ThreeVoters + " d:learner")
	})
}
