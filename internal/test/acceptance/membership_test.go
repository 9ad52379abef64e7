package raft_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/testenv"
)

// Members come, go and move.

func TestVoterIsAdded(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		c.propose(leader, "1")
		c.join("d")
		require.NoError(t, c.node(leader).AddVoter(within(t), newMember("d")))
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.roles(leader))
		c.propose(leader, "2")
		require.Equal(t, []string{"1", "2"}, c.equal())
		require.NoError(t, c.node(leader).AddVoter(within(t), newMember("d")), "it is one")
		require.ErrorIs(t, c.node(leader).AddVoter(within(t), raft.Member{ID: "d", Address: "elsewhere"}), raft.ErrMemberExists)
		require.ErrorIs(t, c.node("d").AddVoter(within(t), newMember("d")), raft.ErrNotLeader, "a follower may not know that it was taken out")

		c.stop("d") // and comes back as a member
		c.start("d")
		c.propose(c.leader(), "3")
		require.Equal(t, []string{"1", "2", "3"}, c.equal())
		require.Equal(t, "a:voter b:voter c:voter d:voter ", c.roles("d"))
	})
}

func TestLearnersCountForNothing(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 1, clusterOptions{})
		for _, id := range []raft.NodeID{"b", "c"} {
			c.join(id)
			require.NoError(t, c.node("a").AddLearner(within(t), newMember(id)))
			require.NoError(t, c.node("a").AddLearner(within(t), newMember(id)), "there it is")
			require.ErrorIs(t, c.node(id).AddLearner(within(t), newMember(id)), raft.ErrNotLeader)
		}
		c.propose("a", "1")
		require.Equal(t, []string{"1"}, c.equal())
		c.stop("b", "c")
		c.propose("a", "2")
		time.Sleep(10 * electionTimeout)
		require.True(t, c.isLeader("a"), "learners are not asked for contact")
		c.start("b")
		require.Equal(t, []string{"1", "2"}, c.equal())
		require.ErrorIs(t, c.node("a").TransferLeadership(within(t), "b"), raft.ErrTransferFailed)
		c.propose("a", "3") // M16: a learner stays one whatever happens to others
		require.Equal(t, "a:voter b:learner c:learner ", c.roles("b"))
	})
}

// M5: a leader takes itself out: it tells everybody, hands over and stops.
func TestM5LeaderRemovesItself(t *testing.T) {
	t.Parallel()
	for nodes := 2; nodes <= 4; nodes++ {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := startCluster(t, nodes, clusterOptions{ended: dismissed})
				leader := c.leader()
				c.propose(leader, "1")
				require.NoError(t, c.node(leader).RemoveMember(within(t), leader))
				began := time.Now()
				<-c.members[leader].ended
				require.ErrorIs(t, c.members[leader].err, raft.ErrRemoved)
				require.ErrorIs(t, c.node(leader).Err(), raft.ErrRemoved)
				c.buried(c.members[leader])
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
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		m := newMember(leader)
		m.Role = raft.Learner
		_, err := c.node(leader).ChangeMembers(within(t), 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: m})
		require.NoError(t, err)
		c.eventually(2*electionTimeout, "another leader", func() bool { return !c.isLeader(leader) && c.status(leader).Leader != "" })
		c.propose(c.leader(), "1")
		require.Equal(t, []string{"1"}, c.equal())
	})
}

// M2: a member is taken out while it cannot hear of it.
func TestM2RemovedMemberDisturbsNobody(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
		leader := c.leader()
		out := c.others(leader)[0]
		c.network.Isolate(out)
		require.NoError(t, c.node(leader).RemoveMember(within(t), out))
		term := c.status(leader).Term
		time.Sleep(20 * electionTimeout)
		c.network.Heal()
		time.Sleep(20 * electionTimeout)
		require.Equal(t, term, c.status(leader).Term)
		require.True(t, c.isLeader(leader))
		c.propose(leader, "1")
	})
}

// A member that is taken out learns of it, and its Run says so.
func TestRemovedMemberStops(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
		leader := c.leader()
		out := c.others(leader)[0]
		require.NoError(t, c.node(leader).RemoveMember(within(t), out))
		c.awaitEnd(out)
		c.buried(c.members[out])
		require.ErrorIs(t, c.members[out].err, raft.ErrRemoved)
		require.ErrorContains(t, c.members[out].err, string(out))
		c.propose(leader, "1")
		time.Sleep(11 * electionTimeout)
		require.Len(t, c.status(leader).Peers, 1)
	})
}

// A removed member that is started again says so again, also if nobody can tell it. With Join it
// waits until it is added.
func TestRemovedMemberStaysRemoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 4, clusterOptions{ended: dismissed})
		for _, isLeader := range []bool{true, false} {
			leader := c.leader()
			out := c.others(leader)[0]
			if isLeader {
				out = leader
			}
			require.NoError(t, c.node(leader).RemoveMember(within(t), out))
			c.awaitEnd(out)
			c.buried(c.members[out])
			c.network.Isolate(out)
			c.start(out)
			c.awaitEnd(out)
			c.buried(c.members[out])
			require.ErrorIs(t, c.members[out].err, raft.ErrRemoved)
			require.ErrorContains(t, c.members[out].err, "Join")

			c.network.Heal()
			c.members[out].joins = true
			c.start(out)
			require.NoError(t, c.node(c.leaderOf(c.others(out)...)).AddVoter(within(t), newMember(out)))
			c.members[out].joins = false // it is a member as before
			c.stop(out)
			c.start(out)
			c.propose(c.leader(), string(out))
		}
		c.equal()
	})
}

// Everybody is replaced at once, through a joint phase.
func TestAllAreReplacedAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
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
		index, err := c.node(leader).ChangeMembers(within(t), c.status(leader).ConfigurationIndex, changes...)
		require.NoError(t, err)
		for _, id := range []raft.NodeID{"a", "b", "c"} {
			c.awaitEnd(id)
			c.buried(c.members[id])
		}
		next := c.leader()
		require.Equal(t, index, c.status(next).ConfigurationIndex)
		require.Equal(t, "d:voter e:voter f:voter ", c.roles(next))
		c.propose(next, "2")
		require.Equal(t, []string{"1", "2"}, c.equal())
	})
}

// M11: a newcomer that cannot be reached does not become a voter, and is taken out.
func TestM11NewcomerThatCannotFollow(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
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

// withoutEntries has no entries reach a node: it answers, and does not catch up.
func (c *cluster) withoutEntries(id raft.NodeID) {
	c.network.Intercept(func(_, to raft.NodeID, message any) raft.Verdict {
		_, entries := message.(*raft.AppendEntries)
		return raft.Verdict{Drop: entries && to == id}
	})
}

// M11: somebody else takes a newcomer out that is still catching up.
func TestM11NewcomerThatIsTakenOutMeanwhile(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{})
		leader := c.leader()
		c.join("d")
		c.withoutEntries("d")
		added := make(chan error, 1)
		go func() { added <- c.node(leader).AddVoter(context.Background(), newMember("d")) }()
		synctest.Wait()
		time.Sleep(electionTimeout)
		require.Contains(t, c.roles(leader), "d:learner")
		require.NoError(t, c.node(leader).RemoveMember(within(t), "d"))
		err := receive(t, added, "the end of AddVoter")
		require.ErrorIs(t, err, raft.ErrUnknownMember)
		require.NotContains(t, err.Error(), "still a learner")
	})
}

// M13, M14: what cannot be done is refused, and holds up nothing.
func TestM13ChangesThatAreRefused(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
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
			{raft.ErrInvalidChange, []raft.MemberChange{{Kind: raft.ChangeAdd, Member: raft.Member{ID: "x", Address: addressOf("a"), Role: raft.Learner}}}},
			{raft.ErrInvalidChange, []raft.MemberChange{change(raft.ChangeRemove, "a", 0), change(raft.ChangeRemove, "b", 0), change(raft.ChangeRemove, "c", 0)}},
		} {
			_, err := node.ChangeMembers(within(t), 0, test.changes...)
			require.ErrorIs(t, err, test.want, "%v", test.changes)
		}
		var mismatch *raft.ConfigurationMismatchError
		_, err := node.ChangeMembers(within(t), 7, change(raft.ChangeRemove, "a", 0))
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, c.status(leader).ConfigurationIndex, mismatch.Have)
		_, err = follower.ChangeMembers(within(t), 0, change(raft.ChangeRemove, "a", 0))
		require.ErrorIs(t, err, raft.ErrNotLeader)
		require.ErrorIs(t, follower.TransferLeadership(within(t), ""), raft.ErrNotLeader)

		c.network.Isolate(leader) // the change that is under way now does not end
		ended := make(chan error, 1)
		out := c.others(leader)[1]
		go func() { ended <- node.RemoveMember(context.Background(), out) }()
		synctest.Wait()
		require.ErrorIs(t, node.RemoveMember(within(t), "a"), raft.ErrChangeInProgress)
		requireUnknown(t, <-ended)
		c.network.Heal()
		c.leader()
		require.Equal(t, "a:voter b:voter c:voter ", c.roles(leader), "M3: it went with its entry")
		require.NoError(t, c.node(c.leader()).RemoveMember(within(t), c.others(c.leader())[0]))
	})
}

// Members come with snapshots.
func TestJoinerGetsASnapshot(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: func(config *raft.Config) { config.TrailingEntries = 1 }})
		leader := c.leader()
		for i := range 100 {
			c.propose(leader, fmt.Sprint(i))
		}
		_, err := c.node(leader).TakeSnapshot(within(t))
		require.NoError(t, err)
		c.join("d")
		require.NoError(t, c.node(leader).AddVoter(within(t), newMember("d")))
		require.Len(t, c.equal(), 100)
		require.Positive(t, c.status("d").SnapshotIndex)
		_, err = c.node("d").TakeSnapshot(within(t))
		require.NoError(t, err)
		c.stop("d")
		c.start("d")
		require.Len(t, c.equal(), 100)
	})
}

// M10: when a dead voter is taken out, what waited for it is committed at once.
func TestM10FewerVotersCommitAtOnce(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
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

// shortContext ends once it was asked so often whether it has, and tells nobody who waits.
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
func TestM11NewcomerThatIsNotPromoted(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
		leader := c.leader()
		c.join("d")
		err := c.node(leader).AddVoter(&shortContext{context.Background(), 1}, newMember("d"))
		require.ErrorIs(t, err, context.Canceled)
		require.NotErrorIs(t, err, raft.ErrNotAccepted)
		require.Equal(t, "a:voter b:voter c:voter ", c.roles(leader), "it is taken out again")

		ended := make(chan error, 1)
		c.join("e")
		c.withoutEntries("e")
		synctest.Wait() // it runs, and answers the leader's question
		go func() { ended <- c.node(leader).AddVoter(context.Background(), newMember("e")) }()
		synctest.Wait()
		require.Equal(t, "a:voter b:voter c:voter e:learner ", c.roles(leader))
		c.network.Isolate(leader)
		requireUnknown(t, <-ended)
		c.network.Heal()
	})
}

// A2: whoever waits for a change of the members, or for another leader, is told when
// leadership is lost and when the node stops.
func TestA2WaitsForChangesEnd(t *testing.T) {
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
				continue // none of the majority
			}
			t.Run(name+"/"+call.name, func(t *testing.T) {
				bubble(t, func(t *testing.T) {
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

// A2: commands that are proposed to a leader while it is taken out end, each in one way.
func TestA2ProposalsToALeaderThatIsRemoved(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		each := testenv.Size(150, 500)
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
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
		c.buried(c.members[leader])
		applied := len(c.equal())
		require.GreaterOrEqual(t, applied, succeeded)
		require.LessOrEqual(t, applied, succeeded+unknown)
	})
}

// N6: a peer that never answers holds up neither changes of the members nor a transfer.
func TestN6ChangesBesideAPeerThatNeverAnswers(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: dismissed})
		leader := c.leader()
		mute, next := c.others(leader)[0], c.others(leader)[1]
		c.network.Drop(mute, "", 1)
		c.steady(leader, 2*electionTimeout, "with a mute peer")
		began := time.Now()
		require.NoError(t, c.node(leader).TransferLeadership(within(t), next))
		require.NoError(t, c.node(next).RemoveMember(within(t), mute))
		c.join("d")
		c.network.Drop("d", "", 1)
		added := make(chan error, 1)
		go func() { added <- c.node(next).AddVoter(context.Background(), newMember("d")) }()
		synctest.Wait()
		c.propose(next, "beside two mute peers")
		c.join("e")
		require.NoError(t, c.node(next).AddLearner(within(t), newMember("e")))
		require.NoError(t, c.node(next).RemoveMember(within(t), "e"))
		require.Less(t, time.Since(began), electionTimeout)
		time.Sleep(10 * electionTimeout)
		require.ErrorIs(t, receive(t, added, "the end of the wait for d"), raft.ErrCannotFollow)
		require.True(t, c.isLeader(next))
	})
}

// M11: the leader dies, and its successor is asked at once to remove the only other voter that works.
func TestM11RemovalRightAfterAnElection(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayLoseDisks})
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

// M11: each time that a leader dies another member is added under a new name, as an autoscaler does,
// until that is refused: the next failure never stops the cluster.
func TestM11ThrowawayNames(t *testing.T) {
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{ended: mayLoseDisks})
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

// Members whose metadata change often, and who come and go, leave no traces that add up, with the
// settings that everybody has.
func TestManyChangesOfMembers(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T) {
		c := startCluster(t, 3, founding(3))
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
		c.settled("goes on")
	})
}

// A member moves: it stops, the others are told where it will be, and it comes back
// there, with what it had. All of them move, one after the other, and so the cluster
// ends at addresses of which none was there when it was founded.
func TestMembersMoveToOtherAddresses(t *testing.T) {
	t.Parallel()
	ids := []raft.NodeID{"a", "b", "c"}
	peers := freeAddresses(t, ids...)
	storages, nodes := map[raft.NodeID]raft.Storage{}, map[raft.NodeID]*raft.Node{}
	start := func(id raft.NodeID, address string, peers map[raft.NodeID]string) {
		listener, err := net.Listen("tcp", address)
		require.NoError(t, err)
		config := raft.NewConfig(id, address, peers)
		config.Storage = storages[id]
		node, err := raft.NewNode(config, newRecorder(), raft.NewTCPTransport(peers, time.Second, raft.WithListener(listener)))
		require.NoError(t, err)
		nodes[id] = node
		go node.Run(context.Background())
		t.Cleanup(func() { require.NoError(t, node.Stop(context.Background())) })
	}
	for _, id := range ids {
		storages[id] = raft.NewMemoryStorage()
		start(id, peers[id], peers)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	leader := func(running ...raft.NodeID) *raft.Node {
		for ; ; time.Sleep(time.Millisecond) {
			for _, id := range running {
				if nodes[id].Status().Role == raft.Leader {
					return nodes[id]
				}
			}
			require.NoError(t, ctx.Err(), "nobody leads")
		}
	}
	await := func(id raft.NodeID, index raft.Index) {
		for nodes[id].Status().AppliedIndex < index {
			require.NoError(t, ctx.Err(), "%s has not got entry %d: %+v", id, index, nodes[id].Status())
			time.Sleep(time.Millisecond)
		}
	}
	for moved, id := range ids {
		founded, err := leader(ids...).Propose(ctx, []byte("1"))
		require.NoError(t, err)
		await(id, founded.Index)
		require.NoError(t, nodes[id].Stop(ctx))
		others := []raft.NodeID{ids[(moved+1)%3], ids[(moved+2)%3]}
		elsewhere := freeAddresses(t, id)[id]
		member := raft.Member{ID: id, Address: elsewhere, Role: raft.Voter}
		_, err = leader(others...).ChangeMembers(ctx, 0, raft.MemberChange{Kind: raft.ChangeUpdate, Member: member})
		require.NoError(t, err)
		_, err = leader(others...).Propose(ctx, []byte("1"))
		require.NoError(t, err)
		start(id, elsewhere, map[raft.NodeID]string{id: elsewhere}) // it has the rest in its storage
		await(id, leader(others...).Status().CommitIndex)
	}
	result, err := leader(ids...).Propose(ctx, []byte("1"))
	require.NoError(t, err)
	require.Equal(t, "7", string(result.Response))
}

// An addition is repeated while the entry that names the disk of a late founder is not committed.
func TestAdditionIsRepeatedWhileAFounderIsNamed(t *testing.T) {
	t.Parallel()
	for role, add := range map[string]func(*raft.Node, context.Context, raft.Member) error{"learner": (*raft.Node).AddLearner, "voter": (*raft.Node).AddVoter} {
		t.Run(role, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				c := newCluster(t, 3, clusterOptions{})
				c.start("a", "b")
				c.lead("a")
				c.join("d")
				require.NoError(t, c.node("a").AddLearner(t.Context(), newMember("d")))
				c.disk("a").slow(heartbeat)
				c.disk("b").slow(heartbeat)
				c.start("c")
				c.eventually(soon, "c to be named", func() bool {
					s := c.status("a")
					return s.ConfigurationIndex > s.CommitIndex
				})
				require.NoError(t, add(c.node("a"), t.Context(), newMember("d")))
				require.Contains(t, c.roles("a"), "d:"+role)
			})
		})
	}
}
