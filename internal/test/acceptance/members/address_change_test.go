package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Two of three members come back with each other's address. The log follows, though either change
// alone would give two members one address, so the two find each other without the third.
func TestMembersSwapAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		at := func(id raft.NodeID, address string) map[raft.NodeID]string {
			return map[raft.NodeID]string{id: address}
		}
		a, b, c := m.Start("a", fixture.FoundingAddresses), m.Start("b", fixture.FoundingAddresses), m.Start("c", fixture.FoundingAddresses)
		if leader := fixture.AwaitLeader(t, a, b, c); leader != c {
			require.NoError(t, leader.TransferLeadership(t.Context(), "c"))
		}
		require.NoError(t, a.Stop(t.Context()))
		require.NoError(t, b.Stop(t.Context()))
		time.Sleep(time.Second)
		a, b = m.Start("a", at("a", "b:1")), m.Start("b", at("b", "a:1"))
		_, err := fixture.AwaitLeader(t, a, b, c).Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		fixture.Idle(time.Minute)
		for _, n := range []*raft.Node{a, b, c} {
			require.NoError(t, n.Stop(t.Context()))
		}
		a, b = m.Start("a", at("a", "b:1")), m.Start("b", at("b", "a:1"))
		fixture.AwaitLeader(t, a, b)
	})
}

// startEmpty starts a node with an empty disk that asks peers to add it.
func startEmpty(m *fixture.MovingCluster, id raft.NodeID, address string, peers map[raft.NodeID]string) *raft.Node {
	m.Configure = func(c *raft.Config) {
		c.Storage, c.Join, c.ForwardAll, c.Peers = fixture.NewDisk(), true, true, peers
	}
	return m.Start(id, map[raft.NodeID]string{id: address})
}

// Two members return with each other's address. One of them has lost its disk, or both have.
func TestWipedMembersSwapAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, both := range []bool{true, false} {
			m := fixture.NewMovingCluster(t)
			a, _, c := m.StartOpen("")
			peers := map[raft.NodeID]string{"a": "a:1"}
			d, _ := startEmpty(m, "d", "d:1", peers), startEmpty(m, "e", "e:1", peers)
			fixture.Idle(20 * time.Second)
			require.NoError(t, a.EnsureMember(t.Context(), raft.Member{ID: "d", Metadata: []byte("rack 7")}))
			require.NoError(t, c.Stop(t.Context()))
			require.NoError(t, d.Stop(t.Context()))
			d = startEmpty(m, "d", "c:1", peers)
			if !both {
				m.Configure = func(*raft.Config) {}
			}
			c = m.Start("c", map[raft.NodeID]string{"c": "d:1"})
			fixture.Idle(time.Minute)
			require.Equal(t, "abcde", fixture.Voters(c.Status()), c.Status().Reason)
			require.Equal(t, "abcde", fixture.Voters(d.Status()), d.Status().Reason)
			require.Equal(t, []byte("rack 7"), a.Status().Members[3].Metadata)
		}
	})
}
