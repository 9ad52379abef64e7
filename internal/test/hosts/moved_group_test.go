package hosts_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// moveToD leaves d as the only member of group 1, while c is cut off. d stays a member of group 2, which c is in too.
func (f *fleet) moveToD() {
	require.NoError(f.t, f.makeLeader(2, "a").EnsureMember(f.context(), fixture.Member("d")))
	leader := f.makeLeader(1, "a")
	f.awaitEqual(2, "a", "b", "c", "d")
	f.network.Isolate("c")
	require.NoError(f.t, leader.ReplaceMember(f.context(), "c", fixture.Member("d")))
	require.NoError(f.t, leader.AddVoter(f.context(), fixture.Member("d")))
	require.NoError(f.t, leader.RemoveMember(f.context(), "b"))
	require.NoError(f.t, leader.RemoveMember(f.context(), "a"))
	time.Sleep(30 * electionTimeout) // until the leader has forgotten c
	for _, id := range []raft.NodeID{"a", "b"} {
		require.ErrorIs(f.t, f.node(id, 1).Err(), raft.ErrRemoved)
		require.NoError(f.t, f.host(id).Delete(f.context(), 1))
	}
	f.network.Heal()
}

func TestRemovedReplicaThatKnowsNoPresentMemberStops(t *testing.T) {
	t.Parallel()
	for _, role := range []raft.MemberRole{raft.Voter, raft.Learner} {
		inBubble(t, 4, options{}, func(t *testing.T, f *fleet) {
			f.found(2)
			require.NoError(t, f.makeLeader(1, "a").EnsureMember(f.context(), raft.Member{ID: "c", Role: role}))
			f.moveToD()
			time.Sleep(20 * electionTimeout)
			require.ErrorIs(t, f.node("c", 1).Err(), raft.ErrRemoved, role)
			require.NoError(t, f.unready("c"))
		})
	}
}

func TestCreateFindsAGroupThatHasLeftItsPeers(t *testing.T) {
	t.Parallel()
	inBubble(t, 4, options{configure: admitAll}, func(t *testing.T, f *fleet) {
		f.found(2)
		f.moveToD()
		f.remove("c", 1)
		f.create("a", 1, abc...)
		time.Sleep(20 * electionTimeout)
		require.Len(t, f.node("d", 1).Status().Members, 2)
		require.Contains(t, f.awaitEqual(1, "a", "d"), "first")
	})
}
