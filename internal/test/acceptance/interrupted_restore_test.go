package raft_test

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
)

// piecemeal is a durable machine that stores a snapshot row by row, as a database does.
type piecemeal struct {
	durableMachine
	indexLast bool        // otherwise the index is the first row
	stalls    atomic.Bool // a restore waits in the middle until its context ends
	isStalled atomic.Bool
	asked     atomic.Int32 // calls of AppliedIndex
	lags      atomic.Bool  // nothing more reaches the disk, and Sync says so
}

func (m *piecemeal) Sync() (index raft.Index, err error) {
	if !m.lags.Load() {
		return m.durableMachine.Sync()
	}
	m.with(func(m *durableMachine) { index = m.durable.Applied })
	return index, nil
}

func (m *piecemeal) AppliedIndex() (raft.Index, error) {
	m.asked.Add(1)
	return m.durableMachine.AppliedIndex()
}

func (m *piecemeal) CaptureSnapshot() (raft.SnapshotView, error) {
	state, err := m.Snapshot()
	return bytesView(state), err
}

func (m *piecemeal) RestoreFrom(ctx context.Context, r io.Reader) error {
	state, err := io.ReadAll(r)
	if err == nil && m.lags.Load() {
		m.with(func(m *durableMachine) { m.current = durableState{}; err = json.Unmarshal(state, &m.current) })
		return err
	}
	if err != nil || !m.stalls.Load() {
		return errors.Join(err, m.Restore(state))
	}
	var half durableState
	err = json.Unmarshal(state, &half)
	if half.Commands = half.Commands[:len(half.Commands)/2]; m.indexLast {
		half.Applied = 0
	}
	m.with(func(m *durableMachine) { m.current, m.durable = half, half })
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
func leaveBehind(t *testing.T, options clusterOptions) (*cluster, *piecemeal) {
	machines := map[raft.NodeID]*piecemeal{"a": {}, "b": {}, "c": {}}
	options.machine = func(id raft.NodeID) raft.StateMachine { return machines[id] }
	c := startFilled(t, 3, options)
	c.stop("c")
	time.Sleep(4 * electionTimeout)
	c.proposeMany("a", 30, 60)
	return c, machines["c"]
}

func stallRestore(c *cluster, m *piecemeal) {
	m.stalls.Store(true)
	c.start("c")
	c.eventually(time.Minute, "half a restore", m.isStalled.Load)
}

func interruptRestore(c *cluster, m *piecemeal) {
	stallRestore(c, m)
	c.stop("c")
	m.stalls.Store(false)
}

func withShortLog(options clusterOptions) clusterOptions {
	options.configure = frequentSnapshots
	return options
}

func (c *cluster) recordsRestore(id raft.NodeID) bool {
	_, err := os.Stat(filepath.Join(c.replicaDir(id), "snapshots", "restoring"))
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
		"no index":    {indexErr: errMachine},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, m := leaveBehind(t, withShortLog(directories(t)))
				m.indexLast = tc.indexLast
				interruptRestore(c, m)
				m.applyErr = tc.indexErr
				c.start("c")
				require.Len(t, c.awaitEqual(), 90)
			})
		})
	}
}

func TestFinishedRestoreIsNotRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		c.start("c")
		c.propose("a", "after the snapshot")
		c.awaitEqual()
		c.stop("c")
		require.False(t, c.recordsRestore("c"))
		restores := m.restored
		c.start("c")
		c.propose("a", "after the restart")
		c.awaitEqual()
		m.with(func(m *durableMachine) { require.Equal(t, restores, m.restored) })
	})
}

func TestRestoreIsRecordedUntilASyncCoversIt(t *testing.T) {
	t.Parallel()
	for name, hinder := range map[string]func(*durableMachine){
		"Sync fails": func(m *durableMachine) { m.syncErr = errMachine },
		"Sync lags":  func(m *durableMachine) { m.syncResult = func(raft.Index) raft.Index { return 1 } },
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, m := leaveBehind(t, withShortLog(directories(t)))
				m.with(hinder)
				c.start("c")
				c.awaitEqual()
				time.Sleep(electionTimeout)
				require.True(t, c.recordsRestore("c"))

				m.with(func(m *durableMachine) { m.syncErr, m.syncResult = nil, nil })
				time.Sleep(2 * time.Minute)
				c.proposeMany("a", 90, 30)
				c.eventually(time.Minute, "the end of the record", func() bool { return !c.recordsRestore("c") })
			})
		})
	}
}

// The first attempt has stored the index of the snapshot, so that index does not show that the second one is durable.
func TestRepeatedRestoreIsRecordedWhileSyncLags(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		c.takeSnapshot("a")
		interruptRestore(c, m)
		m.lags.Store(true)
		c.start("c")
		had := c.awaitEqual()
		c.stop("c")
		m.crash()
		m.lags.Store(false)
		c.start("c")
		c.awaitApplied(had...)
	})
}

// With sessions the log is compacted by snapshots, which need no Sync.
func TestRecordOfARestoreEndsInAClusterWithSessions(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		c.session("a")
		m.with(func(m *durableMachine) { m.syncErr = errMachine })
		c.start("c")
		c.awaitEqual()
		time.Sleep(electionTimeout)
		require.True(t, c.recordsRestore("c"))

		m.with(func(m *durableMachine) { m.syncErr = nil })
		c.propose("a", "next")
		c.awaitEqual()
		c.takeSnapshot("c")
		require.False(t, c.recordsRestore("c"))
	})
}

func TestNoReadSucceedsAmidARestore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		stallRestore(c, m)
		for _, options := range []raft.ReadOptions{{}, {Level: raft.ReadLocal}, {Level: raft.ReadLocal, MinIndex: 1}, {MaxStaleness: time.Hour}} {
			ctx, cancel := context.WithTimeout(t.Context(), 4*electionTimeout)
			_, err := c.node("c").Read(ctx, options)
			cancel()
			require.ErrorIs(t, err, context.DeadlineExceeded, "%+v", options)
		}
		require.Error(t, c.status("c").Readiness(raft.ReadyOptions{}).Err())
	})
}

func TestInterruptedRestoreIsRepeatedAfterARepair(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, repairing(t, frequentSnapshots))
		interruptRestore(c, m)
		c.corrupt("c", snapshotFiles, "command 5")
		c.start("c")
		c.awaitRepair(c.applied("a"), "c")
		require.False(t, c.recordsRestore("c"))
	})
}

func TestPartialStateWithoutItsSnapshotIsRefused(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		interruptRestore(c, m)
		require.NoError(t, os.Remove(c.newestFile("c", snapshotFiles)))
		_, err := c.failStart("c")
		require.ErrorIs(t, err, raft.ErrCorrupt)
	})
}

// The log from its first entry would be applied on top of the part.
func TestPartialStateGetsNoEntries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := repairing(t)
		options.ended = anyExit
		c, m := leaveBehind(t, options)
		require.NoError(t, os.MkdirAll(filepath.Join(c.replicaDir("c"), "snapshots"), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(c.replicaDir("c"), "snapshots", "restoring"), nil, 0o600))
		m.applied = nil
		c.start("c")
		c.awaitEnd("c")
		require.ErrorContains(t, c.node("c").Err(), "holds a part of a snapshot that is lost")
		require.Empty(t, m.applied)
	})
}

func TestFailedSyncOfARestoreIsShown(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		c.takeSnapshot("a")
		m.with(func(m *durableMachine) { m.syncErr = errMachine })
		c.start("c")
		c.awaitEqual()
		time.Sleep(electionTimeout)
		require.Contains(t, c.status("c").Reason, errMachine.Error())
	})
}

// A state machine may load its state in AppliedIndex, so a second call would undo the restore.
func TestRestoreDoesNotAskForTheIndexAgain(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, m := leaveBehind(t, withShortLog(directories(t)))
		m.asked.Store(0)
		c.start("c")
		c.awaitEqual()
		require.EqualValues(t, 1, m.asked.Load())
	})
}

// The snapshot has no command that the state lacks, so Sync cannot show that it covers the restore.
func TestFirstCommandEndsTheRecordOfAnEqualState(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		options := withShortLog(directories(t))
		options.machine = durableMachines(nil).machine
		c := startFilled(t, 3, options)
		c.stop("c")
		time.Sleep(4 * electionTimeout)
		for range 10 {
			c.makeLeader("b")
			c.makeLeader("a")
		}
		time.Sleep(4 * electionTimeout) // a new leader keeps its log for c at first
		c.takeSnapshot("a")
		c.start("c")
		c.eventually(time.Minute, "the restore", func() bool { return c.status("c").AppliedIndex == c.status("a").AppliedIndex })
		require.True(t, c.recordsRestore("c"))
		c.propose("a", "first")
		c.eventually(time.Minute, "the end of the record", func() bool { return !c.recordsRestore("c") })
	})
}
