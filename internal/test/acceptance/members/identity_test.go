package members_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// Which nodes and disks belong together: founders that disagree, and members whose disks are lost,
// replaced or mixed up.

func TestNodesFoundedWithOtherPeersRefuseEachOther(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 3, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			if id == "c" {
				config.Cluster = "another"
			}
		}})
		c.BeginBlank(c.IDs...)
		c.Start(c.IDs...)
		leader := c.LeaderOf("a", "b")
		c.RequireStableLeader(leader, 20*electionTimeout, "without c")
		require.Contains(t, c.Status(leader).Reason, "refuses messages from c")
		require.Contains(t, c.Status("c").Reason, "fingerprint")
		require.Empty(t, c.Status("c").Leader)
		require.Empty(t, c.Applied("c"))
	})
}

func TestRequestsForOthersAreTurnedAway(t *testing.T) {
	fixture.PlainOnly(t, "a host serves and closes the transport, and gives it its own logger")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{})
		leader := c.Leader()
		target := c.Others(leader)[0]
		spy, header := c.RawTransport(leader, target)
		before := c.Status(target)

		otherCluster, otherGroup, otherNode, itself, nameless := header, header, header, header, header
		otherCluster.Fingerprint[0]++
		otherGroup.Group = 1
		otherNode.To = leader
		itself.From = target
		nameless.From = ""
		otherDisk := header
		otherDisk.Disk += 2
		for name, refused := range map[string]struct {
			header raft.Header
			want   error
		}{
			"another cluster": {otherCluster, raft.ErrWrongCluster},
			"another group":   {otherGroup, raft.ErrWrongCluster},
			"another node":    {otherNode, raft.ErrWrongNode},
			"from itself":     {itself, raft.ErrWrongNode},
			"from nobody":     {nameless, raft.ErrWrongNode},
			"another disk":    {otherDisk, raft.ErrOtherDisk},
		} {
			_, err := spy.CallVote(t.Context(), target,
				&raft.VoteRequest{Header: refused.header, Term: 1000, LastLogIndex: 1000, LastLogTerm: 999, Transfer: true})
			require.ErrorIs(t, err, refused.want, name)
			_, err = spy.CallHeartbeat(t.Context(), target, &raft.Heartbeat{Header: refused.header, Term: 1000, Configuration: 1})
			require.ErrorIs(t, err, refused.want, name)
			_, err = spy.CallAppend(t.Context(), target, &raft.AppendEntries{Header: refused.header, Term: 1000})
			require.ErrorIs(t, err, refused.want, name)
			var remote *raft.RemoteError
			require.ErrorAs(t, err, &remote)
			require.Equal(t, target, remote.Peer)
		}
		require.Equal(t, before.Term, c.Status(target).Term)
		require.Equal(t, leader, c.Status(target).Leader)

		_, err := spy.CallSnapshot(t.Context(), target, &raft.InstallSnapshot{Header: header})
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
		answer, err := spy.CallTimeoutNow(t.Context(), target, &raft.TimeoutNow{Header: header})
		require.NoError(t, err)
		require.False(t, answer.Started, "in a term that is long over")
		_, err = spy.CallForward(t.Context(), target, &raft.ForwardRequest{Header: header})
		require.ErrorIs(t, err, raft.ErrUnsupported)
		_, err = spy.CallHeartbeat(t.Context(), target, &raft.Heartbeat{Header: header})
		require.ErrorIs(t, err, raft.ErrInvalidMessage)
		_, err = spy.CallHeartbeat(t.Context(), "nobody", &raft.Heartbeat{Header: header})
		require.ErrorIs(t, err, raft.ErrUnreachable)
		c.RequireStableLeader(leader, 2*electionTimeout, "after all this")
		for _, id := range c.IDs {
			require.NotContains(t, c.Status(id).Reason, "refuses messages", "the real leader is heard again")
		}
	})
}

// W1: the only founder returns empty while the others are unreachable, and leads alone for a moment. Once it has
// learned of its old disk it serves nothing, however often it restarts.
//
// Scenario W1.
func TestSoleFounderThatKnowsOfItsLostDiskNeverLeadsAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Ended: fixture.MayBeRemovedOrWiped})
		c.Leader()
		for _, id := range []raft.NodeID{"b", "c"} {
			c.Join(id)
			require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member(id)))
		}
		c.Propose("a", "x")
		require.NoError(t, c.Node("a").TransferLeadership(t.Context(), "b"))
		c.Kill("a")
		c.Members["a"].Disk = fixture.NewDisk()
		c.Network.Isolate("a")
		c.Start("a")
		time.Sleep(5 * electionTimeout)
		c.Network.Heal()
		time.Sleep(5 * electionTimeout)
		require.ErrorIs(t, c.Node("a").Err(), raft.ErrOtherDisk)
		for range 3 { // a supervisor does that
			c.Restart("a")
			time.Sleep(20 * electionTimeout)
		}
		require.NotEqual(t, raft.Leader, c.Status("a").Role, "it leads alone again")
	})
}

// keepingFounderPeers gives every founder the original Peers, even after members were replaced.
func keepingFounderPeers(n int) fixture.Options {
	peers := map[raft.NodeID]string{}
	for i := range n {
		id := raft.NodeID('a' + rune(i))
		peers[id] = fixture.AddressOf(id)
	}
	return fixture.Options{Ended: fixture.MayBeRemovedOrWiped, Each: func(_ raft.NodeID, config *raft.Config) {
		if !config.Join {
			config.Peers = peers
		}
	}}
}

// Two of five founders are replaced. Another founder, which has never run, reaches only the replacements, and must
// not count them as founders.
//
// Scenario W1.
func TestReplacementsAreNoFounders(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.NewCluster(t, 5, keepingFounderPeers(5))
		c.BeginBlank(c.IDs...)
		c.Start("a", "b", "c", "d")
		c.MakeLeader("a")
		for _, id := range []raft.NodeID{"c", "d"} {
			c.Kill(id)
			c.Members[id].Disk, c.Members[id].Joins = fixture.NewDisk(), true
			require.NoError(t, c.Node("a").RemoveMember(t.Context(), id))
			c.Start(id)
		}
		c.Network.Partition([]raft.NodeID{"a", "b"}, []raft.NodeID{"c", "d", "e"})
		c.Start("e")
		time.Sleep(20 * electionTimeout)
		require.NotEqual(t, raft.Leader, c.Status("e").Role)
		c.Propose("a", "x")
		c.Network.Heal()
		c.Eventually(convergeTime, "e to follow", func() bool { return len(c.Applied("e")) == 1 })
	})
}

// W3: an address now belongs to a node of another cluster with the same name, Peers and addresses. Neither cluster
// accepts anything from the other.
//
// Scenario W3.
func TestClustersOfOneTemplate(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		one, other := fixture.StartCluster(t, 3, keepingFounderPeers(3)), fixture.StartCluster(t, 3, keepingFounderPeers(3))
		leader := other.Leader()
		mixed := other.Others(leader)[0]
		if one.IsLeader(mixed) {
			require.NoError(t, one.Node(mixed).TransferLeadership(t.Context(), leader))
			one.Leader()
		}
		other.Kill(mixed)
		require.NoError(t, other.Network.Transport(mixed).Serve(raft.Local{ID: mixed}, one.Node(mixed)))
		other.Propose(leader, "of the other cluster")
		time.Sleep(20 * electionTimeout)
		for _, p := range other.Status(leader).Peers {
			if p.ID == mixed {
				require.Contains(t, p.Trouble, "request from another cluster")
			}
		}
		one.Propose(one.Leader(), "of this one")
		one.AwaitApplied("of this one")
	})
}

// A node that is configured for another cluster is not added, and the cluster stays as it is.
//
// Scenario W3.
func TestNewcomerOfAnotherCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 1, fixture.Options{Each: func(id raft.NodeID, config *raft.Config) {
			config.Cluster = map[raft.NodeID]string{"a": "production", "b": "staging", "c": "production"}[id]
		}})
		c.Join("b")
		before := c.Status("a").ConfigurationIndex
		require.ErrorIs(t, c.Node("a").AddVoter(t.Context(), fixture.Member("b")), raft.ErrWrongCluster)
		require.Equal(t, before, c.Status("a").ConfigurationIndex)
		c.Join("c")
		require.NoError(t, c.Node("a").AddVoter(t.Context(), fixture.Member("c")))
	})
}

// slowToAnswer is a transport that takes a moment to send the answer to a heartbeat.
type slowToAnswer struct {
	raft.Transport
	raft.Handler
}

func (s *slowToAnswer) Serve(local raft.Local, handler raft.Handler) error {
	s.Handler = handler
	return s.Transport.Serve(local, s)
}

func (s *slowToAnswer) HandleHeartbeat(ctx context.Context, request *raft.Heartbeat) (*raft.HeartbeatResponse, error) {
	defer time.Sleep(time.Millisecond)
	return s.Handler.HandleHeartbeat(ctx, request)
}

func TestLeaderGetsTheRefusalThatStopsANode(t *testing.T) {
	fixture.PlainOnly(t, "a replica starts with Join, so its group waits for all initial members, and an empty disk asks to be admitted")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartCluster(t, 3, fixture.Options{Ended: fixture.MayLoseDisk,
			Transport: func(t raft.Transport) raft.Transport { return &slowToAnswer{Transport: t} }})
		c.MakeLeader("a")
		time.Sleep(convergeTime)
		c.Kill("c")
		c.Members["c"].Disk = fixture.NewDisk()
		c.Start("c")
		c.AwaitEnd("c")
		time.Sleep(heartbeat)
		require.ErrorIs(t, c.Node("a").AddVoter(t.Context(), fixture.Member("c")), raft.ErrOtherDisk)
	})
}
