package raft_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// Calls that need the leader, on a member that does not lead.

func forwardingAll(c *raft.Config) { c.ForwardAll = true }

func TestMembersChangeOnAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwardingAll, ended: mayBeRemovedOrWiped})
		c.makeLeader("a")
		b := c.node("b")
		c.join("d")
		require.NoError(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: addressOf("d")}))
		require.NoError(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: addressOf("d")}), "it is there")
		c.join("e")
		require.NoError(t, b.AddLearner(t.Context(), raft.Member{ID: "e", Address: addressOf("e"), Metadata: []byte("of e")}))
		require.ErrorIs(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: "elsewhere"}), raft.ErrMemberExists)
		require.ErrorIs(t, b.RemoveMember(t.Context(), "x"), raft.ErrUnknownMember)

		before := c.status("a").ConfigurationIndex
		member := raft.Member{ID: "c", Address: addressOf("c"), Role: raft.Voter, Priority: 7}
		index, err := b.ChangeMembers(t.Context(), before, raft.MemberChange{Kind: raft.ChangeUpdate, Member: member})
		require.NoError(t, err)
		require.Equal(t, index, c.status("b").ConfigurationIndex, "this member knows it, too")
		require.Contains(t, c.status("b").Members, member)
		require.Equal(t, []byte("of e"), c.status("b").Members[4].Metadata)
		_, err = b.ChangeMembers(t.Context(), before, raft.MemberChange{Kind: raft.ChangeRemove, Member: member})
		var mismatch *raft.ConfigurationMismatchError
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, index, mismatch.Have)
		_, err = b.ChangeMembers(t.Context(), 0)
		require.ErrorIs(t, err, raft.ErrInvalidChange)

		require.NoError(t, b.RemoveMember(t.Context(), "e"))
		require.NoError(t, b.TransferLeadership(t.Context(), "b"))
		require.True(t, c.isLeader("b"))
		require.ErrorIs(t, c.node("a").TransferLeadership(t.Context(), "x"), raft.ErrUnknownMember)
	})
}

// Without ForwardAll these calls return ErrNotLeader.
func TestMembersChangeOnTheLeaderOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwarding})
		c.makeLeader("a")
		require.ErrorIs(t, c.node("b").RemoveMember(t.Context(), "c"), raft.ErrNotLeader)
		require.ErrorIs(t, c.node("b").TransferLeadership(t.Context(), "b"), raft.ErrNotLeader)
	})
}

func TestAsynchronousCommandsOnAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwardingAll})
		c.makeLeader("a")
		outcomes := make(chan error, 5000)
		command := make([]byte, 4)
		for i := range cap(outcomes) {
			copy(command, fmt.Sprintf("%04d", i)) // it may be reused at once
			c.node("b").ProposeAsync(command, func(_ raft.Result, err error) { outcomes <- err })
		}
		accepted := 0
		for range cap(outcomes) {
			if err := <-outcomes; err == nil {
				accepted++
			} else {
				require.ErrorIs(t, err, raft.ErrOverloaded)
			}
		}
		require.GreaterOrEqual(t, accepted, 1000)
		require.Len(t, c.applied("b"), accepted)
		seen := map[string]bool{}
		for _, command := range c.applied("b") {
			seen[command] = true
		}
		require.Len(t, seen, accepted, "each is another one")

		c.network.Isolate("a")
		c.node("b").ProposeAsync([]byte("x"), func(_ raft.Result, err error) { outcomes <- err })
		require.Error(t, <-outcomes)
		c.network.Heal()
		time.Sleep(convergeTime)
	})
}

// Stop ends the commands that the node has forwarded.
func TestStopEndsForwardedCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startCluster(t, 3, clusterOptions{configure: forwardingAll})
		c.makeLeader("a")
		outcome := make(chan error, 1)
		c.disk("a").stall()
		c.disk("c").stall()
		c.node("b").ProposeAsync([]byte("x"), func(_ raft.Result, err error) { outcome <- err })
		time.Sleep(100 * time.Millisecond)
		c.stop("b")
		require.Len(t, outcome, 1)
		require.ErrorIs(t, <-outcome, raft.ErrOutcomeUnknown)
		c.disk("a").resume()
		c.disk("c").resume()
	})
}

// A member is cut off while the leader works on its call. It never learns of another leader.
func TestForwardedChangeEndsOnACutOffMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, role := range []raft.MemberRole{raft.Voter, raft.Learner} {
			c := startCluster(t, 5, clusterOptions{configure: forwardingAll, ended: mayBeRemovedOrWiped})
			c.makeLeader("a")
			require.NoError(t, c.node("a").EnsureMember(t.Context(), raft.Member{ID: "b", Role: role}))
			time.Sleep(time.Second)
			c.delayAll(5 * time.Millisecond)
			ended, b := make(chan error, 1), c.node("b")
			go func() { ended <- b.RemoveMember(t.Context(), "c") }()
			time.Sleep(7 * time.Millisecond)
			c.network.Isolate("b")
			c.eventually(3*electionTimeout, "an outcome", func() bool { return len(ended) == 1 })
			requireUnknown(t, <-ended)
		}
	})
}

// A call whose context has ended does not leave the member.
func TestChangeWithAnEndedContextIsNotForwarded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		a, b, _ := newMovingCluster(t).startOpen("")
		_, err := b.Propose(t.Context(), []byte("opens the connection"))
		require.NoError(t, err)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		requireRefused(t, b.RemoveMember(ctx, "c"))
		time.Sleep(time.Second)
		require.Equal(t, "abc", voters(a.Status()))
	})
}

// The deadline passes while the leader asks for the disk of d, and while it commits the entry that adds e.
func TestAddVoterLeavesNoLearnerAfterItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, by := range []raft.NodeID{"a", "b"} {
			c := startCluster(t, 3, clusterOptions{configure: forwardingAll, ended: mayBeRemovedOrWiped})
			c.makeLeader("a")
			time.Sleep(time.Second)
			for i, timeout := range []time.Duration{5 * time.Millisecond, 15 * time.Millisecond} {
				id := raft.NodeID('d' + rune(i))
				c.join(id)
				time.Sleep(time.Second)
				c.delayAll(5 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				require.ErrorIs(t, c.node(by).AddVoter(ctx, newMember(id)), context.DeadlineExceeded)
				cancel()
				time.Sleep(10 * time.Second)
				require.Len(t, c.status("a").Members, 3, "through %s, after %v", by, timeout)
			}
			require.Empty(t, c.status("d").Members, "it was never added")
		}
	})
}

// A removal stops the node that sends the answer, or the one that waits for it. The answer is lost.
func TestRemovalOfEitherEndOfACallSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, id := range []raft.NodeID{"a", "b"} {
			c := startCluster(t, 3, clusterOptions{configure: forwardingAll, ended: mayBeRemovedOrWiped})
			c.makeLeader("a")
			time.Sleep(time.Second)
			c.network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				_, answers := forwardedAnswerIn(message)
				return raft.Verdict{Drop: answers && from == "a"}
			})
			require.NoError(t, c.node("b").RemoveMember(t.Context(), id))
			require.Len(t, c.status("c").Members, 2)
		}
	})
}
