package members_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// addressedTransport forwards only to peers whose addresses it has, as one over sockets does.
type addressedTransport struct {
	raft.Transport
	peers atomic.Pointer[map[raft.NodeID]string]
}

func (a *addressedTransport) UpdatePeers(peers map[raft.NodeID]string) {
	a.Transport.UpdatePeers(peers)
	a.peers.Store(&peers)
}

func (a *addressedTransport) CallForward(ctx context.Context, peer raft.NodeID, request *raft.ForwardRequest) (*raft.ForwardResponse, error) {
	if peers := a.peers.Load(); peers == nil || (*peers)[peer] == "" {
		return nil, raft.ErrUnreachable
	}
	return a.Transport.CallForward(ctx, peer, request)
}

// Only the log tells a new member where its leader listens. Earlier probes could only fail, and each would put off the next.
func TestNewMemberReachesItsLeaderAsSoonAsItHasTheLog(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := fixture.StartFilled(t, 3, fixture.Options{Transport: func(inner raft.Transport) raft.Transport { return &addressedTransport{Transport: inner} }})
		c.Join("d")
		c.DelayAll(time.Millisecond)
		require.NoError(t, c.Node("a").AddLearner(fixture.TimeoutContext(t), fixture.Member("d")))
		for c.Status("d").LastIndex < c.Status("a").LastIndex {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(5 * time.Millisecond) // for a probe
		require.NotContains(t, c.Status("d").Causes, raft.CauseCutOff, c.Status("d").Reason)
	})
}
