package raft_test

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
	"github.com/raft/raft/internal/test/testenv"
)

// Members are added, changed and removed.

func TestVoterIsAdded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		c.propose(leader, "1")
		c.join("d")
		require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember("d")))
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.roles(leader))
		c.propose(leader, "2")
		require.Equal(t, []string{"1", "2"}, c.awaitEqual())
		require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember("d")), "it is one")
		require.ErrorIs(t, c.node(leader).AddVoter(timeoutContext(t), raft.Member{ID: "d", Address: "elsewhere"}), raft.ErrMemberExists)
		require.ErrorIs(t, c.node("d").AddVoter(timeoutContext(t), newMember("d")), raft.ErrNotLeader, "a follower may not know that it was removed")

		c.stop("d") // and comes back as a member
		c.start("d")
		c.propose(c.leader(), "3")
		require.Equal(t, []string{"1", "2", "3"}, c.awaitEqual())
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.roles("d"))
	})
}

func TestLearnersCountForNothing(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		for _, id := range []raft.NodeID{"b", "c"} {
			c.join(id)
			require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember(id)))
			require.NoError(t, c.node("a").AddLearner(timeoutContext(t), newMember(id)), "there it is")
			require.ErrorIs(t, c.node(id).AddLearner(timeoutContext(t), newMember(id)), raft.ErrNotLeader)
		}
		c.propose("a", "1")
		require.Equal(t, []string{"1"}, c.awaitEqual())
		c.stop("b", "c")
		c.propose("a", "2")
		time.Sleep(10 * electionTimeout)
		require.True(t, c.isLeader("a"), "learners are not asked for contact")
		c.start("b")
		require.Equal(t, []string{"1", "2"}, c.awaitEqual())
		require.ErrorIs(t, c.node("a").TransferLeadership(timeoutContext(t), "b"), raft.ErrTransferFailed)
		c.propose("a", "3") // M16: a learner is not promoted when others fail
		require.Equal(t, "a:voter b:learner c:learner ", c.roles("b"))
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
				c := startCluster(t, nodes, clusterOptions{ended: mayBeRemoved})
				leader := c.leader()
				c.propose(leader, "1")
				require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), leader))
				began := time.Now()
				<-c.members[leader].ended
				require.ErrorIs(t, c.members[leader].err, raft.ErrRemoved)
				require.ErrorIs(t, c.node(leader).Err(), raft.ErrRemoved)
				c.checkExit(c.members[leader])
				next := c.leaderOf(c.others(leader)...)
				require.Less(t, time.Since(began), 2*electionTimeout)
				c.propose(next, "2")
				require.Equal(t, []string{"1", "2"}, c.applied(next))
				require.NotContains(t, c.roles(next), string(leader)+":")
			})
		})
	}
}

// A leader that becomes a learner hands over, and goes on as one.
func TestLeaderBecomesALearner(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		m := newMember(leader)
		m.Role = raft.Learner
		_, err := c.node(leader).ChangeMembers(timeoutContext(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.eventually(2*electionTimeout, "another leader", func() bool { return !c.isLeader(leader) && c.status(leader).Leader != "" })
		c.propose(c.leader(), "1")
		require.Equal(t, []string{"1"}, c.awaitEqual())
	})
}

// M2: a member is removed while it is isolated.
//
// Scenario M2.
func TestRemovedMemberDeposesNoLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		out := c.others(leader)[0]
		c.network.Isolate(out)
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), out))
		term := c.status(leader).Term
		time.Sleep(20 * electionTimeout)
		c.network.Heal()
		time.Sleep(20 * electionTimeout)
		require.Equal(t, term, c.status(leader).Term)
		require.True(t, c.isLeader(leader))
		c.propose(leader, "1")
	})
}

// A removed member learns of its removal, and Run returns ErrRemoved.
func TestRemovedMemberStops(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		out := c.others(leader)[0]
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), out))
		c.awaitEnd(out)
		c.checkExit(c.members[out])
		require.ErrorIs(t, c.members[out].err, raft.ErrRemoved)
		require.ErrorContains(t, c.members[out].err, string(out))
		c.propose(leader, "1")
		time.Sleep(11 * electionTimeout)
		require.Len(t, c.status(leader).Peers, 1)
	})
}

// A removed member returns ErrRemoved again after a restart, even in isolation. With Join it waits to be added.
func TestRemovedMemberStaysRemoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4, clusterOptions{ended: mayBeRemoved})
		for _, isLeader := range []bool{true, false} {
			leader := c.leader()
			out := c.others(leader)[0]
			if isLeader {
				out = leader
			}
			require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), out))
			c.awaitEnd(out)
			c.checkExit(c.members[out])
			c.network.Isolate(out)
			c.start(out)
			c.awaitEnd(out)
			c.checkExit(c.members[out])
			require.ErrorIs(t, c.members[out].err, raft.ErrRemoved)
			require.ErrorContains(t, c.members[out].err, "Join")

			c.network.Heal()
			c.members[out].joins = true
			c.start(out)
			require.NoError(t, c.node(c.leaderOf(c.others(out)...)).AddVoter(timeoutContext(t), newMember(out)))
			c.members[out].joins = false // it is a member as before
			c.stop(out)
			c.start(out)
			c.propose(c.leader(), string(out))
		}
		c.awaitEqual()
	})
}

// All voters are replaced in one change, through joint consensus.
func TestAllAreReplacedAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		c.propose(leader, "1")
		var changes []raft.MemberChange
		for _, id := range []raft.NodeID{"d", "e", "f"} {
			c.join(id)
			m := newMember(id)
			m.Role = raft.Voter
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeAdd, Member: m})
		}
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			changes = append(changes, raft.MemberChange{Kind: raft.ChangeRemove, Member: raft.Member{ID: id}})
		}
		index, err := c.node(leader).ChangeMembers(timeoutContext(t), c.status(leader).ConfigurationIndex, changes...)
		require.NoError(t, err)
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			c.awaitEnd(id)
			c.checkExit(c.members[id])
		}
		next := c.leader()
		require.Equal(t, index, c.status(next).ConfigurationIndex)
		require.Equal(t, "d:voter e:voter f:voter ", c.roles(next))
		c.propose(next, "2")
		require.Equal(t, []string{"1", "2"}, c.awaitEqual())
	})
}

// M11: an unreachable new node does not become a voter, and is removed again.
//
// Scenario M11.
func TestNewcomerThatCannotFollow(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		down := c.others(leader)[0]
		c.stop(down)
		err := c.node(leader).AddVoter(context.Background(), newMember("d"))
		require.ErrorIs(t, err, raft.ErrCannotFollow)
		require.ErrorContains(t, err, "d has not answered for")
		require.Equal(t, "a:voter b:voter c:voter ", c.roles(leader))
		c.propose(leader, "1")
	})
}

// M11: another call removes a new node that is still catching up.
//
// Scenario M11.
func TestNewcomerThatIsRemovedMeanwhile(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		c.join("d")
		c.dropEntriesTo("d")
		added := make(chan error, 1)
		go func() { added <- c.node(leader).AddVoter(context.Background(), newMember("d")) }()
		synctest.Wait()
		time.Sleep(electionTimeout)
		require.Contains(t, c.roles(leader), "d:learner")
		require.NoError(t, c.node(leader).RemoveMember(timeoutContext(t), "d"))
		err := receive(t, added, "the end of AddVoter")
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
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		node, follower := c.node(leader), c.node(c.others(leader)[0])
		change := func(kind raft.ChangeKind, id raft.NodeID, role raft.MemberRole) raft.MemberChange {
			return raft.MemberChange{Kind: kind, Member: raft.Member{ID: id, Address: addressOf(id), Role: role}}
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
				Member: raft.Member{ID: "x", Address: addressOf("a"), Role: raft.Learner}}}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeRemove, "a", 0), change(raft.ChangeRemove, "b", 0),
				change(raft.ChangeRemove, "c", 0)}},
		} {
			_, err := node.ChangeMembers(timeoutContext(t), 0, test.changes...)
			require.ErrorIs(t, err, test.want, "%v", test.changes)
		}
		var mismatch *raft.ConfigurationMismatchError
		_, err := node.ChangeMembers(timeoutContext(t), 7, change(raft.ChangeRemove, "a", 0))
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, c.status(leader).ConfigurationIndex, mismatch.Have)
		_, err = follower.ChangeMembers(timeoutContext(t), 0, change(raft.ChangeRemove, "a", 0))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.ErrorIs(t, follower.TransferLeadership(timeoutContext(t), ""), raft.ErrNotLeader)

		c.network.Isolate(leader) // the change that is under way now does not end
		ended := make(chan error, 1)
		out := c.others(leader)[1]
		go func() { ended <- node.RemoveMember(context.Background(), out) }()
		synctest.Wait()
		require.ErrorIs(t, node.RemoveMember(timeoutContext(t), "a"), raft.ErrChangeInProgress)
		requireUnknown(t, <-ended)
		c.network.Heal()
		c.leader()
		require.Equal(t, "a:voter b:voter c:voter ", c.roles(leader), "M3: it went with its entry")
		require.NoError(t, c.node(c.leader()).RemoveMember(timeoutContext(t), c.others(c.leader())[0]))
	})
}

// A snapshot carries the configuration.
func TestJoinerGetsASnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
		leader := c.leader()
		for i := range 100 {
			c.propose(leader, fmt.Sprint(i))
		}
		_, err := c.node(leader).TakeSnapshot(timeoutContext(t))
		require.NoError(t, err)
		c.join("d")
		require.NoError(t, c.node(leader).AddVoter(timeoutContext(t), newMember("d")))
		require.Len(t, c.awaitEqual(), 100)
		require.Positive(t, c.status("d").SnapshotIndex)
		_, err = c.node("d").TakeSnapshot(timeoutContext(t))
		require.NoError(t, err)
		c.stop("d")
		c.start("d")
		require.Len(t, c.awaitEqual(), 100)
	})
}

// M10: the removal of a dead voter is committed at once by the smaller quorum.
//
// Scenario M10.
func TestFewerVotersCommitAtOnce(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 4, clusterOptions{})
		leader := c.leader()
		others := c.others(leader)
		c.kill(others[0])
		c.network.Cut(leader, others[1])
		removed := make(chan error, 1)
		go func() { removed <- c.node(leader).RemoveMember(context.Background(), others[0]) }()
		synctest.Wait()
		require.NoError(t, receive(t, removed, "the end of the change"), "two of three have it")
		written := c.proposeLater(context.Background(), leader, "1")
		require.NoError(t, receive(t, written, "an outcome").err)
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
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		c.join("d")
		err := c.node(leader).AddVoter(&shortContext{context.Background(), 1}, newMember("d"))
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, raft.ErrNotAccepted)
		require.Equal(t, "a:voter b:voter c:voter ", c.roles(leader), "it is removed again")

		ended := make(chan error, 1)
		c.join("e")
		c.dropEntriesTo("e")
		synctest.Wait() // it runs, and answers the leader's question
		go func() { ended <- c.node(leader).AddVoter(context.Background(), newMember("e")) }()
		synctest.Wait()
		require.Equal(t, "a:voter b:voter c:voter e:learner ", c.roles(leader))
		c.network.Isolate(leader)
		requireUnknown(t, <-ended)
		c.network.Heal()
	})
}

// A2: membership changes and transfers end when leadership is lost or the node stops.
//
// Scenario A2.
func TestWaitsForChangesEnd(t *testing.T) {
	t.Parallel()
	ends := map[string]func(*cluster, ...raft.NodeID){
		"quorum lost": func(*cluster, ...raft.NodeID) {},
		"stopped":     (*cluster).stop,
		"killed":      (*cluster).kill,
	}
	for name, end := range sample(ends, "quorum lost", "stopped") {
		for _, call := range waitingCalls {
			switch call.name {
			case "AddVoter", "AddLearner", "RemoveMember", "ChangeMembers", "TransferLeadership", "OpenSession", "ReadIndex":
			default:
				continue // these need no quorum
			}
			t.Run(name+"/"+call.name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					c := startCluster(t, 3, clusterOptions{})
					leader := c.leader()
					node := c.node(leader)
					c.network.Isolate(leader)
					ended := make(chan error, 1)
					go func() { ended <- call.call(context.Background(), node) }()
					synctest.Wait()
					require.Empty(t, ended)
					began := time.Now()
					end(c, leader)
					time.Sleep(electionTimeout + time.Second - time.Since(began))
					err := receive(t, ended, "the end of the call")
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
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		node := c.node(leader)
		c.network.Delay("", "", heartbeat/20, heartbeat/10)
		removed := make(chan error, 1)
		go func() { removed <- node.RemoveMember(context.Background(), leader) }()
		outcomes := make(chan error, 2*each)
		for range each {
			go func() { outcomes <- propose(context.Background(), node) }()
			go func() { outcomes <- proposeAsync(context.Background(), node) }()
			time.Sleep(time.Millisecond)
		}
		require.NoError(t, receive(t, removed, "the end of the change"))
		c.awaitEnd(leader)
		time.Sleep(electionTimeout + time.Second)
		require.Len(t, outcomes, cap(outcomes))
		succeeded, unknown := 0, 0
		for range cap(outcomes) {
			switch err := <-outcomes; {
			case err == nil:
				succeeded++
			case errors.Is(err, raft.ErrOutcomeUnknown):
				requireUnknown(t, err)
				unknown++
			default:
				requireRefused(t, err)
			}
		}
		require.Positive(t, succeeded)
		require.Less(t, succeeded+unknown, cap(outcomes))
		c.checkExit(c.members[leader])
		applied := len(c.awaitEqual())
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
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemoved})
		leader := c.leader()
		mute, next := c.others(leader)[0], c.others(leader)[1]
		c.network.Drop(mute, "", 1)
		c.requireStableLeader(leader, 2*electionTimeout, "with a mute peer")
		began := time.Now()
		require.NoError(t, c.node(leader).TransferLeadership(timeoutContext(t), next))
		require.NoError(t, c.node(next).RemoveMember(timeoutContext(t), mute))
		c.join("d")
		c.network.Drop("d", "", 1)
		added := make(chan error, 1)
		go func() { added <- c.node(next).AddVoter(context.Background(), newMember("d")) }()
		synctest.Wait()
		c.propose(next, "beside two mute peers")
		c.join("e")
		require.NoError(t, c.node(next).AddLearner(timeoutContext(t), newMember("e")))
		require.NoError(t, c.node(next).RemoveMember(timeoutContext(t), "e"))
		require.Less(t, time.Since(began), electionTimeout)
		time.Sleep(10 * electionTimeout)
		require.ErrorIs(t, receive(t, added, "the end of the wait for d"), raft.ErrCannotFollow)
		require.True(t, c.isLeader(next))
	})
}

// M11: the leader dies, and its successor is asked at once to remove the only other voter that works.
//
// Scenario M11.
func TestRemovalRightAfterAnElection(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		old := c.leader()
		c.kill(old)
		others := c.others(old)
		leader := c.leaderOf(others...)
		other := others[0]
		if other == leader {
			other = others[1]
		}
		ctx, cancel := context.WithTimeout(t.Context(), 10*electionTimeout)
		defer cancel()
		err := c.node(leader).RemoveMember(ctx, other)
		require.ErrorIs(t, err, raft.ErrInvalidChange)
		c.leaderOf(others...)
	})
}

// M11: whenever a leader dies, a member with a new id is added, as an autoscaler does. The addition is refused if
// the next failure would stop the cluster.
//
// Scenario M11.
func TestThrowawayNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayBeRemovedOrWiped})
		alive := []raft.NodeID{"a", "b", "c"}
		for _, id := range []raft.NodeID{"d", "e", "f"} {
			leader := c.leaderOf(alive...)
			c.kill(leader)
			alive = slices.DeleteFunc(alive, func(other raft.NodeID) bool { return other == leader })
			next := c.leaderOf(alive...)
			c.join(id)
			err := c.node(next).AddVoter(t.Context(), newMember(id))
			if errors.Is(err, raft.ErrInvalidChange) {
				require.NoError(t, c.node(next).RemoveMember(t.Context(), leader), "as the error says")
				require.NoError(t, c.node(next).AddVoter(t.Context(), newMember(id)))
			}
			alive = append(alive, id)
			time.Sleep(30 * electionTimeout)
		}
		require.Len(t, c.status(c.leaderOf(alive...)).Members, 3)
	})
}

// With default settings, frequent metadata changes, additions and removals accumulate no state.
func TestManyChangesOfMembers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, keepingFounderPeers(3))
		leader := c.leader()
		members := c.status(leader).Members
		for i := range testenv.Size(25, 100) {
			for j := range members {
				members[j].Metadata = make([]byte, 4<<10)
				members[j].Metadata[0] = byte(i)
			}
			_, err := c.node(leader).ChangeMembers(t.Context(), 0,
				raft.MemberChange{Kind: raft.ChangeUpdate, Member: members[0]}, raft.MemberChange{Kind: raft.ChangeUpdate, Member: members[1]})
			require.NoError(t, err, "change %d", i)
		}
		c.join("x")
		for range testenv.Size(25, 100) {
			require.NoError(t, c.node(leader).AddLearner(t.Context(), newMember("x")))
			require.NoError(t, c.node(leader).RemoveMember(t.Context(), "x"))
		}
		c.propose(leader, "goes on")
		c.awaitApplied("goes on")
	})
}

// An addition is repeated while the entry that names the disk of a late founder is not committed.
func TestAdditionIsRepeatedWhileAFounderIsNamed(t *testing.T) {
	plainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	for role, add := range map[string]func(*raft.Node, context.Context, raft.Member) error{
		"learner": (*raft.Node).AddLearner, "voter": (*raft.Node).AddVoter,
	} {
		t.Run(role, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t, 3, clusterOptions{})
				c.start("a", "b")
				c.makeLeader("a")
				c.join("d")
				require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
				c.disk("a").slow(heartbeat)
				c.disk("b").slow(heartbeat)
				c.start("c")
				c.eventually(convergeTime, "c to be named", func() bool {
					s := c.status("a")
					return s.ConfigurationIndex > s.CommitIndex
				})
				require.NoError(t, add(c.node("a"), t.Context(), newMember("d")))
				require.Contains(t, c.roles("a"), "d:"+role)
			})
		})
	}
}
