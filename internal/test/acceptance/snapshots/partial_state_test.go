package snapshots_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// A durable state machine holds a part of a snapshot, beside a directory that knows nothing of that restore.

// startWithPartialState stops c, and gives its state machine some rows and an index.
func startWithPartialState(t *testing.T, index raft.Index, beforeStop func(*fixture.Cluster)) (*fixture.Cluster, *fixture.DurableMachine) {
	options := fixture.Directories(t)
	options.Machine, options.Ended = fixture.DurableMachines(nil).Machine, fixture.AnyExit
	c := fixture.StartCluster(t, 3, options)
	c.Propose(c.Leader(), "one")
	c.AwaitApplied("one")
	beforeStop(c)
	machine := c.DurableMachine("c")
	c.Stop("c")
	c.Propose(c.LeaderOf("a", "b"), "two")
	machine.With(func(m *fixture.DurableMachine) {
		m.Current = fixture.DurableState{Commands: []string{"part"}, Applied: index}
	})
	return c, machine
}

func TestPartialStateGetsNoCommand(t *testing.T) {
	t.Parallel()
	for because, index := range map[string]raft.Index{"holds part of one": raft.PartialState, "now reports none": 0} {
		t.Run(because, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, machine := startWithPartialState(t, index, func(*fixture.Cluster) {})
				_, err := c.FailStart("c")
				require.ErrorContains(t, err, because)
				require.Equal(t, []string{"part"}, machine.Seen())
			})
		})
	}
}

func TestPartialStateIsReplacedByASnapshot(t *testing.T) {
	t.Parallel()
	for _, index := range []raft.Index{raft.PartialState, 0} {
		synctest.Test(t, func(t *testing.T) {
			c, _ := startWithPartialState(t, index, func(c *fixture.Cluster) { c.TakeSnapshot("c") })
			c.Start("c")
			c.AwaitApplied("one", "two")
		})
	}
}

// WriteBackup is told 1 for a state that comes from no log. A bootstrap has that index too.
func TestStateOfTheFirstIndexIsNoticedBesideANewDirectory(t *testing.T) {
	machine := new(fixture.DurableMachine)
	machine.Current = fixture.DurableState{Commands: []string{"imported"}, Applied: 1}
	config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: raft.NewMemoryStorage()}
	node, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	require.ErrorContains(t, node.Start(t.Context()), "has applied entry 1")
}
