package snapshots_test

import (
	"context"
	"io"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// heedless is a state machine that never looks at a context, and takes a failed read for the end.
type heedless struct {
	fixture.DurableMachine
	isSlow atomic.Bool // it reads one byte in a second
}

func (m *heedless) CaptureSnapshot() (raft.SnapshotView, error) {
	state, err := m.Snapshot()
	return heedlessView(state), err
}

func (m *heedless) RestoreFrom(_ context.Context, r io.Reader) error {
	if !m.isSlow.Load() {
		state, _ := io.ReadAll(r)
		return m.Restore(state)
	}
	m.With(func(m *fixture.DurableMachine) {
		m.Current = fixture.DurableState{Commands: []string{"part"}, Applied: 1000}
	})
	for ; ; time.Sleep(time.Second) {
		if _, err := r.Read(make([]byte, 1)); err != nil {
			return nil
		}
	}
}

type heedlessView []byte

func (v heedlessView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (heedlessView) Close() error { return nil }

func TestStopEndsTheReaderOfARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machines := map[raft.NodeID]*heedless{"a": {}, "b": {}, "c": {}}
		options := fixture.Directories(t)
		options.Configure, options.Machine = fixture.FrequentSnapshots, func(id raft.NodeID) raft.StateMachine { return machines[id] }
		c := fixture.StartCluster(t, 3, options)
		c.MakeLeader("a")
		c.Stop("c")
		time.Sleep(2 * fixture.ElectionTimeout)
		c.ProposeMany("a", 0, 40)
		machines["c"].isSlow.Store(true)
		c.Start("c")
		c.Eventually(time.Minute, "the restore", func() bool { return len(machines["c"].Seen()) == 1 })
		began := time.Now()
		c.Stop("c")
		require.LessOrEqual(t, time.Since(began), 2*time.Second)

		machines["c"].isSlow.Store(false)
		c.Start("c")
		c.Eventually(time.Minute, "another restore, although the first has returned nil", func() bool { return len(machines["c"].Seen()) == 40 })
	})
}
