package calls_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

type wrongSignature struct{ *fixture.Recorder }

func (wrongSignature) AppliedIndex() (uint64, error) { return 0, nil }
func (wrongSignature) Sync() error                   { return nil }

type wrongReceiver struct{ *fixture.Recorder }

func (*wrongReceiver) AppliedIndex() (raft.Index, error) { return 0, nil }
func (*wrongReceiver) Sync() (raft.Index, error)         { return 0, nil }

func TestStateMachineThatIsNearlyDurableIsRefused(t *testing.T) {
	config := raft.Config{ID: "a", Address: "a", Peers: map[raft.NodeID]string{"a": "a"}, Storage: raft.NewMemoryStorage()}
	for _, machine := range []raft.StateMachine{wrongSignature{}, &wrongSignature{}, wrongReceiver{}} {
		_, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
		require.ErrorIs(t, err, raft.ErrConfig)
		require.ErrorContains(t, err, "is no DurableStateMachine")
	}
}
