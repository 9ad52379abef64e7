package members_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Members are added, changed and removed.

func TestVoterIsAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		c.Propose(leader, "1")
		c.Join("d")
		require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.Roles(leader))
		c.Propose(leader, "2")
		require.Equal(t, []string{"1", "2"}, c.AwaitEqual())
		require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member("d")), "it is one")
		require.ErrorIs(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), raft.Member{ID: "d", Address: "elsewhere"}), raft.ErrMemberExists)
		require.ErrorIs(t, c.Node("d").AddVoter(fixture.TimeoutContext(t), fixture.Member("d")), raft.ErrNotLeader, "a follower may not know that it was removed")

		c.Stop("d") // and comes back as a member
		c.Start("d")
		c.Propose(c.Leader(), "3")
		require.Equal(t, []string{"1", "2", "3"}, c.AwaitEqual())
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.Roles("d"))
	})
}

func TestLearnersCountForNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{})
		for _, id := range []raft.NodeID{"b", "c"} {
			c.Join(id)
			require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member(id)))
			require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member(id)), "there it is")
			require.ErrorIs(t, c.Node(id).AddLearner(fixture.TimeoutContext(t), fixture.Member(id)), raft.ErrNotLeader)
		}
		c.Propose("a", "1")
		require.Equal(t, []string{"1"}, c.AwaitEqual())
		c.Stop("b", "c")
		c.Propose("a", "2")
		time.Sleep(10 * electionTimeout)
		require.True(t, c.IsLeader("a"), "learners are not asked for contact")
		c.Start("b")
		require.Equal(t, []string{"1", "2"}, c.AwaitEqual())
		require.ErrorIs(t, c.Node("a").TransferLeadership(fixture.TimeoutContext(t), "b"), raft.ErrTransferFailed)
		c.Propose("a", "3") // M16: a learner is not promoted when others fail
		require.Equal(t, "a:voter b:learner c:learner ", c.Roles("b"))
	})
}

// M5: a leader that removes itself commits the change, hands over and stops.
//
// Scenario M5.
func TestLeaderRemovesItself(t *testing.T) {
	t.Parallel()
	for nodes := 2; nodes <= 4; nodes++ {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.StartCluster(t, nodes, fixture.Options{Ended: fixture.MayBeRemoved})
				leader := c.Leader()
				c.Propose(leader, "1")
				require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), leader))
				began := time.Now()
				<-c.Members[leader].Ended
				require.ErrorIs(t, c.Members[leader].Err, raft.ErrRemoved)
				require.ErrorIs(t, c.Node(leader).Err(), raft.ErrRemoved)
				c.CheckExit(c.Members[leader])
				next := c.LeaderOf(c.Others(leader)...)
				require.Less(t, time.Since(began), 2*electionTimeout)
				c.Propose(next, "2")
				require.Equal(t, []string{"1", "2"}, c.Applied(next))
				require.NotContains(t, c.Roles(next), string(leader)+":")
			})
		})
	}
}

// M2: a member is removed while it is isolated.
//
// Scenario M2.
func TestRemovedMemberDeposesNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		out := c.Others(leader)[0]
		c.Network.Isolate(out)
		require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), out))
		term := c.Status(leader).Term
		time.Sleep(20 * electionTimeout)
		c.Network.Heal()
		time.Sleep(20 * electionTimeout)
		require.Equal(t, term, c.Status(leader).Term)
		require.True(t, c.IsLeader(leader))
		c.Propose(leader, "1")
	})
}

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

// All voters are replaced in one change, through joint consensus.
func TestAllAreReplacedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		c.Propose(leader, "1")
		var changes []raft.MemberChange
		for _, id := range []raft.NodeID{"d", "e", "f"} {
			c.Join(id)
			m := fixture.Member(id)
			m.Role = raft.Voter
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
		}
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}})
		}
		index, err := c.Node(leader).ChangeMembers(fixture.TimeoutContext(t), c.Status(leader).ConfigurationIndex, changes...)
		require.NoError(t, err)
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			c.AwaitEnd(id)
			c.CheckExit(c.Members[id])
		}
		next := c.Leader()
		require.Equal(t, index, c.Status(next).ConfigurationIndex)
		require.Equal(t, "d:voter e:voter f:voter ", c.Roles(next))
		c.Propose(next, "2")
		require.Equal(t, []string{"1", "2"}, c.AwaitEqual())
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

// A2: membership changes and transfers end when leadership is lost or the node stops.
//
// Scenario A2.
func TestWaitsForChangesEnd(t *testing.T) {
	t.Parallel()
	ends := map[string]func(*fixture.Cluster, ...raft.NodeID){
		"quorum lost": func(*fixture.Cluster, ...raft.NodeID) {},
		"stopped":     (*fixture.Cluster).Stop,
	}
	for name, end := range ends {
		for _, call := range fixture.WaitingCalls {
			switch call.Name {
			case "AddVoter", "AddLearner", "RemoveMember", "ChangeMembers", "TransferLeadership", "ReadIndex":
			default:
				continue // these need no quorum, or wait for the next leader
			}
			t.Run(name+"/"+call.Name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := fixture.StartCluster(t, 3, fixture.Options{})
					leader := c.Leader()
					node := c.Node(leader)
					c.Network.Isolate(leader)
					ended := make(chan error, 1)
					go func() { ended <- call.Call(context.Background(), node) }()
					synctest.Wait()
					require.Empty(t, ended)
					began := time.Now()
					end(c, leader)
					time.Sleep(electionTimeout + time.Second - time.Since(began))
					err := fixture.Receive(t, ended, "the end of the call")
					require.Error(t, err)
					require.False(t, errors.Is(err, raft.ErrNotAccepted) && errors.Is(err, raft.ErrOutcomeUnknown), "%v", err)
				})
			})
		}
	}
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
