package members_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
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

// A leader that becomes a learner hands over, and goes on as one.
func TestLeaderBecomesALearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		m := fixture.Member(leader)
		m.Role = raft.Learner
		_, err := c.Node(leader).ChangeMembers(fixture.TimeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.Eventually(2*electionTimeout, "another leader", func() bool { return !c.IsLeader(leader) && c.Status(leader).Leader != "" })
		c.Propose(c.Leader(), "1")
		require.Equal(t, []string{"1"}, c.AwaitEqual())
	})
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

// A removed member learns of its removal, and Run returns ErrRemoved.
func TestRemovedMemberStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		out := c.Others(leader)[0]
		require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), out))
		c.AwaitEnd(out)
		c.CheckExit(c.Members[out])
		require.ErrorIs(t, c.Members[out].Err, raft.ErrRemoved)
		require.ErrorContains(t, c.Members[out].Err, string(out))
		c.Propose(leader, "1")
		time.Sleep(11 * electionTimeout)
		require.Len(t, c.Status(leader).Peers, 1)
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

// M11: an unreachable new node does not become a voter, and is removed again.
//
// Scenario M11.
func TestNewcomerThatCannotFollow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		down := c.Others(leader)[0]
		c.Stop(down)
		err := c.Node(leader).AddVoter(context.Background(), fixture.Member("d"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.ErrorContains(t, err, "d has not answered for")
		require.Equal(t, "a:voter b:voter c:voter ", c.Roles(leader))
		c.Propose(leader, "1")
	})
}

// M11: another call removes a new node that is still catching up.
//
// Scenario M11.
func TestNewcomerThatIsRemovedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		c.Join("d")
		c.DropEntriesTo("d")
		added := make(chan error, 1)
		go func() { added <- c.Node(leader).AddVoter(context.Background(), fixture.Member("d")) }()
		synctest.Wait()
		time.Sleep(electionTimeout)
		require.Contains(t, c.Roles(leader), "d:learner")
		require.NoError(t, c.Node(leader).RemoveMember(fixture.TimeoutContext(t), "d"))
		err := fixture.Receive(t, added, "the end of AddVoter")
		require.ErrorIs(t, err, raft.ErrUnknownMember)
		require.NotContains(t, err.Error(), "still a learner")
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

// A snapshot carries the configuration.
func TestJoinerGetsASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
		leader := c.Leader()
		for i := range 100 {
			c.Propose(leader, fmt.Sprint(i))
		}
		_, err := c.Node(leader).TakeSnapshot(fixture.TimeoutContext(t))
		require.NoError(t, err)
		c.Join("d")
		require.NoError(t, c.Node(leader).AddVoter(fixture.TimeoutContext(t), fixture.Member("d")))
		require.Len(t, c.AwaitEqual(), 100)
		require.Positive(t, c.Status("d").SnapshotIndex)
		_, err = c.Node("d").TakeSnapshot(fixture.TimeoutContext(t))
		require.NoError(t, err)
		c.Stop("d")
		c.Start("d")
		require.Len(t, c.AwaitEqual(), 100)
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

// shortContext reports cancellation after a number of calls of Err, and never closes Done.
type shortContext struct {
	context.Context
	left int
}

func (c *shortContext) Err() error {
	if c.left--; c.left < 0 {
		return context.Canceled
	}
	return nil
}

// M11: AddVoter never says that nothing was accepted once its newcomer is a member.
//
// Scenario M11.
func TestNewcomerThatIsNotPromoted(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		c.Join("d")
		err := c.Node(leader).AddVoter(&shortContext{context.Background(), 1}, fixture.Member("d"))
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, raft.ErrNotAccepted)
		require.Equal(t, "a:voter b:voter c:voter ", c.Roles(leader), "it is removed again")

		ended := make(chan error, 1)
		c.Join("e")
		c.DropEntriesTo("e")
		synctest.Wait() // it runs, and answers the leader's question
		go func() { ended <- c.Node(leader).AddVoter(context.Background(), fixture.Member("e")) }()
		synctest.Wait()
		require.Equal(t, "a:voter b:voter c:voter e:learner ", c.Roles(leader))
		c.Network.Isolate(leader)
		fixture.RequireUnknown(t, <-ended)
		c.Network.Heal()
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
		"killed":      (*fixture.Cluster).Kill,
	}
	for name, end := range fixture.Sample(ends, "quorum lost", "stopped") {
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

// A2: every command proposed to a leader during its removal ends, with exactly one class of outcome.
//
// Scenario A2.
func TestProposalsToALeaderThatIsRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		each := testenv.Size(150, 500)
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		node := c.Node(leader)
		c.Network.Delay("", "", heartbeat/20, heartbeat/10)
		removed := make(chan error, 1)
		go func() { removed <- node.RemoveMember(context.Background(), leader) }()
		outcomes := make(chan error, 2*each)
		for range each {
			go func() { outcomes <- fixture.Propose(context.Background(), node) }()
			go func() { outcomes <- fixture.ProposeAsync(context.Background(), node) }()
			time.Sleep(5 * heartbeat / time.Duration(each)) // heartbeats first show that the others have applied the log
		}
		require.NoError(t, fixture.Receive(t, removed, "the end of the change"))
		c.AwaitEnd(leader)
		time.Sleep(electionTimeout + time.Second)
		require.Len(t, outcomes, cap(outcomes))
		succeeded, unknown := 0, 0
		for range cap(outcomes) {
			switch err := <-outcomes; {
			case err == nil:
				succeeded++
			case errors.Is(err, raft.ErrOutcomeUnknown):
				fixture.RequireUnknown(t, err)
				unknown++
			default:
				fixture.RequireRefused(t, err)
			}
		}
		require.Positive(t, succeeded)
		require.Less(t, succeeded+unknown, cap(outcomes))
		c.CheckExit(c.Members[leader])
		applied := len(c.AwaitEqual())
		require.GreaterOrEqual(t, applied, succeeded)
		require.LessOrEqual(t, applied, succeeded+unknown)
	})
}

// N6: a peer that never answers holds up neither changes of the members nor a transfer.
//
// Scenario N6.
func TestChangesBesideAPeerThatNeverAnswers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemoved})
		leader := c.Leader()
		mute, next := c.Others(leader)[0], c.Others(leader)[1]
		c.Network.Drop(mute, "", 1)
		c.RequireStableLeader(leader, 2*electionTimeout, "with a mute peer")
		began := time.Now()
		require.NoError(t, c.Node(leader).TransferLeadership(fixture.TimeoutContext(t), next))
		require.NoError(t, c.Node(next).RemoveMember(fixture.TimeoutContext(t), mute))
		c.Join("d")
		c.Network.Drop("d", "", 1)
		added := make(chan error, 1)
		go func() { added <- c.Node(next).AddVoter(context.Background(), fixture.Member("d")) }()
		synctest.Wait()
		c.Propose(next, "beside two mute peers")
		c.Join("e")
		require.NoError(t, c.Node(next).AddLearner(fixture.TimeoutContext(t), fixture.Member("e")))
		require.NoError(t, c.Node(next).RemoveMember(fixture.TimeoutContext(t), "e"))
		require.Less(t, time.Since(began), electionTimeout)
		time.Sleep(10 * electionTimeout)
		require.ErrorIs(t, fixture.Receive(t, added, "the end of the wait for d"), raft.ErrCannotFollow)
		require.True(t, c.IsLeader(next))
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

// M11: whenever a leader dies, a member with a new id is added, as an autoscaler does. The addition is refused if
// the next failure would stop the cluster.
//
// Scenario M11.
func TestThrowawayNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		alive := []raft.NodeID{"a", "b", "c"}
		for _, id := range []raft.NodeID{"d", "e", "f"} {
			leader := c.LeaderOf(alive...)
			c.Kill(leader)
			alive = slices.DeleteFunc(alive, func(other raft.NodeID) bool { return other == leader })
			next := c.LeaderOf(alive...)
			c.Join(id)
			err := c.Node(next).AddVoter(t.Context(), fixture.Member(id))
			if errors.Is(err, raft.ErrInvalidChange) {
				require.NoError(t, c.Node(next).RemoveMember(t.Context(), leader), "as the error says")
				require.NoError(t, c.Node(next).AddVoter(t.Context(), fixture.Member(id)))
			}
			alive = append(alive, id)
			time.Sleep(30 * electionTimeout)
		}
		require.Len(t, c.Status(c.LeaderOf(alive...)).Members, 3)
	})
}

// With default settings, frequent metadata changes, additions and removals accumulate no state.
func TestManyChangesOfMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, keepingFounderPeers(3))
		leader := c.Leader()
		members := c.Status(leader).Members
		for i := range testenv.Size(25, 100) {
			for j := range members {
				members[j].Metadata = make([]byte, 4<<10)
				members[j].Metadata[0] = byte(i)
			}
			_, err := c.Node(leader).ChangeMembers(t.Context(), 0,
				raft.MemberChange{Kind: raft.ChangeUpdate, Member: members[0]}, raft.MemberChange{Kind: raft.ChangeUpdate, Member: members[1]})
			require.NoError(t, err, "change %d", i)
		}
		c.Join("x")
		for range testenv.Size(25, 100) {
			require.NoError(t, c.Node(leader).AddLearner(t.Context(), fixture.Member("x")))
			require.NoError(t, c.Node(leader).RemoveMember(t.Context(), "x"))
		}
		c.Propose(leader, "goes on")
		c.AwaitApplied("goes on")
	})
}

// An addition is repeated while the entry that names the disk of a late founder is not committed.
func TestAdditionIsRepeatedWhileAFounderIsNamed(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for role, add := range map[string]func(*raft.Node, context.Context, raft.Member) error{
		"learner": (*raft.Node).AddLearner, "voter": (*raft.Node).AddVoter,
	} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := fixture.NewCluster(t, 3, fixture.Options{})
				c.StartWith("a", "b")
				c.Join("d")
				require.NoError(t, c.Node("a").AddLearner(t.Context(), fixture.Member("d")))
				c.Disk("a").Slow(heartbeat)
				c.Disk("b").Slow(heartbeat)
				c.Start("c")
				c.Eventually(convergeTime, "c to be named", func() bool {
					s := c.Status("a")
					return s.ConfigurationIndex > s.CommitIndex
				})
				require.NoError(t, add(c.Node("a"), t.Context(), fixture.Member("d")))
				require.Contains(t, c.Roles("a"), "d:"+role)
			})
		})
	}
}
