package core

import (
	"testing"

	"github.com/stretchr/testify/require"

	proto "github.com/raft/raft/internal/proto"
)

// It skips its checks between two heartbeats, and omits some of those.
func TestLeaderOnABusyHostStepsDownWithoutAMajority(t *testing.T) {
	r, d := writingLeader(t)
	d.Allow(Allowance{IsBusy: true})
	s := d.core.settings
	for end := r.now + s.ElectionTimeout + s.HeartbeatInterval; r.now <= end; r.now += s.HeartbeatInterval / 10 {
		d.Advance(r.now, nil, nil)
	}
	require.Equal(t, proto.Follower, d.core.role)
}
