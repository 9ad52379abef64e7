package hosts_test

import (
	"bytes"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/fixture"
	"github.com/raft/raft/internal/test/testenv"
)

func repairs(c *raft.HostConfig) {
	admitAll(c)
	c.Repair, c.ScrubInterval = true, 2*electionTimeout
}

// flip damages a text in the files of a machine whose names have a part.
func (f *fleet) flip(id raft.NodeID, part, text string) {
	f.t.Helper()
	disk, flipped := f.machines[id].disk, 0
	for name, content := range disk.Files() {
		if at := bytes.Index(content, []byte(text)); at >= 0 && strings.Contains(name, part) {
			require.NoError(f.t, disk.Corrupt(name, int64(at), 1))
			flipped++
		}
	}
	require.Positive(f.t, flipped)
}

func (f *fleet) awaitRepair(id raft.NodeID, group raft.GroupID) {
	f.t.Helper()
	f.eventually("the replica is repaired", func() bool { return f.node(id, group).Status().Repairs == 1 })
	f.eventually("it votes again", func() bool {
		return f.roles(group) == "a:voter b:voter c:voter " && f.node(id, group).Status().Reason == ""
	})
}

// A crash may come at any step of a repair, whose log and files are discarded in different places.
func TestRepairSurvivesACrashAtEveryOperation(t *testing.T) {
	t.Parallel()
	for operation, hasCrashed := 1, true; hasCrashed; operation += testenv.Size(13, 1) {
		inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
			f.found(2)
			f.propose(2, "the victim")
			_, err := f.node("c", 2).TakeSnapshot(t.Context())
			require.NoError(t, err)
			want := f.awaitEqual(2, abc...)
			f.stop("c")
			f.flip("c", ".wal", "the victim")
			disk := f.machines["c"].disk
			disk.FailAfter(disk.Operations() + operation)
			_ = f.build("c").Start(f.context()) // the crash may come first
			time.Sleep(8 * electionTimeout)
			hasCrashed = disk.Crashed()
			f.crash("c")
			f.start("c")
			require.Equal(t, want, f.awaitEqual(2, abc...), "operation %d", operation)
			f.eventually("it votes again", func() bool { return f.roles(2) == "a:voter b:voter c:voter " })
			require.Equal(t, []string{"first"}, f.awaitEqual(1, abc...))
		})
	}
}

func TestFailedSyncStopsTheHostAndAllItsNodes(t *testing.T) {
	t.Parallel()
	inBubble(t, 3, options{configure: repairs}, func(t *testing.T, f *fleet) {
		groups := f.found(3)
		leader := f.makeLeader(1, "b")
		f.machines["a"].disk.Inject(vfs.Nth(vfs.OpSync, 1, vfs.ErrIO))
		_, err := leader.Propose(t.Context(), []byte("second"))
		require.NoError(t, err)
		select {
		case <-f.host("a").Done():
		case <-time.After(convergeTime):
			t.Fatal("the host goes on")
		}
		require.ErrorIs(t, f.host("a").Err(), vfs.ErrIO)
		for _, group := range groups {
			require.ErrorIs(t, f.node("a", group).Err(), vfs.ErrIO)
		}
		_, err = f.host("a").Create(t.Context(), 9, nil)
		require.ErrorIs(t, err, raft.ErrStopped)
		require.ErrorIs(t, f.host("a").Delete(t.Context(), 1), raft.ErrStopped)
		f.crash("a")
		f.start("a")
		require.Equal(t, []string{"first", "second"}, f.awaitEqual(1, abc...))
	})
}

func TestIdleHostNoticesALostFile(t *testing.T) {
	t.Parallel()
	o := options{configure: func(c *raft.HostConfig) {
		repairs(c)
		c.ScrubInterval = -1
	}}
	inBubble(t, 3, o, func(t *testing.T, f *fleet) {
		groups := f.found(2)
		time.Sleep(electionTimeout)
		require.NoError(t, f.machines["a"].disk.Remove("host/0000000000000001.wal"))
		f.eventually("the host stops", func() bool { return f.host("a").Err() != nil })
		<-f.host("a").Done()
		require.ErrorIs(t, f.host("a").Err(), raft.ErrCorrupt)
		require.Zero(t, f.node("a", 1).Status().Repairs)
		f.start("a")
		f.awaitWhole(groups...)
	})
}

func TestCreateOnAFullDiskIsRefusedAndWorksLater(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{configure: func(c *raft.HostConfig) { c.SegmentBytes = 64 << 10 }})
		disk := f.machines["a"].disk
		disk.SetCapacity(8 << 20)
		f.start("a")
		require.NoError(t, disk.Put("other", make([]byte, disk.Space("").Free)))
		absent := map[raft.NodeID]string{"b": strings.Repeat("b", 200) + ":1"}
		var group raft.GroupID
		var err error
		for err == nil && group < 2000 {
			group++
			_, err = f.host("a").Create(f.context(), group, absent)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.NoError(t, f.host("a").Err())
		require.NoError(t, disk.Remove("other"))
		f.create("a", group, "a")
		f.propose(group, "room")
	})
}

// Each group has measured the same free space. Those whose commands were written first hold the room that the others need.
func TestGroupsCompactForWritesOfOthersThatFindNoRoom(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{open: counters})
		f.machines["a"].disk.SetCapacity(8 << 20)
		f.start("a")
		groups := f.foundAlone(16)
		f.slowDisks(time.Millisecond)
		for _, group := range groups {
			f.node("a", group).ProposeAsync(make([]byte, 400<<10), nil)
		}
		time.Sleep(convergeTime)
		for _, group := range groups {
			f.propose(group, "after")
		}
	})
}

// pageState is a state of one page.
type pageState struct{ fixture.Counter }

func (*pageState) Snapshot() ([]byte, error) { return make([]byte, 4<<10), nil }

// Each command fits into the free space, and all of them together would leave no room for a snapshot.
func TestGroupsTogetherLeaveRoomForTheirSnapshots(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := newFleet(t, 1, options{
			configure: func(c *raft.HostConfig) { c.SegmentBytes = 64 << 10 },
			open: func(raft.NodeID, raft.GroupID, *raft.Config, *recorder) (raft.StateMachine, error) {
				return new(pageState), nil
			},
		})
		disk := f.machines["a"].disk
		disk.SetCapacity(8 << 20)
		require.NoError(t, disk.Put("other", make([]byte, 7300<<10)))
		f.start("a")
		groups := f.foundAlone(30)
		f.slowDisks(time.Millisecond)
		for _, group := range groups {
			f.node("a", group).ProposeAsync(make([]byte, 30<<10), nil)
			synctest.Wait()
		}
		time.Sleep(convergeTime)
		for _, group := range groups {
			f.propose(group, "after")
		}
	})
}
