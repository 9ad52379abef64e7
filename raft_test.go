package raft_test

import (
	"bytes"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/rafttest"
)

// The first test runs a whole cluster in one process, as your own may: copy it, and put your
// state machine in the place of notes. The network is in memory and the time is virtual, so no
// test waits for an election. The tests of the library itself are in internal/test/acceptance.

// notes is a state machine: all commands, each a line. Its responses number them.
type notes struct {
	mu    sync.Mutex // the test reads while the node applies commands
	lines []byte
}

func (n *notes) Apply(command []byte) ([]byte, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = append(append(n.lines, command...), '\n')
	return strconv.AppendInt(nil, int64(bytes.Count(n.lines, []byte("\n"))), 10), nil
}

func (n *notes) Snapshot() ([]byte, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return bytes.Clone(n.lines), nil
}

func (n *notes) Restore(snapshot []byte) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.lines = bytes.Clone(snapshot)
	return nil
}

func TestThreeNodesElectReplicateAndLoseTheirLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := rafttest.NewCluster(t, 3, func(string) (raft.StateMachine, error) { return new(notes), nil })
		first := c.Leader()
		result := c.Propose([]byte("one"))
		require.Equal(t, "1", string(result.Response))
		require.Equal(t, c.Node(first).Status().Term, result.Term)
		require.Equal(t, result.Index, c.Node(first).Status().AppliedIndex)

		c.Crash(first)
		second := c.Leader()
		require.NotEqual(t, first, second)
		require.Equal(t, "2", string(c.Propose([]byte("two")).Response))

		c.Restart(first)
		c.WaitEqual()
		require.Equal(t, second, c.Leader(), "its return causes no election")
		require.Equal(t, "3", string(c.Propose([]byte("three")).Response))
		c.WaitEqual()
		for i := range 3 {
			lines, _ := c.Machine(i).Snapshot()
			require.Equal(t, "one\ntwo\nthree\n", string(lines))
		}
	})
}
