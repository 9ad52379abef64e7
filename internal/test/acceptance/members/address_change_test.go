package members_test

import (
	"context"
	"maps"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// All members restart at new addresses, as after a move to another network. The log is updated, so the next start
// needs no Peers.
func TestAllMembersMove(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		moved := map[raft.NodeID]string{"a": "a:2", "b": "b:2", "c": "c:2"}
		for _, peers := range []map[raft.NodeID]string{fixture.FoundingAddresses, moved, nil} {
			var nodes []*raft.Node
			for _, id := range slices.Sorted(maps.Keys(fixture.FoundingAddresses)) {
				if peers == nil {
					nodes = append(nodes, m.Start(id, map[raft.NodeID]string{id: moved[id]}))
				} else {
					nodes = append(nodes, m.Start(id, peers))
				}
			}
			leader := fixture.AwaitLeader(t, nodes...)
			_, err := leader.Propose(t.Context(), []byte("x"))
			require.NoError(t, err)
			time.Sleep(time.Second)
			for _, n := range nodes {
				require.NoError(t, n.Stop(t.Context()))
			}
		}
	})
}

// One of the last two members moves while there is no leader to update the log. It announces its address itself.
func TestMemberOfTheLastMajorityMoves(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		a, b, c := m.Start("a", fixture.FoundingAddresses), m.Start("b", fixture.FoundingAddresses), m.Start("c", fixture.FoundingAddresses)
		if leader := fixture.AwaitLeader(t, a, b, c); leader != a {
			require.NoError(t, leader.TransferLeadership(t.Context(), "a"))
		}
		require.NoError(t, c.Stop(t.Context()))
		require.NoError(t, b.Stop(t.Context()))
		time.Sleep(time.Second) // until a knows that it is alone
		b = m.Start("b", map[raft.NodeID]string{"b": "b:2"})
		_, err := fixture.AwaitLeader(t, a, b).Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
	})
}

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

// startMovedLeader starts a sole voter that listens at a:2, while its log says a:1.
func startMovedLeader(m *fixture.MovingCluster) (a *raft.Node, peers map[raft.NodeID]string) {
	m.Configure = func(c *raft.Config) { c.Admit = fixture.AdmitAll }
	a = fixture.AwaitLeader(m.T, m.Start("a", map[raft.NodeID]string{"a": "a:1"}))
	require.NoError(m.T, a.Stop(m.T.Context()))
	peers = map[raft.NodeID]string{"a": "a:2"}
	return m.Start("a", peers), peers
}

// A follower finds its leader before the first call needs it, though the log has the old address.
func TestFollowerReachesALeaderThatMoved(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		_, peers := startMovedLeader(m)
		b := startEmpty(m, "b", "b:1", peers)
		time.Sleep(10 * time.Second)
		_, err := b.Propose(fixture.TimeoutContext(t), []byte("x"))
		require.NoError(t, err)
		_, err = b.ReadIndex(fixture.TimeoutContext(t))
		require.NoError(t, err)
	})
}

// Two members return with each other's address. One of them has lost its disk, or both have.
func TestWipedMembersSwapAddresses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		for _, both := range fixture.FirstOf(1, []bool{true, false}) {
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

// A node gets the address that the log still has for the leader.
func TestNodeJoinsWhereTheLeaderWas(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		a, peers := startMovedLeader(m)
		startEmpty(m, "b", "a:1", peers)
		time.Sleep(10 * time.Second)
		require.Equal(t, "ab", fixture.Voters(a.Status()))
	})
}

// No other leader will record the address of a sole voter.
func TestSoleVoterRecordsItsNewAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		m := fixture.NewMovingCluster(t)
		for _, address := range []string{"a:1", "a:2", "a:3"} {
			a := m.Start("a", map[raft.NodeID]string{"a": address})
			time.Sleep(convergeTime)
			require.Equal(t, address, a.Status().Members[0].Address)
			require.NoError(t, a.Stop(t.Context()))
		}
	})
}

// Each member in turn stops, gets a new address in the configuration, and restarts there with its storage. In the
// end no member has its founding address.
func TestMembersMoveToOtherAddresses(t *testing.T) {
	t.Parallel()
	ids := []raft.NodeID{"a", "b", "c"}
	peers := testenv.FreeAddresses[raft.NodeID](t, ids...)
	storages, nodes := map[raft.NodeID]raft.Storage{}, map[raft.NodeID]*raft.Node{}
	start := func(id raft.NodeID, address string, peers map[raft.NodeID]string) {
		listener, err := net.Listen("tcp", address)
		require.NoError(t, err)
		config := raft.NewConfig(id, address, peers)
		config.Storage = storages[id]
		node, err := raft.NewNode(config, fixture.NewRecorder(), raft.NewTCPTransport(peers, time.Second, raft.WithListener(listener)))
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
			require.NoError(t, ctx.Err(), "no leader")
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
		elsewhere := testenv.FreeAddresses[raft.NodeID](t, id)[id]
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
