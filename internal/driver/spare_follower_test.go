package driver

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/pacing"
	"github.com/raft/raft/internal/driver/part"
	"github.com/raft/raft/internal/driver/rescue"
	proto "github.com/raft/raft/internal/proto"
)

const roundTrip = heartbeatInterval / 20

var busyAllowance = part.Allowance{IsBusy: true, CacheBytes: 1 << 30, MayWrite: true}

// sparingCluster returns a cluster whose leader a is on a busy host, and has not needed c for its last commit.
func sparingCluster(t *testing.T) *rig {
	r := busyCluster(t)
	d := r.node("a").driver
	d.Allow(busyAllowance)
	r.commitWithSlow("c", roundTrip)
	return r
}

// commitWithSlow proposes a command to a. It takes some time, and one follower answers last.
func (r *rig) commitWithSlow(slow proto.NodeID, takes time.Duration) {
	r.now++
	o := r.propose("a", "x")[0]
	r.now += takes
	r.hold(slow, "a")
	r.drain()
	r.release(slow, "a")
	r.drain()
	require.True(r.t, o.ended && o.err == nil)
}

// unsent returns how many entries a has not sent to a follower.
func (r *rig) unsent(to proto.NodeID) int {
	return int(r.core("a").Log().Last() + 1 - r.core("a").Peer(to).Next())
}

func TestCommandWaitsOnceForAFollowerThatHangs(t *testing.T) {
	for takes, limit := range map[time.Duration]time.Duration{roundTrip: pacing.SpareRoundTrips * roundTrip, heartbeatInterval / 2: heartbeatInterval} {
		r := sparingCluster(t)
		r.pass(heartbeatInterval / 2)
		r.commitWithSlow("c", takes)
		r.stall("b")
		r.now++
		o := r.propose("a", "x")[0]
		r.pass(limit - 1)
		require.False(t, o.ended)
		require.Equal(t, r.now+1, r.node("a").driver.Deadline())
		r.pass(1)
		require.True(t, o.ended && o.err == nil)
		r.commitWithSlow("c", roundTrip)
	}
}

func TestSpareBatchLeavesWhenSomethingNeedsIt(t *testing.T) {
	for name, change := range map[string]func(*rig, *core.Core){
		"it is large":         func(r *rig, _ *core.Core) { r.propose("a", strings.Repeat("x", pacing.SmallBatchBytes)) },
		"a member forwards":   func(r *rig, _ *core.Core) { r.ask("b", "a", &proto.ForwardRequest{Kind: proto.ForwardReadIndex}) },
		"a handover begins":   func(r *rig, _ *core.Core) { r.transfer("a", "c") },
		"the members change":  func(r *rig, _ *core.Core) { r.change("a", 0, r.demotes("b")); r.drain() },
		"the leader is unfit": func(r *rig, _ *core.Core) { r.do("a", rescue.RepairAsked{IsUnderWay: true}) },
		"the needed follower is lost": func(r *rig, c *core.Core) {
			r.do("a", core.AppendLost{To: "b", Term: c.Term(), Err: errors.New("reset")})
		},
		"it would leave memory": func(r *rig, _ *core.Core) {
			r.node("a").driver.Allow(part.Allowance{IsBusy: true, CacheBytes: 1 << 10})
			r.propose("a", "y")
		},
	} {
		r := sparingCluster(t)
		r.commitWithSlow("c", roundTrip)
		require.Equal(t, 1, r.unsent("c"), name)
		change(r, r.core("a"))
		r.do("a")
		require.Zero(t, r.unsent("c"), name)
	}
}

func TestSpareBatchIsNotCompacted(t *testing.T) {
	r := sparingCluster(t)
	d := r.node("a").driver
	for range 7 {
		r.commitWithSlow("c", roundTrip)
	}
	r.lengthenLog("a")
	require.Equal(t, d.core.Log().Last(), r.takeSnapshot("a"))
	require.Equal(t, 7, r.unsent("c"))
	require.Equal(t, d.core.Peer("c").Next(), d.core.Log().FirstKept())
}
