package calls_test

import (
	"context"
	"errors"
	"io"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
)

// transactionalTable is a TransactionalStateMachine whose disk can be full. It implements only the methods it needs.
type transactionalTable struct {
	raft.Unimplemented
	rows []string
	last raft.Index
	full error
}

func (t *transactionalTable) ApplyTransaction(commands []raft.Command, results []raft.ApplyResult) error {
	if t.full != nil {
		return t.full
	}
	for i, c := range commands {
		t.rows, t.last = append(t.rows, string(c.Data)), c.Index
		results[i].Response = c.Data
	}
	return nil
}

func (t *transactionalTable) AppliedIndex() (raft.Index, error) { return t.last, nil }
func (t *transactionalTable) Sync() (raft.Index, error)         { return t.last, nil }
func (t *transactionalTable) CaptureSnapshot() (raft.SnapshotView, error) {
	return nil, errors.New("not needed")
}
func (t *transactionalTable) RestoreFrom(context.Context, io.Reader) error {
	return errors.New("not needed")
}

// An error from ApplyTransaction stops the node with that cause. The failed commands are applied once after the
// next start.
func TestStateMachineWhoseDiskFails(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		storage, machine := raft.NewMemoryStorage(), new(transactionalTable)
		start := func() *raft.Node {
			config := raft.NewConfig("a", "a:1", map[raft.NodeID]string{"a": "a:1"})
			config.Storage = storage
			n, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
			require.NoError(t, err)
			require.NoError(t, n.Start(t.Context()))
			_, err = n.WaitForLeader(t.Context())
			require.NoError(t, err)
			return n
		}
		n := start()
		result, err := n.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.Equal(t, "x", string(result.Response))
		machine.full = errors.New("no space left")
		_, err = n.Propose(t.Context(), []byte("y"))
		require.ErrorIs(t, err, raft.ErrOutcomeUnknown)
		<-n.Done()
		require.ErrorIs(t, n.Err(), machine.full)

		machine.full = nil
		n = start()
		_, err = n.Propose(t.Context(), []byte("z"))
		require.NoError(t, err)
		require.Equal(t, []string{"x", "y", "z"}, machine.rows)
		require.NoError(t, n.Stop(t.Context()))
	})
}

func TestStateMachinesThatLackSomething(t *testing.T) {
	for name, machine := range map[string]raft.StateMachine{
		"no extension": struct{ raft.Unimplemented }{},
		"no snapshots": struct {
			raft.Unimplemented
			raft.TransactionalStateMachine
		}{},
		"no index": struct {
			raft.StateMachine
			raft.DurableStateMachine
		}{},
	} {
		config := raft.NewConfig("a", "a:1", map[raft.NodeID]string{"a": "a:1"})
		_, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
		require.ErrorIs(t, err, raft.ErrConfig, name)
	}
}
