package hosts_test

import (
	"bytes"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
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

type sizedState struct {
	fixture.Counter
	bytes int
}

func (s *sizedState) Snapshot() ([]byte, error) { return make([]byte, s.bytes), nil }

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

func TestRestoreTakesABackupBeyondLogBytes(t *testing.T) {
	t.Parallel()
	o := smallLog(func(raft.NodeID, raft.GroupID) raft.StateMachine { return &sizedState{bytes: smallLogBytes * 5 / 4} })
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		var backup bytes.Buffer
		_, err := f.leading(1).Backup(f.context(), &backup)
		require.NoError(t, err)
		_, err = f.leading(1).Restore(f.context(), &backup)
		require.NoError(t, err)
	})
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

func TestReplicaMovesToAHostWhoseLogsAreFull(t *testing.T) {
	t.Parallel()
	inBubble(t, 2, smallLog(onlyGroupOneCompacts), func(t *testing.T, f *fleet) {
		stuck := []raft.GroupID{2, 3, 4, 5, 6, 7, 8, 9}
		for _, group := range stuck {
			f.create("b", group, "b")
		}
		f.fillLogs(stuck...)
		f.foundAlone(1)
		f.write(1, 200, make([]byte, 4<<10))
		require.NoError(t, f.node("a", 1).AddVoter(f.context(), fixture.Member("b")))
	})
}

// The replica can compact nothing until its log has reached what its state machine has kept.
func TestDurableMachineIsRepairedOnAHostWithLongLogs(t *testing.T) {
	t.Parallel()
	states := map[raft.NodeID]*durableState{"a": {}, "b": {}, "c": {}}
	o := smallLog(func(id raft.NodeID, group raft.GroupID) raft.StateMachine {
		if group == 1 {
			return states[id]
		}
		return new(fixture.Counter)
	})
	o.configure = func(c *raft.HostConfig) { repairs(c); c.LogBytes = smallLogBytes }
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		f.found(1)
		f.makeLeader(1, "a")
		for group := raft.GroupID(2); group < 52; group++ {
			f.create("c", group, "c")
		}
		for group := raft.GroupID(2); group < 52; group++ {
			f.write(group, 1, make([]byte, 48<<10))
		}
		f.slowDisks(time.Millisecond)
		f.write(1, 88, make([]byte, 16<<10))
		time.Sleep(convergeTime)
		f.propose(1, "the victim")
		f.propose(1, "later")
		f.awaitEqual(1, abc...)
		f.flip("c", ".wal", "the victim")
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, f.node("c", 1).Status().Repairs)
		require.Equal(t, "a:voter b:voter c:voter ", f.roles(1))
	})
}

// watchedVolume counts how often its space is measured.
type watchedVolume struct {
	vfs.FS
	measurements atomic.Int64
}

func (v *watchedVolume) Space(dir string) vfs.Space {
	v.measurements.Add(1)
	return v.FS.Space(dir)
}

// Thousands of them would otherwise leave no processor to the snapshots that they wait for.
func TestManyFullReplicasMeasureNoMoreThanAFew(t *testing.T) {
	t.Parallel()
	volume := &watchedVolume{FS: vfs.NewMemory()}
	o := smallLog(onlyGroupOneCompacts)
	o.configure = func(c *raft.HostConfig) { c.LogBytes, c.Storage = smallLogBytes, disk{fs: volume} }
	inBubble(t, 1, o, func(t *testing.T, f *fleet) {
		groups := f.foundAlone(65)
		f.fillLogs(groups[1:]...)
		f.write(1, 1, make([]byte, 128<<10)) // no room is left for the others
		volume.measurements.Store(0)
		time.Sleep(40 * heartbeat)
		perHeartbeat := int(volume.measurements.Load() / 40)
		require.Positive(t, perHeartbeat)
		require.Less(t, perHeartbeat, len(groups)*9/8, "one that is alone measures four times") // the rule gives 64, if all are counted
	})
}
