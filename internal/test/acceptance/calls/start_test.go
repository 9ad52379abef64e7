package calls_test

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// newSingleNode returns a node that founds a one-node cluster and does not run yet.
func newSingleNode(t *testing.T, configure func(*raft.Config)) (*raft.Node, *fixture.Recorder) {
	config := raft.NewConfig("a", "a:1", map[raft.NodeID]string{"a": "a:1"})
	config.Storage = raft.NewMemoryStorage()
	configure(&config)
	machine := new(fixture.Recorder)
	n, err := raft.NewNode(config, machine, raft.NewMemoryNetwork().Transport("a"))
	require.NoError(t, err)
	t.Cleanup(func() { n.Stop(context.Background()) })
	return n, machine
}

// Start returns once the node is usable, and the node keeps running after ctx ends.
func TestStartAndWaitForLeader(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, _ := newSingleNode(t, func(*raft.Config) {})
		ctx, cancel := context.WithCancel(t.Context())
		require.NoError(t, n.Start(ctx))
		cancel()
		require.ErrorIs(t, n.Start(t.Context()), raft.ErrAlreadyRun)
		require.ErrorIs(t, n.Run(t.Context()), raft.ErrAlreadyRun)
		leadership, err := n.WaitForLeader(t.Context())
		require.NoError(t, err)
		require.Equal(t, raft.NodeID("a"), leadership.Leader)
		require.True(t, leadership.IsSelf)
		_, err = n.Propose(t.Context(), []byte("x"))
		require.NoError(t, err)
		require.NoError(t, n.Stop(t.Context()))
		_, err = n.WaitForLeader(t.Context())
		require.ErrorIs(t, err, raft.ErrStopped)
	})
}

// What was committed before a restart is applied when Start returns, without a leader.
func TestStartRestoresTheState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		storage := raft.NewMemoryStorage()
		n, _ := newSingleNode(t, func(c *raft.Config) { c.Storage = storage })
		require.NoError(t, n.Start(t.Context()))
		_, err := n.WaitForLeader(t.Context())
		require.NoError(t, err)
		for range 100 {
			_, err := n.Propose(t.Context(), []byte("x"))
			require.NoError(t, err)
		}
		_, err = n.TakeSnapshot(t.Context())
		require.NoError(t, err)
		_, err = n.Propose(t.Context(), []byte("the last"))
		require.NoError(t, err)
		_, err = n.Propose(t.Context(), []byte("is committed by this one"))
		require.NoError(t, err)
		require.NoError(t, n.Stop(t.Context()))

		n, machine := newSingleNode(t, func(c *raft.Config) { c.Storage = storage })
		machine.Before = func(string) error { time.Sleep(heartbeat); return nil }
		require.NoError(t, n.Start(t.Context()))
		require.GreaterOrEqual(t, len(machine.Seen()), 101)
		require.NoError(t, n.Stop(t.Context()))
	})
}

// Start returns the reason why a node cannot start.
func TestStartReturnsWhyItFailed(t *testing.T) {
	directory := filepath.Join(t.TempDir(), "a.raft")
	require.NoError(t, os.WriteFile(directory, nil, 0o600))
	n, _ := newSingleNode(t, func(c *raft.Config) { c.Storage, c.DataDir = nil, directory })
	err := n.Start(t.Context())
	require.ErrorContains(t, err, "cannot open its storage")
	require.Equal(t, err, n.Err())

	n, _ = newSingleNode(t, func(c *raft.Config) { c.Storage, c.DataDir, c.RequireExisting = nil, t.TempDir(), true })
	require.ErrorIs(t, n.Start(t.Context()), raft.ErrNoData)

	n, _ = newSingleNode(t, func(*raft.Config) {})
	require.NoError(t, n.Stop(t.Context()))
	require.ErrorIs(t, n.Start(t.Context()), raft.ErrStopped)
}

func TestStartThatTakesTooLong(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		n, _ := newSingleNode(t, func(c *raft.Config) { c.Storage = fixture.SlowStorage{Storage: c.Storage, LoadTakes: time.Minute} })
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorIs(t, n.Start(ctx), context.DeadlineExceeded)
		<-n.Done()
		require.NoError(t, n.Err())
	})
}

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
