package core

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// It skips its checks between two heartbeats, and calls about members may send those before they are due.
func TestLeaderOnABusyHostStepsDownWithoutAMajority(t *testing.T) {
	for _, sendsEarly := range []bool{false, true} {
		r, d := writingLeader(t)
		d.Allow(Allowance{IsBusy: true})
		s := d.core.settings
		for end := r.now + s.ElectionTimeout + s.HeartbeatInterval; r.now <= end && d.core.role == proto.Leader; r.now += s.HeartbeatInterval / 10 {
			if sendsEarly {
				d.core.sendHeartbeats(r.now)
			}
			d.Advance(r.now, nil, nil)
		}
		require.Equal(t, proto.Follower, d.core.role)
	}
}

func TestLeaderOnABusyHostCachesOnlyWhatAFollowerLacks(t *testing.T) {
	r := busyCluster(t)
	d := r.node("a").driver
	d.settings.LogCacheBytes = 1 << 30
	d.Allow(Allowance{IsBusy: true, CacheBytes: 1 << 30})
	r.hold("a", "c")
	for range 4 {
		r.propose("a", strings.Repeat("x", busyCacheBytes/2))
		r.drain()
	}
	require.Equal(t, d.core.log.last(), d.applied)
	require.Greater(t, d.core.log.cachedBytes, 2*busyCacheBytes)
	r.release("a", "c")
	r.drain()
	require.LessOrEqual(t, d.core.log.cachedBytes, busyCacheBytes)
}
