package snapshots_test

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// piecemeal is a durable machine that stores a snapshot row by row, as a database does.
type piecemeal struct {
	fixture.DurableMachine
	indexLast bool        // otherwise the index is the first row
	stalls    atomic.Bool // a restore waits in the middle until its context ends
	isStalled atomic.Bool
	asked     atomic.Int32 // calls of AppliedIndex
	lags      atomic.Bool  // nothing more reaches the disk, and Sync says so
}

func (m *piecemeal) Sync() (index raft.Index, err error) {
	if !m.lags.Load() {
		return m.DurableMachine.Sync()
	}
	m.With(func(m *fixture.DurableMachine) { index = m.Durable.Applied })
	return index, nil
}

func (m *piecemeal) AppliedIndex() (raft.Index, error) {
	m.asked.Add(1)
	return m.DurableMachine.AppliedIndex()
}

func (m *piecemeal) CaptureSnapshot() (raft.SnapshotView, error) {
	state, err := m.Snapshot()
	return bytesView(state), err
}

func (m *piecemeal) RestoreFrom(ctx context.Context, r io.Reader) error {
	state, err := io.ReadAll(r)
	if err == nil && m.lags.Load() {
		m.With(func(m *fixture.DurableMachine) {
			m.Current = fixture.DurableState{}
			err = json.Unmarshal(state, &m.Current)
		})
		return err
	}
	if err != nil || !m.stalls.Load() {
		return errors.Join(err, m.Restore(state))
	}
	var half fixture.DurableState
	err = json.Unmarshal(state, &half)
	half.Commands = half.Commands[:len(half.Commands)/2]
	if m.indexLast {
		half.Applied = 0
	}
	m.With(func(m *fixture.DurableMachine) { m.Current, m.Durable = half, half })
	m.isStalled.Store(true)
	<-ctx.Done()
	return errors.Join(err, ctx.Err())
}

type bytesView []byte

func (v bytesView) WriteTo(_ context.Context, w io.Writer) error {
	_, err := w.Write(v)
	return err
}

func (bytesView) Close() error { return nil }

// leaveBehind starts three members, and has c stopped while the others compact their logs. It returns the machine of c.
func leaveBehind(t *testing.T, options fixture.Options) (*fixture.Cluster, *piecemeal) {
	machines := map[raft.NodeID]*piecemeal{"a": {}, "b": {}, "c": {}}
	options.Machine = func(id raft.NodeID) raft.StateMachine { return machines[id] }
	c := fixture.StartFilled(t, 3, options)
	c.Stop("c")
	time.Sleep(4 * electionTimeout)
	c.ProposeMany("a", 30, 60)
	return c, machines["c"]
}

func stallRestore(c *fixture.Cluster, m *piecemeal) {
	m.stalls.Store(true)
	c.Start("c")
	c.Eventually(time.Minute, "half a restore", m.isStalled.Load)
}

func interruptRestore(c *fixture.Cluster, m *piecemeal) {
	stallRestore(c, m)
	c.Stop("c")
	m.stalls.Store(false)
}

func withShortLog(options fixture.Options) fixture.Options {
	options.Configure = fixture.FrequentSnapshots
	return options
}

func recordsRestore(c *fixture.Cluster, id raft.NodeID) bool {
	synctest.Wait() // the record is removed after the state machine has shown the commands
	_, err := os.Stat(filepath.Join(c.ReplicaDir(id), "snapshots", "restoring"))
	return err == nil
}

func TestInterruptedRestoreIsRepeated(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		indexLast bool
		indexErr  error
	}{
		"index first": {},
		"index last":  {indexLast: true},
		"no index":    {indexErr: fixture.ErrMachine},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, m := leaveBehind(t, withShortLog(fixture.Directories(t)))
				m.indexLast = tc.indexLast
				interruptRestore(c, m)
				m.ApplyErr = tc.indexErr
				c.Start("c")
				require.Len(t, c.AwaitEqual(), 90)
			})
		})
	}
}

func TestRestoreIsRecordedUntilASyncCoversIt(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(*fixture.DurableMachine){
		"Sync fails": func(m *fixture.DurableMachine) { m.SyncErr = fixture.ErrMachine },
		"Sync lags":  func(m *fixture.DurableMachine) { m.SyncResult = func(raft.Index) raft.Index { return 1 } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, m := leaveBehind(t, withShortLog(fixture.Directories(t)))
				m.With(hinder)
				c.Start("c")
				c.AwaitEqual()
				time.Sleep(electionTimeout)
				require.True(t, recordsRestore(c, "c"))

				m.With(func(m *fixture.DurableMachine) { m.SyncErr, m.SyncResult = nil, nil })
				time.Sleep(2 * time.Minute)
				c.ProposeMany("a", 90, 30)
				c.Eventually(time.Minute, "the end of the record", func() bool { return !recordsRestore(c, "c") })
			})
		})
	}
}

func TestNoReadSucceedsAmidARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(fixture.Directories(t)))
		stallRestore(c, m)
		for _, options := range []raft.ReadOptions{{}, {Level: raft.ReadLocal}, {Level: raft.ReadLocal, MinIndex: 1}, {MaxStaleness: time.Hour}} {
			ctx, cancel := context.WithTimeout(t.Context(), 4*electionTimeout)
			_, err := c.Node("c").Read(ctx, options)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, "%+v", options)
		}
		require.Error(t, c.Status("c").Readiness(raft.ReadyOptions{}).Err())
	})
}

func TestPartialStateWithoutItsSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(fixture.Directories(t)))
		interruptRestore(c, m)
		require.NoError(t, os.Remove(c.NewestFile("c", fixture.SnapshotFiles)))
		_, err := c.FailStart("c")
		require.ErrorIs(t, err, raft.ErrCorrupt)
	})
}
