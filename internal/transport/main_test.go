package transport_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/core"
	"github.com/raft/raft/internal/test/testenv"
)

func TestMain(m *testing.M) {
	core.CheckInvariants = true
	testenv.Begin()
	m.Run()
}

// countingMachine answers each command with how many it has applied, and
// remembers their sum.
type countingMachine struct{ applied, sum atomic.Int64 }

func (m *countingMachine) Apply(command []byte) ([]byte, error) {
	m.sum.Add(int64(len(command)) * m.applied.Add(1))
	return fmt.Append(nil, m.applied.Load()), nil
}

func (m *countingMachine) Snapshot() ([]byte, error) { return nil, nil }

func (m *countingMachine) Restore([]byte) error { return nil }

// runNode runs a node until the test ends.
func runNode(t *testing.T, config raft.Config, sm raft.StateMachine, transport raft.Transport) *raft.Node {
	node, err := raft.NewNode(config, sm, transport)
	require.NoError(t, err)
	ended := make(chan error, 1)
	go func() { ended <- node.Run(context.Background()) }()
	t.Cleanup(func() {
		assert.NoError(t, node.Stop(context.Background()))
		assert.NoError(t, <-ended)
	})
	return node
}
