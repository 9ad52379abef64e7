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
