package driver

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/driver/pacing"
	proto "github.com/raft/raft/internal/proto"
)

// busyCluster returns a cluster whose leader a has just committed a command that closely followed another.
func busyCluster(t *testing.T) *rig { return busyClusterWith(t, nil) }

func busyClusterWith(t *testing.T, tune func(*core.Settings)) *rig {
	r := newTunedCluster(t, "a b c", tune)
	r.elect("a")
	r.commitAfter(0)
	r.commitAfter(pacing.NoticeDelay / 10)
	return r
}

// commitAfter proposes a command to a after a pause, and commits it a little later.
func (r *rig) commitAfter(pause time.Duration) {
	r.now += pause
	r.propose("a", "x")
	r.now += time.Microsecond
	r.drain()
}

// unannounced returns how many entries a has committed that b does not know to be committed.
func (r *rig) unannounced() int { return int(r.core("a").Commit() - r.core("b").Commit()) }

func TestWithheldNoticeLeavesAfterItsDelay(t *testing.T) {
	r := busyCluster(t)
	require.Equal(t, r.now+pacing.NoticeDelay, r.node("a").driver.Deadline())
	r.now += pacing.NoticeDelay - 1
	r.do("a")
	r.drain()
	require.Equal(t, 1, r.unannounced())
	r.now++
	r.do("a")
	r.drain()
	require.Zero(t, r.unannounced())
	require.Greater(t, r.node("a").driver.Deadline(), r.now)
}

func TestNoticeIsPromptWhileMembersForwardCalls(t *testing.T) {
	for kind, waits := range map[proto.ForwardKind]bool{proto.ForwardReadIndex: true, proto.ForwardPropose: true, proto.ForwardStatus: false} {
		r := busyCluster(t)
		r.askAndDrain("b", "a", &proto.ForwardRequest{Kind: kind})
		require.Equal(t, waits, r.unannounced() == 0, kind)
		r.commitAfter(pacing.NoticeDelay / 10)
		require.Equal(t, waits, r.unannounced() == 0, kind)
		require.Equal(t, r.core("a").Commit()-1, r.core("c").Commit(), "c has no callers")
		r.pass(electionTimeout)
		r.commitAfter(0)
		r.commitAfter(pacing.NoticeDelay / 10)
		require.Equal(t, 1, r.unannounced(), kind)
	}
}

func TestNoticeIsPromptIfTheCommitTookNoTime(t *testing.T) {
	r := busyCluster(t)
	r.now += pacing.NoticeDelay / 10
	r.propose("a", "x")
	r.drain()
	require.Zero(t, r.unannounced())
}
