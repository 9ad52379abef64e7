package members_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Members are added, changed and removed.

// A removed member returns ErrRemoved again after a restart, even in isolation. With Join it waits to be added.
func TestRemovedMemberStaysRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 4, fixture.Options{Ended: fixture.MayBeRemoved})
		for _, isLeader := range []bool{true, false} {
			leader := c.Leader()
			out := c.Others(leader)[0]
			if isLeader {
				out = leader
			}
			require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), out))
			c.AwaitEnd(out)
			c.CheckExit(c.Members[out])
			c.Network.Isolate(out)
			c.Start(out)
			c.AwaitEnd(out)
			c.CheckExit(c.Members[out])
			require.ErrorIs(t, c.Members[out].Err, raft.ErrRemoved)
			require.ErrorContains(t, c.Members[out].Err, "Join")

			c.Network.Heal()
			c.Members[out].Joins = true
			c.Start(out)
			require.NoError(t, c.Node(c.LeaderOf(c.Others(out)...)).AddVoter(fixture.TimeoutContext(t), fixture.Member(out)))
			c.Members[out].Joins = false // it is a member as before
			c.Stop(out)
			c.Start(out)
			c.Propose(c.Leader(), string(out))
		}
		c.AwaitEqual()
	})
}

// M13, M14: invalid changes are refused and block nothing.
//
// Scenario M13.
func TestChangesThatAreRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		node, follower := c.Node(leader), c.Node(c.Others(leader)[0])
		change := func(kind raft.ChangeKind, id raft.NodeID, role raft.MemberRole) raft.MemberChange {
			return raft.MemberChange{Kind: kind, Member: raft.Member{ID: id, Address: fixture.AddressOf(id), Role: role}}
		}
		for _, test := range []struct {
			want    error
			changes []raft.MemberChange
		}{
			{raft.ErrMemberExists, []raft.MemberChange{change(raft.ChangeAdd, "a", raft.Voter)}},
			{raft.ErrUnknownMember, []raft.MemberChange{change(raft.ChangeRemove, "x", 0)}},
			{raft.ErrUnknownMember, []raft.MemberChange{change(raft.ChangeUpdate, "x", raft.Learner)}},
			{raft.ErrInvalidChange, nil},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeAdd, "x", 0)}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeAdd, "x", raft.Leaving)}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeAdd, "no good", raft.Voter)}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(9, "x", raft.Voter)}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeAdd, "x", raft.Voter), change(raft.ChangeRemove, "x", 0)}},
			{raft.ErrInvalidChange, []raft.MemberChange{{Kind: raft.ChangeAdd,
				Member: raft.Member{ID: "x", Address: fixture.AddressOf("a"), Role: raft.Learner}}}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeRemove, "a", 0), change(raft.ChangeRemove, "b", 0),
				change(raft.ChangeRemove, "c", 0)}},
		} {
			_, err := node.ChangeMembers(fixture.TimeoutContext(t), 0, test.changes...)
			require.ErrorIs(t, err, test.want, "%v", test.changes)
		}
		var mismatch *raft.ConfigurationMismatchError
		_, err := node.ChangeMembers(fixture.TimeoutContext(t), 7, change(raft.ChangeRemove, "a", 0))
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, c.Status(leader).ConfigurationIndex, mismatch.Have)
		_, err = follower.ChangeMembers(fixture.TimeoutContext(t), 0, change(raft.ChangeRemove, "a", 0))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.ErrorIs(t, follower.TransferLeadership(fixture.TimeoutContext(t), ""), raft.ErrNotLeader)

		c.Network.Isolate(leader) // the change that is under way now does not end
		ended := make(chan error, 1)
		out := c.Others(leader)[1]
		go func() { ended <- node.RemoveMember(context.Background(), out) }()
		synctest.Wait()
		require.ErrorIs(t, node.RemoveMember(fixture.TimeoutContext(t), "a"), raft.ErrChangeInProgress)
		fixture.RequireUnknown(t, <-ended)
		c.Network.Heal()
		c.Leader()
		require.Equal(t, "a:voter b:voter c:voter ", c.Roles(leader), "M3: it went with its entry")
		require.NoError(t, c.Node(c.Leader()).RemoveMember(fixture.TimeoutContext(t), c.Others(c.Leader())[0]))
	})
}

// M10: the removal of a dead voter is committed at once by the smaller quorum.
//
// Scenario M10.
func TestFewerVotersCommitAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 4, fixture.Options{})
		leader := c.Leader()
		others := c.Others(leader)
		c.Kill(others[0])
		c.Network.Cut(leader, others[1])
		removed := make(chan error, 1)
		go func() { removed <- c.Node(leader).RemoveMember(context.Background(), others[0]) }()
		synctest.Wait()
		require.NoError(t, fixture.Receive(t, removed, "the end of the change"), "two of three have it")
		written := c.ProposeLater(context.Background(), leader, "1")
		require.NoError(t, fixture.Receive(t, written, "an outcome").Err)
	})
}

// M11: the leader dies, and its successor is asked at once to remove the only other voter that works.
//
// Scenario M11.
func TestRemovalRightAfterAnElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		old := c.Leader()
		c.Kill(old)
		others := c.Others(old)
		leader := c.LeaderOf(others...)
		other := others[0]
		if other == leader {
			other = others[1]
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		err := c.Node(leader).RemoveMember(ctx, other)
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		c.LeaderOf(others...)
	})
}
