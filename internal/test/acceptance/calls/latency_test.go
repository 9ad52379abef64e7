package calls_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A command waits for one round trip, one write on a quorum, and the work that was in flight when it arrived. Time
// is virtual in these tests, so only waits count.

const (
	diskTime = 10 * time.Millisecond
	linkTime = 2 * time.Millisecond // one way
	cycle    = 2*linkTime + diskTime
)

// startTimed starts three nodes with slow disks and links.
func startTimed(t *testing.T, configure func(*raft.Config)) (*fixture.Cluster, *raft.Node) {
	c := fixture.StartCluster(t, 3, fixture.Options{Configure: configure, Machine: fixture.Counters})
	for _, id := range c.IDs {
		c.Disk(id).Slow(diskTime)
	}
	c.Network.Delay("", "", linkTime, linkTime)
	leader := c.Leader()
	c.RequireStableLeader(leader, time.Second, "with slow disks and links")
	return c, c.Node(leader)
}

// latencies proposes count commands in sequence and returns the latency of each.
func latencies(t *testing.T, node *raft.Node, size, count int) []time.Duration {
	took := make([]time.Duration, count)
	for i := range took {
		began := time.Now()
		_, err := node.Propose(t.Context(), make([]byte, size))
		require.NoError(t, err)
		took[i] = time.Since(began)
		time.Sleep(time.Duration(i%7) * time.Millisecond) // at any moment of the others' cycles
	}
	return took
}

// The leader writes while it sends, and the followers write at the same time.
func TestCommandAloneTakesOneCycle(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		_, node := startTimed(t, nil)
		for _, took := range latencies(t, node, 100, 20) {
			require.Equal(t, cycle, took)
		}
	})
}
