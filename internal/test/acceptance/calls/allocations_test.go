package calls_test

import (
	"math"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// The counts are those of all three nodes, with TCP and logs on the disk.
func TestAllocationsOfALoneCaller(t *testing.T) {
	fixture.PlainOnly(t, "a shared log keeps segments free for cleaning, and asks for the free space before each write")
	fixture.CheckInvariants(t, false)
	c := fixture.StartLoopback(t, time.Second, func(config *raft.Config) *fixture.Counter {
		config.DiskStallLimit = time.Minute // a busy disk must not change the leader
		return new(fixture.Counter)
	})
	ctx, command := testenv.Context(t), make([]byte, 128)
	leadership, err := c.Node("a").WaitForLeader(ctx)
	require.NoError(t, err)
	leader := c.Node(leadership.Leader)
	for name, call := range map[string]struct {
		most float64
		do   func() error
	}{
		"a command": {12, func() error { _, err := leader.Propose(ctx, command); return err }},
		"a read":    {14, func() error { _, err := leader.ReadIndex(ctx); return err }},
	} {
		do := func() {
			if err := call.do(); err != nil {
				t.Error(err)
			}
		}
		if testenv.Race {
			call.most += 6 // a sync.Pool then drops a quarter of what it gets
		}
		least := math.Inf(1)
		for try := 0; try < 50 && least > call.most; try++ { // heartbeats, new buffers and pauses only add
			least = min(least, testenv.AllocsPerRun(40, do))
		}
		require.LessOrEqual(t, least, call.most, name)
	}
}
