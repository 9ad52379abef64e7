package calls_test

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Calls that need the leader, on a member that does not lead.

func TestMembersChangeOnAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Ended: fixture.MayBeRemovedOrWiped})
		c.MakeLeader("a")
		b := c.Node("b")
		c.Join("d")
		require.NoError(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: fixture.AddressOf("d")}))
		require.NoError(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: fixture.AddressOf("d")}), "it is there")
		c.Join("e")
		require.NoError(t, b.AddLearner(t.Context(), raft.Member{ID: "e", Address: fixture.AddressOf("e"), Metadata: []byte("of e")}))
		require.ErrorIs(t, b.AddVoter(t.Context(), raft.Member{ID: "d", Address: "elsewhere"}), raft.ErrMemberExists)
		require.ErrorIs(t, b.RemoveMember(t.Context(), "x"), raft.ErrUnknownMember)

		before := c.Status("a").ConfigurationIndex
		member := raft.Member{ID: "c", Address: fixture.AddressOf("c"), Role: raft.Voter, Priority: 7}
		index, err := b.ChangeMembers(t.Context(), before, raft.MemberChange{Kind: raft.ChangeUpdate, Member: member})
		require.NoError(t, err)
		require.Equal(t, index, c.Status("b").ConfigurationIndex, "this member knows it, too")
		require.Contains(t, c.Status("b").Members, member)
		require.Equal(t, []byte("of e"), c.Status("b").Members[4].Metadata)
		_, err = b.ChangeMembers(t.Context(), before, raft.MemberChange{Kind: raft.ChangeRemove, Member: member})
		var mismatch *raft.ConfigurationMismatchError
		require.ErrorAs(t, err, &mismatch)
		require.Equal(t, index, mismatch.Have)
		_, err = b.ChangeMembers(t.Context(), 0)
		require.ErrorIs(t, err, raft.ErrInvalidChange)

		require.NoError(t, b.RemoveMember(t.Context(), "e"))
		require.NoError(t, b.TransferLeadership(t.Context(), "b"))
		require.True(t, c.IsLeader("b"))
		require.ErrorIs(t, c.Node("a").TransferLeadership(t.Context(), "x"), raft.ErrUnknownMember)
	})
}

// Without ForwardAll these calls return ErrNotLeader.
func TestMembersChangeOnTheLeaderOnly(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.Forwarding})
		c.MakeLeader("a")
		require.ErrorIs(t, c.Node("b").RemoveMember(t.Context(), "c"), raft.ErrNotLeader)
		require.ErrorIs(t, c.Node("b").TransferLeadership(t.Context(), "b"), raft.ErrNotLeader)
	})
}

func TestAsynchronousCommandsOnAnyMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll})
		c.MakeLeader("a")
		outcomes := make(chan error, 5000)
		command := make([]byte, 4)
		for i := range cap(outcomes) {
			copy(command, fmt.Sprintf("%04d", i)) // it may be reused at once
			c.Node("b").ProposeAsync(command, func(_ raft.Result, err error) { outcomes <- err })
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
		require.Len(t, c.Applied("b"), accepted)
		seen := map[string]bool{}
		for _, command := range c.Applied("b") {
			seen[command] = true
		}
		require.Len(t, seen, accepted, "each is another one")

		c.Network.Isolate("a")
		c.Node("b").ProposeAsync([]byte("x"), func(_ raft.Result, err error) { outcomes <- err })
		fixture.RequireUnknown(t, <-outcomes)
		c.Network.Heal()
		time.Sleep(convergeTime)
	})
}

// A member is cut off while the leader works on its call. It never learns of another leader.
func TestForwardedChangeEndsOnACutOffMember(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, role := range []raft.MemberRole{raft.Voter, raft.Learner} {
			c := fixture.StartCluster(t, 5, fixture.Options{Configure: fixture.ForwardingAll, Ended: fixture.MayBeRemovedOrWiped})
			c.MakeLeader("a")
			require.NoError(t, c.Node("a").EnsureMember(t.Context(), raft.Member{ID: "b", Role: role}))
			time.Sleep(time.Second)
			c.DelayAll(5 * time.Millisecond)
			ended, b := make(chan error, 1), c.Node("b")
			go func() { ended <- b.RemoveMember(t.Context(), "c") }()
			time.Sleep(7 * time.Millisecond)
			c.Network.Isolate("b")
			c.Eventually(3*electionTimeout, "an outcome", func() bool { return len(ended) == 1 })
			fixture.RequireUnknown(t, <-ended)
		}
	})
}

// The deadline passes while the leader asks for the disk of d, and while it commits the entry that adds e.
func TestAddVoterLeavesNoLearnerAfterItsDeadline(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, by := range []raft.NodeID{"a", "b"} {
			c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Ended: fixture.MayBeRemovedOrWiped})
			c.MakeLeader("a")
			time.Sleep(time.Second)
			for i, timeout := range []time.Duration{5 * time.Millisecond, 15 * time.Millisecond} {
				id := raft.NodeID('d' + rune(i))
				c.Join(id)
				time.Sleep(time.Second)
				c.DelayAll(5 * time.Millisecond)
				ctx, cancel := context.WithTimeout(t.Context(), timeout)
				require.ErrorIs(t, c.Node(by).AddVoter(ctx, fixture.Member(id)), context.DeadlineExceeded)
				cancel()
				time.Sleep(10 * time.Second)
				require.Len(t, c.Status("a").Members, 3, "through %s, after %v", by, timeout)
			}
			require.Empty(t, c.Status("d").Members, "it was never added")
		}
	})
}

// A removal stops the node that sends the answer, or the one that waits for it. The answer is lost.
func TestRemovalOfEitherEndOfACallSucceeds(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, id := range []raft.NodeID{"a", "b"} {
			c := fixture.StartCluster(t, 3, fixture.Options{Configure: fixture.ForwardingAll, Ended: fixture.MayBeRemovedOrWiped})
			c.MakeLeader("a")
			time.Sleep(time.Second)
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				_, answers := fixture.ForwardedAnswerIn(message)
				return raft.Verdict{Drop: answers && from == "a"}
			})
			require.NoError(t, c.Node("b").RemoveMember(t.Context(), id))
			require.Len(t, c.Status("c").Members, 2)
		}
	})
}
