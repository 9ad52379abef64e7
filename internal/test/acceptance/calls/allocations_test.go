package calls_test

import (
	"context"
	"math"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

// valueMachine has a response and a value for each command, and allocates neither.
type valueMachine struct{ fixture.Counter }

func (m *valueMachine) ApplyBatch(commands []raft.Command, results []raft.ApplyResult) {
	for i := range commands {
		results[i].Response, results[i].Value = commands[i].Data[:8], m
	}
}

// The counts are those of all three nodes, beyond what a command of as many callers takes on the leader. A response is
// copied once for a session, and once on its way from the leader.
func TestAllocationsOfManyCallers(t *testing.T) {
	const callers, rounds = 256, 10
	fixture.CheckInvariants(t, false)
	c := fixture.StartLoopback(t, time.Second, func(config *raft.Config) *valueMachine {
		config.DiskStallLimit, config.ForwardProposals = time.Minute, true
		return new(valueMachine)
	})
	ctx, command := testenv.Context(t), make([]byte, 128)
	leadership, err := c.Node("a").WaitForLeader(ctx)
	require.NoError(t, err)
	leader, follower := c.Node(leadership.Leader), c.Node("a")
	if leader == follower {
		follower = c.Node("b")
	}
	type proposer func(context.Context, []byte) (raft.Result, error)
	inSession := func(n *raft.Node) proposer {
		s, err := n.OpenSession(testenv.Context(t))
		require.NoError(t, err)
		return s.Propose
	}
	count := func(propose proposer) float64 {
		ctx := testenv.Context(t) // all counts together may outlast one
		return testenv.AllocsPerRun(1, func() {
			var group sync.WaitGroup
			for range callers {
				group.Go(func() {
					for range rounds {
						if result, err := propose(ctx, command); err != nil || result.Value == nil {
							t.Error(result, err)
						}
					}
				})
			}
			group.Wait()
		}) / (callers * rounds)
	}
	for name, way := range map[string]struct {
		most    float64
		propose proposer
	}{
		"in a session": {2, inSession(leader)},
		"executed":     {2, leader.Execute},
		"forwarded":    {3, follower.Propose},
		"both":         {4, inSession(follower)},
	} {
		if testenv.Race {
			way.most += 4 // a sync.Pool then drops a quarter of what it gets
		}
		least := math.Inf(1)
		for try := 0; try < 20 && least > way.most; try++ {
			least = min(least, count(way.propose)-count(leader.Propose))
		}
		t.Log(name, least)
		require.LessOrEqual(t, least, way.most, name)
	}
}
