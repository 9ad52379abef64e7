package raft_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/raft/raft"
	"github.com/raft/raft/internal/store/vfs"
	"github.com/raft/raft/internal/test/testenv"
)

// keysFor returns how many keys make a state of so many percent of a volume.
func keysFor(percent int) int { return volumeBytes * percent / 100 / valueBytes }

func TestSteadyStateRunsOnOnASmallDisk(t *testing.T) {
	percents, volumes := []int{1, 10, 27, 33, 40}, 10
	if testenv.Brief() {
		percents, volumes = testenv.Size([]int{27}, []int{27, 40}), testenv.Size(2, 3)
	}
	if isHosted() { // its log keeps a ninth of so small a volume free, so 40 percent do not fit twice
		percents = slices.DeleteFunc(percents, func(percent int) bool { return percent == 40 })
	}
	for _, percent := range percents {
		t.Run(fmt.Sprint(percent, " percent"), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				c := startOnVolumes(t, 3, clusterOptions{})
				term := c.status("a").Term
				c.putMany("a", keysFor(percent), volumes*volumeBytes/valueBytes)
				require.Equal(t, term, c.status("a").Term)
				c.requireWritten(c.ids...)
				c.cutPower(c.ids...)
				c.start(c.ids...)
				c.requireWritten(c.ids...)
			})
		})
	}
}

func TestBurstsWaitForCompactionOnASmallDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		versions := testenv.Size(4, 10) // four fill the volume
		var callers sync.WaitGroup
		for key := range keysFor(27) {
			c.written[fmt.Sprint(key)] = versions
			callers.Go(func() {
				for version := 1; version <= versions; version++ {
					_, err := c.node("a").Propose(t.Context(), []byte(row(fmt.Sprint(key), version)))
					assert.NoError(t, err)
				}
			})
		}
		callers.Wait()
		c.requireWritten(c.ids...)
	})
}

func TestOlderSnapshotStaysUntilRoomIsShort(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, clusterOptions{})
		for range 2 {
			c.putMany("a", 10, 10)
			c.takeSnapshot("a")
		}
		time.Sleep(convergeTime)
		require.Equal(t, 2, c.snapshotFiles("a"))
		c.fill("a")
		require.Equal(t, 1, c.snapshotFiles("a"))
		c.cutPower("a")
		c.start("a")
		c.requireWritten("a")
	})
}

func TestStateThatOutgrowsTheDiskWaitsForALargerOne(t *testing.T) {
	plainOnly(t, "a shared log keeps segments free for cleaning, and asks for the free space before each write")
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		var err error
		for key := 0; err == nil; key++ {
			err = c.put("a", key)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.Greater(t, len(c.written), keysFor(40))
		c.requireWritten(c.anyLeader())

		c.cutPower(c.ids...)
		c.start(c.ids...)
		c.requireWritten(c.anyLeader())
		for _, volume := range c.volumes {
			volume.SetCapacity(2 * volumeBytes)
		}
		c.awaitRoom()
		c.putMany(c.leader(), keysFor(60), keysFor(120))
		c.requireWritten(c.ids...)
	})
}

func TestFullClusterRefusesCommandsAndServesReads(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		session := c.session("b")
		c.putMany("a", 20, 50)
		c.requireWritten(c.ids...)
		c.fill(c.ids...)
		for _, id := range c.ids {
			require.ErrorIs(t, c.put(id, 0), raft.ErrDiskFull, "on %s", id)
			require.NoError(t, c.status(id).Readiness(raft.ReadyOptions{}).Err(), "it serves reads")
			require.EqualValues(t, volumeBytes, c.status(id).DiskBytes)
		}
		_, err := session.Propose(t.Context(), []byte(row("0", 0)))
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.EqualValues(t, 4, c.node(c.leader()).Metrics().ProposalsRefused)
		c.requireWritten(c.ids...)
		term := c.status("a").Term
		idle(time.Minute)
		require.Equal(t, term, c.status("a").Term, "no other leader would do better")

		for range 3 { // votes and the first entry of a term use the reserve
			c.cutPower(c.ids...)
			c.start(c.ids...)
			c.requireWritten(c.ids...)
		}
		c.free(c.ids...)
		c.awaitRoom()
		c.putMany(c.leader(), 20, 50)
		c.requireWritten(c.ids...)
	})
}

func TestFullMajorityOfFollowersRefusesCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		c.putMany("a", 20, 20)
		c.fill("b", "c")
		c.eventually(convergeTime, "the leader to learn it", func() bool { return c.isFull("a") })
		err := c.put("a", 0)
		require.ErrorIs(t, err, raft.ErrDiskFull)
		require.ErrorContains(t, err, "no majority")
		c.requireWritten(c.ids...)
		c.free("c")
		c.eventually(convergeTime, "a majority with room", func() bool { return !c.isFull("a") })
		c.putMany("a", 20, 20)
		c.requireWritten("a", "c")
	})
}

func TestFullFollowerRefusesNobodysCommands(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		c.putMany("a", 20, 20)
		c.fill("c")
		c.putMany("a", 20, volumeBytes/valueBytes)
		began := time.Now()
		for range 30 { // longer than a follower waits for committed entries
			c.putMany("c", 20, 5)
			time.Sleep(2 * electionTimeout)
		}
		require.Less(t, time.Since(began), 65*electionTimeout, "forwarded commands wait for the full disk")
		require.Less(t, c.status("c").LastIndex, c.status("a").FirstIndex)
		require.Error(t, c.status("c").Readiness(raft.ReadyOptions{}).Err())
		_, err := c.node("c").Read(timeoutContext(t), raft.ReadOptions{})
		require.ErrorIs(t, err, raft.ErrDiskFull)
		c.requireWritten("a", "b")

		c.free("c")
		c.awaitRoom()
		c.requireWritten("c")
	})
}

func TestFullLeaderHandsOver(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		c.putMany("a", 20, 20)
		for i := range 300 {
			c.takeFreeSpace("a")
			require.NoError(t, c.put("a", i%20), "command %d", i)
			time.Sleep(10 * time.Millisecond)
		}
		require.NotEqual(t, raft.NodeID("a"), c.anyLeader())
		c.free("a")
		c.awaitRoom()
		c.requireWritten(c.ids...)
	})
}

func TestMembersChangeWhileAllDisksAreFull(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{ended: mayBeRemoved})
		c.putMany("a", 20, 50)
		c.fill(c.ids...)
		change := func(call func(*raft.Node) error) {
			var err error
			c.eventually(convergeTime, "the end of a full leader's handover", func() bool {
				err = call(c.node(c.anyLeader()))
				return !errors.Is(err, raft.ErrChangeInProgress) && !errors.Is(err, raft.ErrNotLeader)
			})
			require.NoError(t, err)
		}
		for _, pair := range [][2]raft.NodeID{{"d", "b"}, {"e", "c"}} {
			c.join(pair[0])
			change(func(n *raft.Node) error { return n.AddVoter(timeoutContext(t), newMember(pair[0])) })
			change(func(n *raft.Node) error { return n.RemoveMember(timeoutContext(t), pair[1]) })
		}
		c.eventually(convergeTime, "a leader with room", func() bool {
			leader := c.anyLeader()
			return leader == "d" || leader == "e"
		})
		c.putMany(c.anyLeader(), 20, 50)
		c.requireWritten("d", "e")
	})
}

func TestCommandThatFitsNowhereStopsNoOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		require.ErrorIs(t, c.submit("a", strings.Repeat("x", volumeBytes/2)), raft.ErrDiskFull)
		c.awaitRoom()
		c.putMany(c.leader(), 20, 50)
		c.requireWritten(c.ids...)
	})
}

func TestCommandThatFitsOnlyOnTheLeaderStopsNoOthers(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, clusterOptions{})
		c.volumes["a"].SetCapacity(64 * volumeBytes)
		c.putMany("a", 5, 20)
		idle(2 * electionTimeout)
		ended := c.proposeLater(t.Context(), "a", strings.Repeat("x", volumeBytes/2))
		idle(20 * electionTimeout)
		c.requireServing(c.ids...)
		requireUnknown(t, c.awaitOutcome(ended).err)
	})
}

// Another program may take the space between a measurement and a write.
func TestWriteThatFindsNoRoomIsRepeated(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, clusterOptions{})
		synctest.Wait()
		c.takeFreeSpace("a")
		ended := c.proposeLater(t.Context(), "a", "large="+strings.Repeat("x", volumeBytes/8))
		c.eventually(convergeTime, "a full disk", func() bool { return c.isFull("a") })
		require.Less(t, c.status("a").DurableIndex, c.status("a").LastIndex)
		c.free("a")
		require.NoError(t, c.awaitOutcome(ended).err)
	})
}

func TestSnapshotThatFoundNoRoomIsRetriedOnceThereIsSome(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, clusterOptions{})
		c.putMany("a", 20, 20)
		c.fill("a")
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.ErrorIs(t, err, vfs.ErrNoSpace)
		c.free("a")
		c.eventually(2*electionTimeout, "a snapshot", func() bool { s := c.status("a"); return s.SnapshotIndex == s.LastIndex })
		require.Empty(t, c.status("a").Causes)
	})
}

func TestOlderSnapshotIsDroppedAfterAFailedCheck(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, clusterOptions{})
		for range 2 {
			c.putMany("a", 10, 10)
			c.takeSnapshot("a")
		}
		var failures atomic.Int64
		c.volumes["a"].Inject(func(op vfs.Op) error {
			if op.Kind == vfs.OpRead && strings.Contains(op.Name, "snapshots") {
				failures.Add(1)
				return vfs.ErrIO
			}
			return nil
		})
		c.fill("a")
		time.Sleep(convergeTime)
		require.Equal(t, 2, c.snapshotFiles("a"))
		require.Less(t, failures.Load(), int64(5))
		c.volumes["a"].Inject(nil)
		c.eventually(convergeTime, "one snapshot", func() bool { return c.snapshotFiles("a") == 1 })
	})
}

func TestDurableMachineNeedsNoRoomForItsState(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 3, durableMachines(nil))
		c.putMany("a", 1, 2*volumeBytes/valueBytes)
		require.Len(t, c.awaitEqual(), 2*volumeBytes/valueBytes)
		require.Zero(t, c.snapshotFiles("a"))
	})
}

func TestFullNodeAsksAgainAfterASyncThatLagged(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, durableMachines(nil))
		c.durableMachine("a").with(func(m *durableMachine) { m.syncResult = func(raft.Index) raft.Index { return 0 } })
		var err error
		for err == nil {
			err = c.put("a", 0)
		}
		require.ErrorIs(t, err, raft.ErrDiskFull)
		c.durableMachine("a").with(func(m *durableMachine) { m.syncResult = nil })
		c.awaitRoom()
		c.putMany("a", 1, 20)
	})
}

// healingMachine ends the failure of its syncs after many of them, because no time passes in a busy bubble.
type healingMachine struct{ *durableMachine }

func (m healingMachine) Sync() (raft.Index, error) {
	m.with(func(m *durableMachine) {
		if m.syncs > 1000 {
			m.syncErr = nil
		}
	})
	return m.durableMachine.Sync()
}

func TestFailedSyncForRoomIsNotRepeatedAtOnce(t *testing.T) {
	plainOnly(t, "a shared log keeps segments free for cleaning, and asks for the free space before each write")
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		machine := healingMachine{new(durableMachine)}
		c := startOnVolumes(t, 1, clusterOptions{machine: func(raft.NodeID) raft.StateMachine { return machine }})
		c.putMany("a", 1, keysFor(110))
		_, err := c.node("a").TakeSnapshot(t.Context())
		require.ErrorIs(t, err, vfs.ErrNoSpace)
		machine.with(func(m *durableMachine) { m.syncErr, m.syncs = errMachine, 0 })
		c.putMany("a", 1, 30)
		machine.with(func(m *durableMachine) { require.Equal(t, 1, m.syncs) })
	})
}

// The state machine has synced less than the only snapshot covers, so no snapshot has the sessions of its state.
func TestDurableMachineKeepsSessionsWithoutTheOlderSnapshot(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := startOnVolumes(t, 1, durableMachines(nil))
		place := raft.SessionPlace{Session: c.session("a").ID(), FirstAwaited: 1}
		for _, command := range []string{"first", "second"} {
			_, err := c.durableMachine("a").Sync()
			require.NoError(t, err)
			place.Sequence++
			_, err = c.node("a").ProposeInSession(t.Context(), place, []byte(command))
			require.NoError(t, err)
			c.takeSnapshot("a")
		}
		c.fill("a")
		c.eventually(convergeTime, "that the older snapshot is dropped", func() bool { return c.snapshotFiles("a") == 1 })
		c.cutPower("a")
		c.durableMachine("a").crash()
		c.free("a")
		c.start("a")
		result, err := c.node("a").ProposeInSession(timeoutContext(t), place, []byte("second"))
		require.NoError(t, err)
		require.Equal(t, "noted", string(result.Response))
		require.Equal(t, []string{"first", "second"}, c.applied("a"))
	})
}

func TestSlowBackupLeavesRoomForCommands(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var isLarge atomic.Bool
		machine := &streamer{writing: func(_ context.Context, w io.Writer, _ []byte) (err error) {
			for chunk := make([]byte, 4<<10); isLarge.Load() && err == nil; {
				_, err = w.Write(chunk)
			}
			return err
		}}
		c := startOnVolumes(t, 1, clusterOptions{machine: func(raft.NodeID) raft.StateMachine { return machine }})
		machine.closing = func() error { isLarge.Store(false); return nil }
		isLarge.Store(true)
		reader, writer := io.Pipe()
		ended := make(chan error)
		go func() {
			_, err := c.node("a").Backup(t.Context(), writer)
			ended <- err
		}()
		c.eventually(time.Minute, "the end of the view", func() bool { return !isLarge.Load() })
		c.putMany("a", 1, 20)
		go io.Copy(io.Discard, reader)
		err := <-ended
		require.ErrorIs(t, err, vfs.ErrNoSpace)
		require.ErrorContains(t, err, "the log and the next snapshot need")
		require.NoError(t, writer.Close())
	})
}
