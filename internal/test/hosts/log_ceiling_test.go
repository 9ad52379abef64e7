package hosts_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/test/fixture"
)

// What goes on, and what is reported, when the logs of a host together come close to LogBytes.

const smallLogBytes = 4 << 20

// smallLog returns the options of hosts with smallLogBytes.
func smallLog(machine func(raft.NodeID, raft.GroupID) raft.StateMachine) options {
	return options{
		configure: func(c *raft.HostConfig) { c.LogBytes = smallLogBytes },
		open: func(id raft.NodeID, group raft.GroupID, _ *raft.Config, _ *recorder) (raft.StateMachine, error) {
			return machine(id, group), nil
		},
	}
}

type noSnapshots struct{ fixture.Counter }

func (*noSnapshots) Snapshot() ([]byte, error) { return nil, errors.New("broken") }

func onlyGroupOneCompacts(_ raft.NodeID, group raft.GroupID) raft.StateMachine {
	if group == 1 {
		return new(fixture.Counter)
	}
	return new(noSnapshots)
}

// fillLogs writes to all groups at once, until each refuses.
func (f *fleet) fillLogs(groups ...raft.GroupID) {
	var load sync.WaitGroup
	for _, group := range groups {
		n := f.leading(group)
		load.Go(func() {
			for err := error(nil); err == nil; time.Sleep(time.Millisecond) {
				_, err = n.Propose(context.Background(), make([]byte, 2<<10))
			}
		})
	}
	load.Wait()
}

// No snapshot is due, because the last one covers everything.
func TestTrailingEntriesMakeWayForALargeCommand(t *testing.T) {
	t.Parallel()
	for name, ids := range map[string][]raft.NodeID{"all": abc, "followers": {"b", "c"}} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 3, smallLog(onlyGroupOneCompacts), func(t *testing.T, f *fleet) {
				for _, group := range f.found(12)[1:] {
					f.write(group, 4, make([]byte, 60<<10))
				}
				leader := f.makeLeader(1, "a")
				f.awaitEqual(1, abc...)
				for _, id := range ids {
					_, err := f.node(id, 1).TakeSnapshot(f.context())
					require.NoError(t, err)
				}
				_, err := leader.Propose(f.context(), make([]byte, 1000<<10))
				require.NoError(t, err)
			})
		})
	}
}

func TestGroupWritesAfterOthersHaveFilledTheLog(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, smallLog(onlyGroupOneCompacts), func(t *testing.T, f *fleet) {
		groups := f.foundAlone(41)
		f.write(1, 12, make([]byte, 2<<10))
		_, err := f.node("a", 1).TakeSnapshot(f.context())
		require.NoError(t, err)
		f.fillLogs(groups[1:31]...)
		f.fillLogs(groups[31:]...)
		_, err = f.node("a", 1).Propose(f.context(), []byte("x"))
		require.NoError(t, err)
	})
}

func TestStatusAndErrorsSayThatTheLogsAreFull(t *testing.T) {
	t.Parallel()
	inBubble(t, 1, smallLog(onlyGroupOneCompacts), func(t *testing.T, f *fleet) {
		f.fillLogs(f.foundAlone(17)[1:]...)
		_, err := f.node("a", 2).Propose(f.context(), make([]byte, 16<<10))
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "LogBytes")
		troubled := f.host("a").Status().Troubled
		require.Len(t, troubled, 10)
		require.EqualValues(t, 2, troubled[0].Group)
	})
}

// Each write is a run of its own, which counts for many times its bytes, and one message has hundreds of them.
func TestCatchingUpOnSmallWritesKeepsToLogBytes(t *testing.T) {
	t.Parallel()
	const limit = 1 << 20
	o := options{
		configure: func(c *raft.HostConfig) {
			if c.ID == "c" {
				c.LogBytes = limit
			}
		},
		open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, _ *recorder) (raft.StateMachine, error) {
			c.SnapshotEntries = 1 << 20
			return new(fixture.Counter), nil
		},
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		leader := f.makeLeader(1, "a")
		f.stop("c")
		f.write(1, 5000, []byte("tiny"))
		f.start("c")
		f.slowDisk("c", 5*time.Millisecond)
		for began := time.Now(); time.Since(began) < 4*electionTimeout; time.Sleep(2 * time.Millisecond) {
			require.LessOrEqual(t, f.host("c").Status().LogBytes, int64(limit))
		}
		require.Equal(t, leader.Status().CommitIndex, f.node("c", 1).Status().AppliedIndex)
	})
}

func TestTurnWithManySmallBatchesKeepsToLogBytes(t *testing.T) {
	t.Parallel()
	const limit = 1 << 20
	o := options{
		configure: func(c *raft.HostConfig) { c.LogBytes = limit },
		open: func(_ raft.NodeID, _ raft.GroupID, c *raft.Config, _ *recorder) (raft.StateMachine, error) {
			c.SnapshotEntries, c.MaxBatchBytes = 1<<20, 16
			return new(noSnapshots), nil // a log with nothing to compact has no bound
		},
	}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		leader := f.makeLeader(1, "a")
		f.write(1, 5, []byte("tiny"))
		f.slowDisk("a", 5*time.Millisecond)
		for range 10000 {
			leader.ProposeAsync(make([]byte, 10), func(raft.Result, error) {})
		}
		var most int64
		for began := time.Now(); time.Since(began) < electionTimeout; time.Sleep(2 * time.Millisecond) {
			most = max(most, f.host("a").Status().LogBytes)
		}
		require.InDelta(t, limit*3/4, most, limit/4)
	})
}

// Small writes count for many times their bytes against LogBytes, but not against the volume.
//
// Scenario Y3.
func TestSmallWritesLeaveARetentionOnAVolumeWithSpace(t *testing.T) {
	t.Parallel()
	const volume = 1 << 20
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{open: counters})
		f.machines["a"].disk.SetCapacity(volume)
		f.start("a")
		f.foundAlone(1)
		n := f.node("a", 1)
		require.NoError(t, n.RetainLog(f.context(), 1))
		f.write(1, 1800, []byte("tiny"))
		time.Sleep(2 * electionTimeout)
		require.False(t, n.Status().RetentionLost)
		s := f.host("a").Status()
		require.Less(t, s.LogFileBytes, int64(volume/3))
		require.Greater(t, s.LogBytes, int64(volume/5*2), "so many bytes on the volume would make it short")
	})
}
