package snapshots_test

import (
	"testing"
	"testing/synctest"
	"time"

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

// repairPartialState has c return from a repair with its partial state, beside a leader that has its whole log.
func repairPartialState(t *testing.T, beforeStart func(*fixture.Cluster)) (*fixture.Cluster, *fixture.DurableMachine) {
	options := fixture.Repairing(t)
	options.Machine = fixture.DurableMachines(nil).Machine
	c := fixture.StartCluster(t, 3, options)
	c.MakeLeader("a")
	c.Propose("a", "one")
	c.AwaitApplied("one")
	machine := c.DurableMachine("c")
	c.Stop("c")
	machine.With(func(m *fixture.DurableMachine) {
		m.Current = fixture.DurableState{Commands: []string{"part"}, Applied: raft.PartialState}
	})
	beforeStart(c)
	c.Start("c")
	return c, machine
}

func TestPartialStateAsksALeaderWithItsWholeLogForASnapshot(t *testing.T) {
	t.Parallel()
	for _, hasFile := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c, machine := repairPartialState(t, func(c *fixture.Cluster) {
				if hasFile {
					c.TakeSnapshot("a")
				}
				c.Propose("a", "two")
			})
			c.AwaitRepair([]string{"one", "two"}, "c")
			c.AwaitReady("c")
			machine.With(func(m *fixture.DurableMachine) { require.Equal(t, 1, m.Restored) })
		})
	}
}

// A leader of version 0.4.0 takes the request for a late answer.
func TestPartialStateWaitsForALeaderThatIgnoresItsRequest(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, machine := repairPartialState(t, func(c *fixture.Cluster) {
			c.Network.Intercept(func(from, _ raft.NodeID, message any) raft.Verdict {
				answer, isAnswer := message.(*raft.AppendResponse)
				return raft.Verdict{Drop: from == "c" && isAnswer && !answer.Success && answer.PrevLogIndex == 0}
			})
		})
		c.Propose("a", "two")
		time.Sleep(30 * fixture.ElectionTimeout)
		c.Restart("c")
		time.Sleep(30 * fixture.ElectionTimeout)
		require.Contains(t, c.Status("c").Reason, "waits for a complete one from its leader")
		require.Zero(t, c.Status("c").LastIndex)
		require.Equal(t, []string{"part"}, machine.Seen())

		c.Network.Intercept(nil)
		c.AwaitRepair([]string{"one", "two"}, "c")
	})
}

func TestPartialStateBootstrapsNoCluster(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machine := new(fixture.DurableMachine)
		machine.Current = fixture.DurableState{Commands: []string{"part"}, Applied: raft.PartialState}
		config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: raft.NewMemoryStorage()}
		node, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
		require.NoError(t, err)
		require.ErrorContains(t, node.Run(fixture.TimeoutContext(t)), "holds part of")
	})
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
